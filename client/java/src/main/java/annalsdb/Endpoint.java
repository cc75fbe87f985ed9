package annalsdb;

import java.util.concurrent.TimeUnit;

/** An address of the profile. The lock of {@link Connections} guards it. */
final class Endpoint {
    /** A renewed connection changes its server too, but not twice within this time. */
    private static final long CHANGE_WINDOW_NANOS = TimeUnit.SECONDS.toNanos(5);
    private static final long MEMORY_NANOS = TimeUnit.MINUTES.toNanos(1);

    final String address;
    final WholeRead.Sizes sizes = new WholeRead.Sizes();

    private long balancesRequestsUntil;

    Endpoint(String address) {
        this.address = address;
    }

    /** Returns whether it is an HTTP/2 balancer, which chooses a server for each call. */
    boolean balancesRequests(long now) {
        return now < balancesRequestsUntil;
    }

    /** Records that one connection has reached another server, and when it did so before. */
    void serverChanged(long previousChangeAt, long now) {
        if (balancesRequests(now) || now - previousChangeAt <= CHANGE_WINDOW_NANOS) {
            balancesRequestsUntil = now + MEMORY_NANOS;
        }
    }
}
