package annalsdb;

import annalsdb.internal.LiveResponse;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * One stream that carries any number of subscriptions and transactions. Each update moves all subscriptions to the same
 * basis at once. The session is thread-safe, and has one daemon thread. After a retryable error, it reconnects to any
 * peer server for as long as that takes; any other error ends it.
 */
public final class LiveSession implements AutoCloseable {
    private final Database database;
    private final LiveCore core;

    /** The state of the connection. */
    public enum State {
        /** No update has arrived yet. */
        CONNECTING,
        /** The subscriptions follow the database. */
        CONNECTED,
        /** The stream broke. Subscriptions keep their results, and transactions wait. */
        RECONNECTING,
        /** The session was closed, or it failed with {@link LiveSession#error}. */
        CLOSED
    }

    LiveSession(Database database, Call<LiveResponse> call, LiveCore core) {
        this.database = database;
        this.core = core;
        call.retryEndlessly(Call.MAX_SILENCE);
        call.onRetry = failure -> core.disconnect(failure, call.wasSent);
        var reader = new Thread(() -> read(call, core), "annals-live");
        reader.setDaemon(true);
        reader.start();
    }

    /** Subscribes to a query, with the arguments of {@link Database#query}. It does not wait for the server. */
    public Subscription<Snapshot<Row>> subscribe(String query, Object... args) {
        var inputs = database.inputs(args);
        var subject = annalsdb.internal.Subscription.newBuilder();
        subject.getQueryBuilder().setQuery(Encoder.text(query)).addAllInputs(inputs);
        return core.subscribe(subject, Database.sources(query, inputs), new LiveRows<>(row -> row));
    }

    /** Subscribes to a pull. The result has a map for each entity, in order, as {@link Database#pull} returns it. */
    public Subscription<Snapshot<Map<Object, Object>>> subscribePull(String pattern, List<?> entities) {
        var subject = annalsdb.internal.Subscription.newBuilder();
        subject.getPullBuilder().setPattern(Encoder.text(pattern))
            .addAllEntities(entities.stream().map(Encoder::entity).toList());
        return core.subscribe(subject, Map.of("pattern", pattern), new LiveRows<>(row -> Decoder.pulled(row.get(0))));
    }

    /** Subscribes to all facts of the entities that a query with one {@code :find} variable returns. */
    public Subscription<ScopeSnapshot> subscribeScope(String query, List<?> args) {
        return subscribeScope(query, args, "");
    }

    /** Subscribes to a scope that also includes the entities that a pull pattern reaches through references. */
    public Subscription<ScopeSnapshot> subscribeScope(String query, List<?> args, String pattern) {
        var inputs = database.inputs(args.toArray());
        var subject = annalsdb.internal.Subscription.newBuilder();
        subject.getScopeBuilder().setQuery(Encoder.text(query)).addAllInputs(inputs).setPattern(Encoder.text(pattern));
        var sources = new HashMap<>(Database.sources(query, inputs));
        sources.put("pattern", pattern);
        return core.subscribe(subject, sources, new LiveEntities());
    }

    /** Returns the current results of subscriptions at one basis, once each has one. It consumes no snapshot. */
    public LiveView view(Subscription<?>... subscriptions) {
        return core.view(List.of(subscriptions));
    }

    /**
     * Commits a transaction exactly once, and returns when the subscriptions show its effect. The report has no datoms.
     * After a timeout or an interrupt, the error is {@code UNKNOWN_OUTCOME}, and the session keeps trying to commit it.
     * See {@link Database#transact(List)} for the forms, and for how to learn the outcome.
     */
    public Report transact(List<?> forms) {
        var write = write(forms);
        try {
            return write.outcome.get(TimeUnit.NANOSECONDS.convert(core.timeout), TimeUnit.NANOSECONDS);
        } catch (ExecutionException e) {
            throw AnnalsException.of(e.getCause());
        } catch (TimeoutException e) {
            throw database.outcomes().decide(core.locked(core::timedOut), write.id, true);
        } catch (InterruptedException e) {
            throw database.outcomes().decide(Call.interrupted(), write.id, true);
        }
    }

    /**
     * As {@link #transact}, but does not wait for the outcome. Transactions are committed in the order of the calls,
     * and a rejected one does not affect the others. The call waits, up to the timeout, while 256 transactions or 4 MiB
     * are in flight. Cancelling the future does not withdraw the transaction.
     */
    public Future<Report> submit(List<?> forms) {
        return write(forms).outcome;
    }

    /** Returns the state of the connection. */
    public State state() {
        return core.state();
    }

    /** Waits until the state differs from the given one or the timeout passes, and returns the state. */
    public State awaitStateChange(State from, Duration timeout) {
        return core.awaitChange(from, timeout);
    }

    /** Returns why the session is not connected: the error of the last attempt, or the one that ended it. */
    public Optional<AnnalsException> error() {
        return core.error();
    }

    /** Closes all subscriptions and the stream. Transactions in flight fail with {@code UNKNOWN_OUTCOME}. */
    @Override
    public void close() {
        core.end(null, true);
    }

    private LiveCore.Write write(List<?> forms) {
        database.checkWritable();
        var write = core.submit(Encoder.transaction(forms));
        CommitScope.record(write.outcome);
        return write;
    }

    private static void read(Call<LiveResponse> call, LiveCore core) {
        Runnable start = () -> core.connect(request -> call.send(request, false));
        try {
            while (true) {
                // The backoff starts over only after a complete update.
                call.receive(MethodDescriptor.MethodType.BIDI_STREAMING, start, response -> {
                    core.receive(response);
                    return response.hasAdvance();
                });
            }
        } catch (Throwable thrown) {
            core.end(thrown, call.wasSent);
        } finally {
            call.close();
        }
    }
}
