package annalsdb;

import annalsdb.internal.LiveChange;
import com.google.protobuf.ByteString;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.locks.Condition;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * A result that follows the database, as a sequence of snapshots. Changes that arrive while the consumer is busy are
 * coalesced into the next snapshot. It is thread-safe; with several consumers, each snapshot goes to one of them.
 *
 * <p>If the server ends the subscription or its session fails, every read throws that error.
 *
 * @param <S> {@link Snapshot} or {@link ScopeSnapshot}
 */
public final class Subscription<S> implements Iterable<S>, AutoCloseable {
    final LiveCore core;
    final long id;

    private final annalsdb.internal.Subscription request;
    private final Map<String, String> sources;
    private final LiveResult<S> result;
    /** A condition of the lock of the core, which guards all mutable state. */
    private final Condition changed;
    private ByteString resumeToken = ByteString.EMPTY;
    private boolean loaded;
    private boolean delivered;
    private Optional<AnnalsException> error = Optional.empty();
    private Optional<AnnalsException> deliveredError = Optional.empty();
    private boolean ended;
    /** Why it ended, or null if it was closed. */
    private AnnalsException failure;
    private Listener<S> listener;

    Subscription(LiveCore core, annalsdb.internal.Subscription request, Map<String, String> sources,
        LiveResult<S> result) {
        this.core = core;
        this.request = request;
        this.sources = sources;
        this.result = result;
        id = request.getId();
        changed = core.newCondition();
    }

    /**
     * Waits for the next snapshot. Only the wait for the first one is limited, by the timeout of the database. Throws
     * {@code CANCELLED} if the subscription is closed.
     */
    public S next() {
        return await().orElseThrow(Subscription::closed);
    }

    /** Returns the next snapshot, or nothing if there is none within the timeout. Throws as {@link #next} does. */
    public Optional<S> poll(Duration timeout) {
        return core.locked(() -> {
            LiveCore.await(changed, timeout, this::isReady);
            if (ended && failure == null) throw closed();
            return take();
        });
    }

    /** Returns the current result without differences, and leaves the next snapshot to its consumer. */
    public S latest() {
        return core.view(List.of(this)).get(this);
    }

    /** Returns an iterator that waits as {@link #next} does, and ends when the subscription is closed. */
    @Override
    public Iterator<S> iterator() {
        return Stream.generate(this::await).takeWhile(Optional::isPresent).map(Optional::get).iterator();
    }

    /**
     * Passes the snapshots to a consumer on an executor, one at a time. No thread waits in between. An executor that
     * runs tasks on the calling thread makes the whole session wait for the consumer.
     *
     * <p>The future completes when the subscription is closed, and fails with the error that ends it or that the
     * consumer or the executor throws. When it is done or cancelled, the subscription is closed.
     *
     * @throws IllegalStateException if the subscription already has a listener
     */
    public CompletableFuture<Void> listen(Executor executor, Consumer<? super S> consumer) {
        var created = new Listener<S>(this, Objects.requireNonNull(executor), Objects.requireNonNull(consumer));
        core.update(() -> {
            if (listener != null) throw new IllegalStateException("the subscription already has a listener");
            listener = created;
            signal();
        });
        created.done.whenComplete((closed, thrown) -> close());
        return created.done;
    }

    /** Removes the subscription from its session, and wakes the threads that wait for it. */
    @Override
    public void close() {
        core.unsubscribe(this, null);
    }

    private Optional<S> await() {
        return core.locked(() -> {
            awaitLoaded();
            while (!isReady()) LiveCore.await(changed, Duration.ofDays(1), this::isReady);
            return take();
        });
    }

    private static AnnalsException closed() {
        return Failure.cancelled("the subscription is closed").exception();
    }

    // The methods below require the lock of the core.

    annalsdb.internal.Subscription request() {
        return request.toBuilder().setResumeToken(resumeToken).build();
    }

    void apply(LiveChange change) {
        result.apply(change);
        resumeToken = change.getResumeToken();
        loaded = true;
        if (!change.getError().isEmpty()) error = Optional.of(Failure.of(change.getError(), sources).exception());
        else if (change.getReset()) error = Optional.empty();
        if (change.getEnded()) end(error.orElseGet(Subscription::closed));
        else signal();
    }

    void end(AnnalsException cause) {
        ended = true;
        failure = cause;
        signal();
    }

    boolean hasEnded() {
        return ended;
    }

    void awaitLoaded() {
        if (!LiveCore.await(changed, core.timeout, () -> loaded || ended)) throw core.timedOut();
    }

    /** Returns the pending snapshot, if there is one and the subscription is not closed. */
    Optional<S> take() {
        if (failure != null) throw failure;
        if (ended || !isReady()) return Optional.empty();
        delivered = true;
        deliveredError = error;
        return Optional.of(result.deliver(core.t(), error));
    }

    S peek() {
        if (ended) throw failure == null ? closed() : failure;
        return result.peek(core.t(), error);
    }

    private boolean isReady() {
        return ended || loaded && (!delivered || result.hasChanged()
            || !error.map(AnnalsException::summary).equals(deliveredError.map(AnnalsException::summary)));
    }

    private void signal() {
        changed.signalAll();
        if (listener != null) core.afterUpdate(listener::signal);
    }
}
