package annalsdb;

import java.time.Duration;

/** How recent the data of a read must be. Every level includes what the client has written or read. */
public final class ReadLevel {
    /**
     * The default. A read includes every transaction that was acknowledged, to any client, before the call. It needs a
     * majority of the transactors.
     */
    public static final ReadLevel LINEARIZABLE = new ReadLevel(null);
    /** A read needs no majority, but may miss the latest commits of other clients. */
    public static final ReadLevel SESSION = new ReadLevel(null);

    /** Null for the two constants. */
    final Duration maxStaleness;

    private ReadLevel(Duration maxStaleness) {
        this.maxStaleness = maxStaleness;
    }

    /** A read includes every transaction that was acknowledged at least this long before the call. */
    public static ReadLevel maxStaleness(Duration limit) {
        if (limit.isNegative()) throw Failure.invalid("maxStaleness is " + limit + ", but must not be negative");
        return limit.isZero() ? LINEARIZABLE : new ReadLevel(limit);
    }
}
