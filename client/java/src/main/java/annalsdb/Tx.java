package annalsdb;

import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * One attempt of {@link Database#runTransaction}. Its reads see one snapshot and the earlier writes of the attempt.
 * It is thread-safe, and runs one call at a time. {@link Rows} are complete when they are returned, and stay readable.
 * A failed read aborts the attempt, even if its exception is caught. After the attempt, only {@link #report} works.
 */
public final class Tx implements DatabaseReader {
    final Database database;
    final TxAttempt attempt;

    Tx(Database database, TxAttempt attempt) {
        this.database = database;
        this.attempt = attempt;
    }

    /** Buffers the forms of {@link Database#transact(List)}. The next read or the commit validates them. */
    public void transact(List<?> forms) {
        database.checkWritable();
        attempt.write(Encoder.transaction(forms));
    }

    /** Returns one report for the writes so far. The ids of new entities are valid only within this attempt. */
    public Report preview() {
        return attempt.read(database::preview);
    }

    /** Returns the report with the final ids. It is empty before the commit, and if nothing was written. */
    public Optional<Report> report() {
        return attempt.report();
    }

    @Override
    public DatabaseReader asOf(long t) {
        return new Tx(database.asOf(t), attempt);
    }

    @Override
    public DatabaseReader asOf(Instant instant) {
        return new Tx(database.asOf(instant), attempt);
    }

    @Override
    public DatabaseReader since(long t) {
        return new Tx(database.since(t), attempt);
    }

    @Override
    public DatabaseReader since(Instant instant) {
        return new Tx(database.since(instant), attempt);
    }

    @Override
    public DatabaseReader history() {
        return new Tx(database.history(), attempt);
    }

    @Override
    public Rows query(String query, Object... args) {
        return attempt.read(() -> database.query(query, args));
    }

    @Override
    public Map<Object, Object> pull(String pattern, Object entity) {
        return attempt.read(() -> database.pull(pattern, entity));
    }

    @Override
    public <T extends Record> Optional<T> pull(String pattern, Object entity, Class<T> type) {
        return attempt.read(() -> database.pull(pattern, entity, type));
    }

    @Override
    public Map<Object, Object> entity(Object entity) {
        return attempt.read(() -> database.entity(entity));
    }

    @Override
    public Rows datoms(Index index, Object... components) {
        return attempt.read(() -> database.datoms(index, components));
    }

    @Override
    public Rows indexRange(String attribute, Object start, Object end) {
        return attempt.read(() -> database.indexRange(attribute, start, end));
    }

    @Override
    public Rows log(long start) {
        return attempt.read(() -> database.log(start));
    }

    @Override
    public Rows log(long start, long end) {
        return attempt.read(() -> database.log(start, end));
    }

    @Override
    public Rows log(Instant start, Instant end) {
        return attempt.read(() -> database.log(start, end));
    }
}
