package annalsdb;

import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * The way to one server: an endpoint, with connections of its own. Any thread can record its load. The lock of
 * {@link Connections} guards the rest.
 */
final class Route {
    static final long UNKNOWN_LATENCY = Long.MAX_VALUE;

    private static final int LATENCY_SAMPLES = 4;
    private static final long LATENCY_LIFETIME_NANOS = TimeUnit.SECONDS.toNanos(3);
    private static final long FAILURE_PENALTY_NANOS = TimeUnit.SECONDS.toNanos(1);

    final Endpoint endpoint;
    /** A trial has found it. */
    final boolean isAdditional;
    final IdleResults idleResults = new IdleResults();
    /** The calls without a first response, except streams. */
    final AtomicInteger waiting = new AtomicInteger();
    /** The live sessions, {@code follow} calls and pipelines. */
    final AtomicInteger streams = new AtomicInteger();
    /** That of the connection that its reads use, or null while it is unknown. */
    String server;
    /** It has not responded since one of its probes became overdue. */
    boolean silent;
    boolean unready;
    /** It takes no more calls. Only an additional route is ever dropped. */
    boolean dropped;
    /** Of routes with equal cost, the lowest is next. Clients that shared an order would change servers as one. */
    long turn = -ThreadLocalRandom.current().nextLong(Long.MAX_VALUE);

    private final long[] latencies = new long[LATENCY_SAMPLES];
    private long reads;
    private long readAt;
    private long avoidUntil;

    Route(Endpoint endpoint, boolean isAdditional) {
        this.endpoint = endpoint;
        this.isAdditional = isAdditional;
    }

    /** Records an error. The server is not lost if it has only rejected a call, as an overloaded one does. */
    void fail(boolean isServerLost, long now) {
        avoidUntil = now + FAILURE_PENALTY_NANOS;
        dropped |= isAdditional && isServerLost;
    }

    boolean hasJustFailed(long now) {
        return now < avoidUntil;
    }

    boolean isHealthy() {
        return !silent && !unready && !dropped;
    }

    /** Records the first response of a read. */
    synchronized void recordRead(long startedAt, long now) {
        latencies[(int) (reads++ % LATENCY_SAMPLES)] = now - startedAt;
        readAt = now;
    }

    /** Returns the shortest of the latest reads, so that a single long query has no effect. */
    synchronized long latencyNanos(long now) {
        long shortest = UNKNOWN_LATENCY;
        if (reads < LATENCY_SAMPLES || now - readAt >= LATENCY_LIFETIME_NANOS) return shortest;
        for (long latency : latencies) shortest = Math.min(shortest, latency);
        return shortest;
    }
}
