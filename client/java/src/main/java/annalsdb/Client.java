package annalsdb;

import annalsdb.internal.CreateDatabaseRequest;
import annalsdb.internal.CreateDatabaseResponse;
import annalsdb.internal.DatabaseInfo;
import annalsdb.internal.DatabaseValue;
import annalsdb.internal.DeleteDatabaseRequest;
import annalsdb.internal.DeleteDatabaseResponse;
import annalsdb.internal.ListDatabasesRequest;
import annalsdb.internal.ListDatabasesResponse;
import annalsdb.internal.SchemaFlexibility;
import annalsdb.internal.WhoAmIRequest;
import annalsdb.internal.WhoAmIResponse;
import com.google.protobuf.ByteString;
import com.google.protobuf.Message;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A set of connections to one cluster. It is thread-safe: create one per program. It spreads calls over the peer
 * servers, reads the latest commit, and sends the current OpenTelemetry span as W3C trace context. Interrupting a
 * thread cancels its call.
 */
public final class Client implements AutoCloseable {
    final Pool pool;
    final boolean multiplexes;
    final boolean routesByDatabase;
    private final Duration timeout;
    private final ReadLevel level;
    private final Session session;

    /** What a client shares with its copies at other read levels. */
    private static final class Session {
        final Observations seen = new Observations();
        /** By database, the {@code nanoTime} at which the last successful sync started. */
        final Map<String, Long> syncedAt = new ConcurrentHashMap<>();
        final Outcomes outcomes = new Outcomes();
    }

    Client(Pool pool, Duration timeout) {
        this(pool, timeout, ReadLevel.LINEARIZABLE, new Session(), true, false);
    }

    private Client(Pool pool, Duration timeout, ReadLevel level, Session session, boolean multiplexes,
        boolean routesByDatabase) {
        this.pool = pool;
        this.timeout = timeout;
        this.level = level;
        this.session = session;
        this.multiplexes = multiplexes;
        this.routesByDatabase = routesByDatabase;
    }

    /** Returns a client whose databases read at a level. It shares the connections, so closing either closes both. */
    public Client withReadLevel(ReadLevel level) {
        Objects.requireNonNull(level);
        return new Client(pool, timeout, level, session, multiplexes, routesByDatabase);
    }

    /**
     * Returns a client that makes every read a separate gRPC call, for a proxy that must see each one. By default, a
     * busy client sends its short reads on a shared stream. It shares the connections, so closing either closes both.
     */
    public Client withoutMultiplexing() {
        return new Client(pool, timeout, level, session, false, routesByDatabase);
    }

    /**
     * Returns a client that sends the reads of each database to one peer server, on which all such clients agree, so
     * that the caches of the servers add up. A database with many concurrent reads overflows to other servers. It
     * shares the connections, so closing either closes both.
     */
    public Client withRoutingByDatabase() {
        return new Client(pool, timeout, level, session, multiplexes, true);
    }

    /** Returns the current state of the named database, without contacting a server. */
    public Database database(String name) {
        return new Database(this, DatabaseValue.newBuilder().setName(name).build(), timeout, level, null, null);
    }

    /** Creates a database and returns it. */
    public Database createDatabase(String name, CreateOption... options) {
        var chosen = List.of(options);
        var request = CreateDatabaseRequest.newBuilder().setName(name)
            .setIfNotExists(chosen.contains(CreateOption.IF_NOT_EXISTS));
        request.getOptionsBuilder().setKeepHistory(!chosen.contains(CreateOption.NO_HISTORY));
        if (chosen.contains(CreateOption.SCHEMA_ON_READ)) {
            request.getOptionsBuilder().setSchemaFlexibility(SchemaFlexibility.SCHEMA_FLEXIBILITY_READ);
        }
        var call = call("CreateDatabase", CreateDatabaseResponse.getDefaultInstance());
        DatabaseInfo created;
        try {
            // A retry may find that an unanswered attempt has created it.
            created = call.unary(() -> request.setIfNotExists(request.getIfNotExists() || call.inDoubt).build())
                .getDatabase();
        } catch (AnnalsException e) {
            // After such a retry, DB_EXISTS means that it has other options.
            throw Outcomes.ofCatalogChange(e, call.inDoubt && !e.code().equals("DB_EXISTS"));
        }
        session.seen.record(name, new Basis(created.getIncarnation(), created.getT(), 0), 0);
        return database(name);
    }

    /** Deletes a database and its history. */
    public void deleteDatabase(String name) {
        var call = call("DeleteDatabase", DeleteDatabaseResponse.getDefaultInstance());
        try {
            call.unary(DeleteDatabaseRequest.newBuilder().setName(name).build());
        } catch (AnnalsException e) {
            if (!(call.inDoubt && e.code().equals("DB_NOT_FOUND"))) throw Outcomes.ofCatalogChange(e, call.inDoubt);
        }
        // No database has this incarnation, so a peer server that still knows the name catches up before it reads.
        session.seen.record(name, new Basis(ByteString.copyFrom(new byte[16]), 0, 0), 0);
    }

    /** Returns the names of all databases in order. The list is linearizable at every read level. */
    public List<String> listDatabases() {
        var call = call("ListDatabases", ListDatabasesResponse.getDefaultInstance());
        var response = call.unary(ListDatabasesRequest.getDefaultInstance());
        return response.getDatabasesList().stream().map(DatabaseInfo::getName).toList();
    }

    /** Returns the principal that the servers take this client for, and its grants. */
    public Identity whoami() {
        var call = new Call<>(pool, timeout, "AccessService/WhoAmI", WhoAmIResponse.getDefaultInstance());
        return Identity.of(call.unary(WhoAmIRequest.getDefaultInstance()));
    }

    /** Closes the connections and cancels the calls in flight. */
    @Override
    public void close() {
        pool.close();
    }

    Observations seen() {
        return session.seen;
    }

    Outcomes outcomes() {
        return session.outcomes;
    }

    void synced(String name, long startedAt) {
        session.syncedAt.put(name, startedAt);
    }

    boolean syncedWithin(String name, Duration limit) {
        Long at = session.syncedAt.get(name);
        return at != null && Duration.ofNanos(System.nanoTime() - at).compareTo(limit) <= 0;
    }

    private <R extends Message> Call<R> call(String method, R prototype) {
        return new Call<>(pool, timeout, "DatabaseService/" + method, prototype);
    }
}
