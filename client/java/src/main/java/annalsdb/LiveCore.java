package annalsdb;

import annalsdb.LiveSession.State;
import annalsdb.internal.LiveAdvance;
import annalsdb.internal.LiveOpen;
import annalsdb.internal.LiveOutcome;
import annalsdb.internal.LiveRequest;
import annalsdb.internal.LiveResponse;
import annalsdb.internal.LiveTransaction;
import annalsdb.internal.TransactionData;
import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The state of a live session, without I/O or threads. The thread of {@link LiveSession} reports connections, responses
 * and failures, and callers add subscriptions and transactions. One lock guards it and its subscriptions, so an update
 * becomes visible as a whole. No code of the application runs under that lock.
 */
final class LiveCore {
    static final int MAX_IN_FLIGHT = 256;
    /** Limits the first request of a new stream, which repeats them all. A larger transaction is sent alone. */
    private static final int MAX_IN_FLIGHT_BYTES = 4 << 20;
    private static final Duration MAX_INTERVAL = Duration.ofHours(1);

    final Duration timeout;

    private final Database database;
    private final LiveOpen settings;
    /** Whether the session ends with its only subscription. */
    private final boolean exclusive;
    private final Runnable hangUp;
    private final ReentrantLock lock = new ReentrantLock();
    /** Signalled when the state changes or a transaction gets its outcome. */
    private final Condition changed = lock.newCondition();
    private final List<Runnable> deferred = new ArrayList<>();
    private final Map<Long, Subscription<?>> subscriptions = new LinkedHashMap<>();
    private final Map<ByteString, Write> writes = new LinkedHashMap<>();
    private long lastId;
    private State state = State.CONNECTING;
    /** Why the session is disconnected or has failed, or null. */
    private AnnalsException error;
    /** The end of the last update, or null. */
    private LiveAdvance basis;
    /** Null between two streams. */
    private Connection connection;

    /**
     * One stream: how to send, how many bases the client had seen when it opened, the newest of them or null, and the
     * responses of its incomplete update.
     */
    private record Connection(Consumer<LiveRequest> out, long covered, Basis opened, List<LiveResponse> parts) {}

    /** A transaction without an outcome. */
    static final class Write {
        final UUID id = Pipeline.newId();
        final CompletableFuture<Report> outcome = new CompletableFuture<>();
        private final TransactionData data;
        /** Whether a stream that has ended may have sent it. Only an outcome decides then. */
        private boolean inDoubt;

        private Write(TransactionData data) {
            this.data = data;
        }

        private LiveTransaction send() {
            return LiveTransaction.newBuilder().setTxId(Encoder.bytes(id)).setData(data).setResent(inDoubt).build();
        }
    }

    LiveCore(Database database, Duration minInterval, Duration timeout, boolean exclusive, Runnable hangUp) {
        if (minInterval.isNegative() || minInterval.compareTo(MAX_INTERVAL) > 0) {
            throw Failure.invalid("minInterval is " + minInterval + ", but must be between zero and one hour");
        }
        this.database = database;
        this.timeout = timeout;
        this.exclusive = exclusive;
        this.hangUp = hangUp;
        settings = LiveOpen.newBuilder().setMinIntervalMs((int) minInterval.toMillis())
            .setRowFormat(Decoder.ROW_FORMAT).build();
    }

    <S> Subscription<S> subscribe(annalsdb.internal.Subscription.Builder subject, Map<String, String> sources,
        LiveResult<S> result) {
        return locked(() -> {
            checkOpen();
            var subscription = new Subscription<>(this, subject.setId(++lastId).build(), sources, result);
            subscriptions.put(subscription.id, subscription);
            if (connection != null) {
                send(LiveRequest.newBuilder().addSubscribe(subscription.request()).setAtLeastT(requiredT()));
            }
            return subscription;
        });
    }

