package annalsdb;

import com.google.protobuf.Empty;
import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import java.net.SocketAddress;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** A channel to one endpoint that counts its open calls. The lock of its {@link Connections} guards its fields. */
final class Connection {
    /**
     * gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need
     * room.
     */
    private static final int MAX_CALLS = 96;
    private static final MethodDescriptor<Empty, Empty> HEALTH_CHECK = MethodDescriptor
        .newBuilder(ProtoUtils.marshaller(Empty.getDefaultInstance()),
            ProtoUtils.marshaller(Empty.getDefaultInstance()))
        .setType(MethodDescriptor.MethodType.UNARY).setFullMethodName("grpc.health.v1.Health/Check").build();

    final int at;
    final ManagedChannel channel;
    final Multiplexer multiplexer;
    Lease.Traffic traffic = Lease.Traffic.DEFAULT;
    long usedAt;
    long nextProbeAt;
    /** Null unless one is pending. */
    Probe probe;
    /** It takes no more calls. */
    boolean retired;
    /** It was closed with calls in flight, because it was silent. */
    volatile boolean abandoned;

    private final AtomicInteger calls = new AtomicInteger();

    /** Health checks, which continue until an address repeats, because the channel takes those of a name in turn. */
    final class Probe {
        volatile long sentAt;
        /** Null while it is pending. */
        volatile Boolean responded;
        /** When it exceeded its timeout, or 0. */
        long overdueAt;

        private final Set<SocketAddress> seen = new HashSet<>();

        void send() {
            sentAt = Connections.now();
            Context.ROOT.run(() -> start(channel.newCall(HEALTH_CHECK, CallOptions.DEFAULT)));
        }

        private void start(ClientCall<Empty, Empty> call) {
            call.start(new ClientCall.Listener<>() {
                @Override
                public void onClose(Status status, Metadata trailers) {
                    var address = call.getAttributes().get(Grpc.TRANSPORT_ATTR_REMOTE_ADDR);
                    // Any other status shows that the other side is alive. A proxy may not route the method.
                    var code = status.getCode();
                    if (address == null || code == Status.Code.UNAVAILABLE || code == Status.Code.CANCELLED) {
                        responded = false;
                    } else if (seen.add(address)) {
                        send();
                    } else {
                        responded = true;
                    }
                }
            }, new Metadata());
            call.request(1);
            call.sendMessage(Empty.getDefaultInstance());
            call.halfClose();
        }
    }

    Connection(int at, String address, ChannelCredentials credentials) {
        this.at = at;
        channel = Grpc.newChannelBuilder("dns:///" + address, credentials)
            .defaultLoadBalancingPolicy("round_robin").directExecutor().disableRetry()
            .maxInboundMessageSize(Pool.MAX_MESSAGE_BYTES)
            .keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(5, TimeUnit.SECONDS).build();
        multiplexer = new Multiplexer(channel);
        usedAt = Connections.now();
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

    /** The call counts until it closes, so it must be started. */
    <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
        calls.incrementAndGet();
        var call = options.getOption(Multiplexer.SHORT) ? new MultiplexedRead<>(multiplexer, method, options)
            : channel.newCall(method, options);
        return new SimpleForwardingClientCall<>(call) {
            @Override
            public void start(Listener<R> listener, Metadata headers) {
                super.start(new SimpleForwardingClientCallListener<>(listener) {
                    @Override
                    public void onClose(Status status, Metadata trailers) {
                        calls.decrementAndGet();
                        boolean isLost = abandoned && !status.isOk();
                        super.onClose(isLost ? Status.UNAVAILABLE.withDescription("the connection is silent") : status,
                            isLost ? new Metadata() : trailers);
                    }
                }, headers);
            }
        };
    }
}
