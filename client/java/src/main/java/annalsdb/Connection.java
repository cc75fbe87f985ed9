package annalsdb;

import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A channel to a random address of an endpoint. It counts its open calls, and the load of its route. The lock of its
 * {@link Connections} guards its fields.
 */
final class Connection {
    /**
     * gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need
     * room.
     */
    private static final int MAX_CALLS = 96;
    private static final long MIN_AGE_NANOS = TimeUnit.MILLISECONDS.toNanos(250);
    private static final Map<String, ?> SERVICE_CONFIG =
        Map.of("loadBalancingConfig", List.of(Map.of("pick_first", Map.of("shuffleAddressList", true))));

    final Route route;
    final ManagedChannel channel;
    final Multiplexer multiplexer;
    Lease.Traffic traffic = Lease.Traffic.DEFAULT;
    long usedAt;
    /** The timeout of a probe does not start earlier, which leaves time for the handshake. It is 0 before any use. */
    long connectedBy;
    long probedAt;
    /** Null unless one is pending. */
    Probe probe;
    /** The latest response, or null if there is none or a later probe has failed. */
    Health health;
    /** The latest response came from another server than the one before. */
    boolean hasMoved;
    /** It takes no more calls. */
    boolean retired;
    /** It was closed with calls in flight, because it was silent. */
    volatile boolean abandoned;

    private final AtomicInteger calls = new AtomicInteger();
    private final long openedAt = Connections.now();
    private long movedAt;

    /** Counts one call. */
    private final class Tracker<R> extends SimpleForwardingClientCallListener<R> {
        private final Lease.Kind kind;
        private final long startedAt = Connections.now();
        private boolean responded;

        Tracker(ClientCall.Listener<R> listener, Lease.Kind kind) {
            super(listener);
            this.kind = kind;
        }

        @Override
        public void onMessage(R message) {
            if (!responded && !kind.isStream()) route.waiting.decrementAndGet();
            if (!responded && kind == Lease.Kind.READ) route.recordRead(startedAt, Connections.now());
            responded = true;
            super.onMessage(message);
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            calls.decrementAndGet();
            if (kind.isStream()) route.streams.decrementAndGet();
            else if (!responded) route.waiting.decrementAndGet();
            boolean isLost = abandoned && !status.isOk();
            super.onClose(isLost ? Status.UNAVAILABLE.withDescription("the connection is silent") : status,
                isLost ? new Metadata() : trailers);
        }
    }

    Connection(Route route, ChannelCredentials credentials) {
        this.route = route;
        channel = Grpc.newChannelBuilder("dns:///" + route.endpoint.address, credentials)
            .defaultServiceConfig(SERVICE_CONFIG).directExecutor().disableRetry()
            .maxInboundMessageSize(Pool.MAX_MESSAGE_BYTES)
            .keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(5, TimeUnit.SECONDS).build();
        multiplexer = new Multiplexer(channel);
        usedAt = Connections.now();
    }

    /** Retires it unless it is new, so that calls that fail together open one new connection. */
    void renew(long now) {
        retired |= now - openedAt >= MIN_AGE_NANOS;
    }

    boolean hasCalls() {
        return calls.get() > 0;
    }

    boolean isOverdue() {
        return probe != null && probe.overdueAt != 0;
    }

    boolean accepts(Lease.Traffic wanted) {
        return !retired && !isOverdue() && (!hasCalls() || calls.get() < MAX_CALLS && traffic.equals(wanted));
    }

    boolean acceptsReads() {
        return accepts(Lease.Traffic.DEFAULT);
    }

    /** Takes the outcome of the probe. One that is still pending counts as failed. */
    void finishProbe(long now) {
        String previous = server();
        health = probe.health;
        probe = null;
        hasMoved = previous != null && server() != null && !previous.equals(server());
        if (!hasMoved) return;
        route.endpoint.serverChanged(movedAt, now);
        movedAt = now;
    }

    /** The call counts until it closes, so it must be started. */
    <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options, long now) {
        var kind = options.getOption(Lease.KEY).kind;
        var call = open(method, options, now);
        calls.incrementAndGet();
        (kind.isStream() ? route.streams : route.waiting).incrementAndGet();
        return new SimpleForwardingClientCall<>(call) {
            @Override
            public void start(Listener<R> listener, Metadata headers) {
                super.start(new Tracker<>(listener, kind), headers);
            }
        };
    }

    @SuppressWarnings("unchecked") // the name of a method determines its messages
    private <Q, R> ClientCall<Q, R> open(MethodDescriptor<Q, R> method, CallOptions options, long now) {
        // Behind a balancer of requests, a shared stream would hold all reads on one server.
        if (route.endpoint.balancesRequests(now)) {
            if (method.getFullMethodName().equals(WholeRead.READ.getFullMethodName())) {
                return (ClientCall<Q, R>) new WholeRead(channel, options, route.endpoint.sizes);
            }
        } else if (options.getOption(Multiplexer.SHORT)) {
            return new MultiplexedRead<>(multiplexer, method, options);
        }
        return channel.newCall(method, options);
    }

    private String server() {
        return health == null ? null : health.server();
    }
}
