package annalsdb;

import annalsdb.internal.TransactionData;
import annalsdb.internal.TransactionState;
import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.Supplier;

/**
 * The client's side of docs/design/writing.md#serializable-transactions: the state of one attempt, and the loop that
 * retries.
 */
final class TxAttempt {
    private static final long MAX_BACKOFF_MILLIS = 50;

    /** Held for a whole read. It is fair, so a write does not overtake a read that is waiting. */
    private final ReentrantLock lock = new ReentrantLock(true);
    private final TransactionState.Builder state = TransactionState.newBuilder();
    private final CommitScope scope = new CommitScope();
    /** The error of this attempt's own read or commit, or null. */
    private AnnalsException failure;
    private boolean ended;
    private volatile Report report;

    static <T, E extends Exception> T run(Database database, TxFunction<T, E> function, Duration timeout) throws E {
        long started = System.nanoTime(), limit = Math.max(0, TimeUnit.NANOSECONDS.convert(timeout));
        boolean warns = false;
        try {
            for (long backoff = 2; ; backoff = Math.min(2 * backoff, MAX_BACKOFF_MILLIS)) {
                var attempt = new TxAttempt();
                try {
                    return attempt.runOnce(database, function);
                } catch (Exception e) {
                    if (attempt.failure == null || !attempt.failure.code().equals("TX_CONFLICT")) throw e;
                } finally {
                    warns |= attempt.scope.hasCommits();
                }
                attempt.awaitRetry(database, backoff, started + limit);
            }
        } catch (IncorrectException e) {
            warns &= !e.code().equals("NESTED_COMMIT");
            throw e;
        } finally {
            if (warns) CommitScope.warn();
        }
    }

    /** Runs a read, which calls {@link #state} and then {@link #advance}. */
    <T> T read(Supplier<T> read) {
        return whileActive(() -> {
            try {
                return read.get();
            } catch (RuntimeException | Error e) {
                failure = AnnalsException.of(e);
                throw e;
            }
        });
    }

    void write(TransactionData data) {
        whileActive(() -> state.addWrites(data));
    }

    TransactionState state() {
        return state.build();
    }

    boolean hasWrites() {
        return state.getWritesCount() > 0;
    }

    void advance(ByteString token) {
        if (token.isEmpty()) throw unsupported();
        state.setToken(token);
    }

    Optional<Report> report() {
        return Optional.ofNullable(report);
    }

    private <T, E extends Exception> T runOnce(Database database, TxFunction<T, E> function) throws E {
        T result;
        scope.enter();
        try {
            result = function.apply(new Tx(database.within(this), this));
        } finally {
            scope.leave();
            lock.lock(); // waits for a read that another thread has started
            ended = true;
            lock.unlock();
        }
        if (failure != null) throw failure;
        if (hasWrites()) commit(database);
        return result;
    }

    /** Pauses after a conflict, or throws if the function must not run again. The deadline is a {@code nanoTime}. */
    private void awaitRetry(Database database, long backoffMillis, long deadline) {
        long pause = ThreadLocalRandom.current().nextLong(TimeUnit.MILLISECONDS.toNanos(backoffMillis) + 1);
        try {
            scope.check(failure, database.observed(), deadline);
            if (pause >= deadline - System.nanoTime()) throw failure;
            TimeUnit.NANOSECONDS.sleep(pause);
        } catch (InterruptedException e) {
            throw Call.interrupted();
        }
    }

    private void commit(Database database) {
        try {
            report = database.commit(Pipeline.newId(), TransactionData.newBuilder().setTransaction(state).build());
        } catch (AnnalsException e) {
            failure = e.code().equals("UNKNOWN_OUTCOME") ? inDoubt(e) : e;
            throw failure;
        }
    }

    private <T> T whileActive(Supplier<T> action) {
        lock.lock();
        try {
            if (ended) {
                throw new Failure("incorrect", "INVALID_ARGUMENT", "the transaction has ended",
                    "use a Tx only inside its function; finish a Stream that reads from it with toList()").exception();
            }
            if (failure != null) throw failure;
            return action.get();
        } finally {
            lock.unlock();
        }
    }

    /** Replaces the usual hint, because the caller cannot resend this commit. */
    private static AnnalsException inDoubt(AnnalsException e) {
        var failure = new Failure("unavailable", e.code(), "the transaction may have been committed",
            "check whether its writes are in the database before you run it again", e.details(), "", "");
        return (AnnalsException) failure.exception().initCause(e);
    }

    private static AnnalsException unsupported() {
        return new Failure("unsupported", "UNSUPPORTED", "the server does not support runTransaction",
            "upgrade the servers").exception();
    }
}
