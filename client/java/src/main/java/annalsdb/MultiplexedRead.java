package annalsdb;

import annalsdb.internal.MultiplexedCall;
import annalsdb.internal.MultiplexedOutcome;
import com.google.protobuf.InvalidProtocolBufferException;
import com.google.protobuf.Message;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Contexts;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import java.util.concurrent.TimeUnit;

/**
 * A read with one request, which uses a {@link SharedStream} if there is one. A read can be repeated, so it is sent
 * separately if the stream cannot finish it. The caller must cancel it at its deadline, in case the server is silent.
 */
final class MultiplexedRead<Q, R> extends ClientCall<Q, R> {
    private static final Metadata.Key<String> TRACEPARENT =
        Metadata.Key.of("traceparent", Metadata.ASCII_STRING_MARSHALLER);
    private static final Metadata.Key<String> TRACESTATE =
        Metadata.Key.of("tracestate", Metadata.ASCII_STRING_MARSHALLER);

    private final Multiplexer multiplexer;
    private final MethodDescriptor<Q, R> method;
    private final CallOptions options;
    private final Context context = Context.current();
    private final Context.CancellationListener onCancelled = ended -> abort(Contexts.statusFromCancelled(ended));
    private Listener<R> listener;
    private Metadata headers;
    private Q request;
    private int requested;
    private SharedStream stream;
    private long number;
    /** Once it is set, it does all the work. */
    private ClientCall<Q, R> separate;
    private boolean closed;

    MultiplexedRead(Multiplexer multiplexer, MethodDescriptor<Q, R> method, CallOptions options) {
        this.multiplexer = multiplexer;
        this.method = method;
        this.options = options;
    }

    @Override
    public synchronized void start(Listener<R> listener, Metadata headers) {
        this.listener = listener;
        this.headers = headers;
    }

    @Override
    public synchronized void request(int count) {
        if (separate != null) separate.request(count);
        else requested += count;
    }

    @Override
    public synchronized void sendMessage(Q message) {
        request = message;
    }

    @Override
    public synchronized void halfClose() {
        if (closed) return;
        var message = (Message) request;
        if (message.getSerializedSize() <= Multiplexer.MAX_REQUEST_BYTES && !headers.containsKey(TRACESTATE)) {
            stream = multiplexer.streamFor(headers.get(Call.AUTHORIZATION));
        }
        if (stream != null) number = stream.send(encode(message), this::receive);
        if (number == 0) sendSeparately();
        else context.addListener(onCancelled, Runnable::run);
    }

    @Override
    public synchronized void cancel(String message, Throwable cause) {
        if (separate != null) separate.cancel(message, cause);
        else abort(Status.CANCELLED.withDescription(message).withCause(cause));
    }

    @Override
    public synchronized Attributes getAttributes() {
        return separate != null ? separate.getAttributes() : number != 0 ? stream.attributes() : Attributes.EMPTY;
    }

    private MultiplexedCall.Builder encode(Message message) {
        var call = MultiplexedCall.newBuilder()
            .setMethod("/" + method.getFullMethodName()).setRequest(message.toByteString());
        if (headers.containsKey(TRACEPARENT)) call.setTraceparent(headers.get(TRACEPARENT));
        var deadline = options.getDeadline();
        long millis = deadline == null ? 0 : Math.max(deadline.timeRemaining(TimeUnit.MILLISECONDS), 0) + 1;
        return call.setTimeoutMs(millis > Integer.MAX_VALUE ? 0 : (int) millis);
    }

    private synchronized void receive(MultiplexedOutcome outcome) {
        if (closed) return;
        if (outcome.getDeclined() || outcome.getTooLarge()) {
            sendSeparately();
            return;
        }
        try {
            for (var response : outcome.getResponsesList()) {
                listener.onMessage(method.parseResponse(response.newInput()));
            }
            if (outcome.getStatus().isEmpty()) close(Status.OK, new Metadata());
            else fail(StatusProto.toStatusRuntimeException(com.google.rpc.Status.parseFrom(outcome.getStatus())));
        } catch (InvalidProtocolBufferException | IllegalArgumentException | StatusRuntimeException malformed) {
            close(Status.INTERNAL.withDescription("the response is malformed").withCause(malformed), new Metadata());
        }
    }

    private void fail(StatusRuntimeException error) {
        var code = error.getStatus().getCode();
        // A balancer may know a better server.
        if (code == Status.Code.UNAVAILABLE || code == Status.Code.RESOURCE_EXHAUSTED) stream.retire();
        close(error.getStatus(), error.getTrailers());
    }

    private void sendSeparately() {
        context.removeListener(onCancelled);
        context.run(() -> separate = multiplexer.channel.newCall(method, options));
        separate.start(listener, headers);
        separate.request(requested);
        separate.sendMessage(request);
        separate.halfClose();
    }

    private synchronized void abort(Status status) {
        if (closed || separate != null) return;
        if (number != 0) stream.cancel(number);
        close(status, new Metadata());
    }

    private void close(Status status, Metadata trailers) {
        closed = true;
        context.removeListener(onCancelled);
        listener.onClose(status, trailers);
    }
}
