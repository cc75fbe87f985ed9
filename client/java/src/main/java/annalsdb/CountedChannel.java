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
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/** A channel to one endpoint that counts its open calls. gRPC disconnects it after 30 minutes without one. */
final class CountedChannel {
    /** gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. */
    private static final int MAX_CALLS = 100;

    final ManagedChannel channel;
    private final AtomicInteger calls = new AtomicInteger();

    CountedChannel(String address, ChannelCredentials credentials) {
        channel = Grpc.newChannelBuilder("dns:///" + address, credentials)
            .defaultLoadBalancingPolicy("round_robin").directExecutor().disableRetry()
            .maxInboundMessageSize(Pool.MAX_MESSAGE_BYTES)
            .keepAliveTime(10, TimeUnit.SECONDS).keepAliveTimeout(5, TimeUnit.SECONDS).build();
    }

    boolean hasRoom() {
        return calls.get() < MAX_CALLS;
    }

    /** The call counts until it closes, so it must be started. */
    <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
        calls.incrementAndGet();
        return new SimpleForwardingClientCall<>(channel.newCall(method, options)) {
            @Override
            public void start(Listener<R> listener, Metadata headers) {
                super.start(new SimpleForwardingClientCallListener<>(listener) {
                    @Override
                    public void onClose(Status status, Metadata trailers) {
                        calls.decrementAndGet();
                        super.onClose(status, trailers);
                    }
                }, headers);
            }
        };
    }
}