    /** Ends a subscription with an error, or closes it if that is null. */
    void unsubscribe(Subscription<?> subscription, AnnalsException cause) {
        update(() -> {
            if (subscriptions.remove(subscription.id) == null) return;
            subscription.end(cause);
            if (exclusive) end(null, true);
            if (connection != null) send(LiveRequest.newBuilder().addUnsubscribe(subscription.id));
        });
    }

    /** Waits until there is room for a transaction, and sends it or keeps it for the next stream. */
    Write submit(TransactionData data) {
        var write = new Write(data);
        return locked(() -> {
            if (!await(changed, timeout, () -> state == State.CLOSED || hasRoom(data))) throw timedOut();
            checkOpen();
            writes.put(Encoder.bytes(write.id), write);
            if (connection != null) send(LiveRequest.newBuilder().addTransactions(write.send()));
            return write;
        });
    }

    LiveView view(List<Subscription<?>> chosen) {
        return locked(() -> {
            if (chosen.isEmpty() || chosen.stream().anyMatch(subscription -> subscription.core != this)) {
                throw Failure.invalid("a view needs one or more subscriptions, all of this session");
            }
            chosen.forEach(Subscription::awaitLoaded); // releases the lock while it waits
            var snapshots = new HashMap<Subscription<?>, Object>();
            chosen.forEach(subscription -> snapshots.put(subscription, subscription.peek()));
            return new LiveView(t(), snapshots);
        });
    }

    State state() {
        return locked(() -> state);
    }

    State awaitChange(State from, Duration limit) {
        return locked(() -> {
            await(changed, limit, () -> state != from);
            return state;
        });
    }

    Optional<AnnalsException> error() {
        return locked(() -> Optional.ofNullable(error));
    }

    /** Sends the first request of a new stream, with everything that the previous one left unfinished. */
    void connect(Consumer<LiveRequest> out) {
        update(() -> {
            if (state == State.CLOSED) return;
            connection = new Connection(out, database.seenCount(), database.observed(), new ArrayList<>());
            var opened = database.liveValue().toBuilder();
            // A restored database could not report the outcome of a transaction that was sent to its predecessor.
            if (basis != null && writes.values().stream().anyMatch(write -> write.inDoubt)) {
                opened.setIncarnation(basis.getIncarnation());
            }
            var request = LiveRequest.newBuilder().setOpen(settings.toBuilder().setDatabase(opened));
            subscriptions.values().forEach(subscription -> request.addSubscribe(subscription.request()));
            writes.values().forEach(write -> request.addTransactions(write.send()));
            send(request);
        });
    }

    /** Keeps a response, and applies the update if this completes it. */
    void receive(LiveResponse response) {
        update(() -> {
            if (connection == null) return;
            var parts = connection.parts();
            parts.add(response);
            if (!response.hasAdvance()) return;
            try {
                apply(parts, response.getAdvance());
                parts.clear();
            } catch (RuntimeException e) {
                end(e, true); // before anyone can see a part of the update
            }
        });
    }

    /** Discards the stream and its incomplete update. The flag is false if it has certainly applied nothing. */
    void disconnect(Failure cause, boolean wasSent) {
        update(() -> {
            if (state == State.CLOSED) return;
            dropConnection(wasSent);
            enter(basis == null ? State.CONNECTING : State.RECONNECTING, cause.exception());
        });
    }

    /** Ends the session with an error, or closes it if that is null. The flag is that of {@link #disconnect}. */
    void end(Throwable cause, boolean wasSent) {
        update(() -> {
            if (state == State.CLOSED) return;
            dropConnection(wasSent);
            enter(State.CLOSED, cause == null ? null : AnnalsException.of(cause));
            subscriptions.values().forEach(subscription -> subscription.end(error));
            subscriptions.clear();
            var reason = error == null ? closed() : error;
            for (var write : writes.values()) {
                var thrown = database.outcomes().decide(reason, write.id, write.inDoubt);
                afterUpdate(() -> write.outcome.completeExceptionally(thrown));
            }
            writes.clear();
            afterUpdate(hangUp);
        });
    }

