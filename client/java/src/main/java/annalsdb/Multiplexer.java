package annalsdb;

import io.grpc.CallOptions;
import io.grpc.Channel;
import java.util.Objects;
import java.util.concurrent.TimeUnit;

/**
 * Decides when the short reads of a connection share a {@code Multiplex} stream, which saves an HTTP/2 request for
 * each. No read waits for a stream to open.
 */
final class Multiplexer {
    /** Marks a call as a short read. */
    static final CallOptions.Key<Boolean> SHORT = CallOptions.Key.createWithDefault("annalsdb.short", false);
    static final int MAX_REQUEST_BYTES = 2048;

    /** This many short reads between two checks open a stream. */
    private static final int BUSY_READS = 16;
    /** A stream takes reads for this long, so that load stays balanced. */
    private static final long LIFETIME_NANOS = TimeUnit.SECONDS.toNanos(2);
    /** The wait after a server or a proxy has not accepted a stream. */
    private static final long REJECTED_PAUSE_NANOS = TimeUnit.SECONDS.toNanos(10);

    final Channel channel;
    private SharedStream stream;
    /** Since the last check. */
    private int reads;
    private long openedAt;
    private long pausedUntil;

    Multiplexer(Channel channel) {
        this.channel = channel;
    }

    /** Counts a read, and returns the stream for it, or null. The authorization header may be null. */
    synchronized SharedStream streamFor(String authorization) {
        if (++reads >= BUSY_READS && stream == null && Connections.now() >= pausedUntil) {
            stream = SharedStream.open(channel, authorization);
            openedAt = Connections.now();
        }
        return stream != null && Objects.equals(stream.authorization, authorization) ? stream : null;
    }

    /** Retires a stream that is old or unused. */
    synchronized void check(long now) {
        if (stream != null && (stream.isRetired() || reads == 0 || now - openedAt >= LIFETIME_NANOS)) {
            if (!stream.isConfirmed() && reads > 0) pausedUntil = now + REJECTED_PAUSE_NANOS;
            stream.retire();
            stream = null;
        }
        reads = 0;
    }
}
