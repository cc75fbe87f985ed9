package annalsdb;

import com.google.protobuf.Any;
import com.google.rpc.ErrorInfo;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Grpc;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** Responds to each call from a script, and records the requests. It never connects. */
final class ScriptedPool extends Pool {
    final Queue<Object> requests = new ConcurrentLinkedQueue<>();
    private final Queue<List<Object>> script = new ConcurrentLinkedQueue<>();

    ScriptedPool(Profile profile) {
        super(profile, null);
    }

    static StatusRuntimeException error(String kind, String code, String... details) {
        var info = ErrorInfo.newBuilder().setDomain("annals").setReason(code).putMetadata("anomaly", kind);
        for (int i = 0; i < details.length; i += 2) info.putMetadata(details[i], details[i + 1]);
        return StatusProto.toStatusRuntimeException(com.google.rpc.Status.newBuilder()
            .setCode(Status.Code.ABORTED.value()).addDetails(Any.pack(info.build())).build());
    }

    /** Adds the events of one call: messages, an error, or a Runnable that runs in between. */
    ScriptedPool respond(Object... events) {
        script.add(List.of(events));
        return this;
    }

    /** Removes the oldest request. */
    <T> T sent(Class<T> type) {
        return type.cast(requests.remove());
    }

    @Override
    <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
        connections.assign(options.getOption(Lease.KEY));
        return new ClientCall<>() {
            private Listener<R> listener;

            @Override
            public void start(Listener<R> listener, Metadata headers) {
                this.listener = listener;
            }

            @Override
            @SuppressWarnings("unchecked")
            public void sendMessage(Q request) {
                requests.add(request);
                if (script.isEmpty()) throw new AssertionError("unexpected request: " + request);
                for (Object event : script.remove()) {
                    if (event instanceof StatusRuntimeException e) listener.onClose(e.getStatus(), e.getTrailers());
                    else if (event instanceof Runnable action) action.run();
                    else listener.onMessage((R) event);
                }
            }

            @Override
            public Attributes getAttributes() { // an address means that the request was sent
                return Attributes.newBuilder().set(Grpc.TRANSPORT_ATTR_REMOTE_ADDR, new InetSocketAddress(0)).build();
            }

            @Override
            public void request(int count) {}

            @Override
            public void cancel(String message, Throwable cause) {}

            @Override
            public void halfClose() {}
        };
    }
}
