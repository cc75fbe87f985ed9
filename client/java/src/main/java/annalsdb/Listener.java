package annalsdb;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;

/** Passes the snapshots of a subscription to a consumer, with at most one task on the executor at a time. */
final class Listener<S> {
    final CompletableFuture<Void> done = new CompletableFuture<>();

    private final Subscription<S> subscription;
    private final Executor executor;
    private final Consumer<? super S> consumer;
    /** The signals that no finished task has covered. A task is queued or running while there are any. */
    private final AtomicLong signals = new AtomicLong();

    Listener(Subscription<S> subscription, Executor executor, Consumer<? super S> consumer) {
        this.subscription = subscription;
        this.executor = executor;
        this.consumer = consumer;
    }

    /** Reports that the subscription may have a snapshot, or has ended. */
    void signal() {
        if (signals.getAndIncrement() == 0) schedule();
    }

    private void schedule() {
        try {
            executor.execute(this::deliver);
        } catch (RuntimeException rejected) {
            done.completeExceptionally(rejected);
        }
    }

    /** Delivers one snapshot per task, so that a busy subscription does not keep others off the executor. */
    private void deliver() {
        long covered = signals.get();
        try {
            var core = subscription.core;
            if (core.locked(subscription::hasEnded)) {
                core.locked(subscription::take); // throws unless it was closed
                done.complete(null);
                return;
            }
            core.locked(subscription::take).ifPresent(consumer);
        } catch (Throwable thrown) {
            done.completeExceptionally(thrown);
            return;
        }
        if (signals.addAndGet(-covered) > 0) schedule();
    }
}