    <T> T locked(Supplier<T> action) {
        lock.lock();
        try {
            return action.get();
        } finally {
            lock.unlock();
        }
    }

    /** Runs an action under the lock, and then the tasks of {@link #afterUpdate} without it. */
    void update(Runnable action) {
        List<Runnable> tasks = locked(() -> {
            action.run();
            if (lock.getHoldCount() > 1) return List.of();
            var due = List.copyOf(deferred);
            deferred.clear();
            return due;
        });
        tasks.forEach(Runnable::run);
    }

    // The methods below require the lock.

    /** Returns whether the test passed within the limit. */
    static boolean await(Condition condition, Duration limit, BooleanSupplier test) {
        try {
            for (long left = TimeUnit.NANOSECONDS.convert(limit); !test.getAsBoolean(); ) {
                if (left <= 0) return false;
                left = condition.awaitNanos(left);
            }
            return true;
        } catch (InterruptedException e) {
            throw Call.interrupted();
        }
    }

    Condition newCondition() {
        return lock.newCondition();
    }

    void afterUpdate(Runnable task) {
        deferred.add(task);
    }

    long t() {
        return basis.getBasisT();
    }

    /** Returns the most likely reason why a wait was too long. */
    AnnalsException timedOut() {
        return error != null ? error : Failure.timedOut().exception();
    }

    /** Every transaction without an outcome was passed to the current stream, if there is one. */
    private void dropConnection(boolean wasSent) {
        if (connection != null && wasSent) writes.values().forEach(write -> write.inDoubt = true);
        connection = null;
    }

    private void apply(List<LiveResponse> parts, LiveAdvance advance) {
        basis = advance;
        var reached = new Basis(advance.getIncarnation(), advance.getBasisT(), advance.getMark());
        database.observe(reached, connection.covered());
        if (state != State.CONNECTED) enter(State.CONNECTED, null);
        for (var part : parts) {
            for (var change : part.getChangesList()) {
                var subscription = subscriptions.get(change.getId());
                if (subscription != null) subscription.apply(change);
                if (change.getEnded()) subscriptions.remove(change.getId());
            }
            part.getOutcomesList().forEach(this::complete);
        }
        if (exclusive && lastId > 0 && subscriptions.isEmpty()) end(null, true);
    }

    private void complete(LiveOutcome outcome) {
        var write = writes.get(outcome.getTxId());
        if (write == null) return;
        if (outcome.hasCommitted()) {
            var report = Decoder.committed(outcome.getCommitted());
            afterUpdate(() -> write.outcome.complete(report));
        } else {
            var rejected = Failure.of(outcome.getRejected(), Map.of("tx_data", write.data.getEdn()));
            database.observe(rejected);
            afterUpdate(() -> write.outcome.completeExceptionally(rejected.exception()));
        }
        writes.remove(outcome.getTxId());
        changed.signalAll();
    }

    /** Returns the t that the client has written or read, unless it may be lost or belong to another incarnation. */
    private long requiredT() {
        var seen = database.observed();
        if (seen == null) return 0;
        if (state == State.CONNECTED) return seen.incarnation().equals(basis.getIncarnation()) ? seen.t() : 0;
        return seen.equals(connection.opened()) ? 0 : seen.t();
    }

    private boolean hasRoom(TransactionData data) {
        long bytes = writes.values().stream().mapToLong(write -> write.data.getSerializedSize()).sum();
        return writes.isEmpty()
            || writes.size() < MAX_IN_FLIGHT && bytes + data.getSerializedSize() <= MAX_IN_FLIGHT_BYTES;
    }

    private void enter(State next, AnnalsException cause) {
        state = next;
        error = cause;
        changed.signalAll();
    }

    private void send(LiveRequest.Builder request) {
        connection.out().accept(request.build());
    }

    private void checkOpen() {
        if (state == State.CLOSED) throw error == null ? closed() : error;
    }

    private static AnnalsException closed() {
        return Failure.cancelled("the live session is closed").exception();
    }
}
