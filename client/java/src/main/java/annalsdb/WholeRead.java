package annalsdb;

import annalsdb.internal.ReadChunkRequest;
import annalsdb.internal.ReadChunkResponse;
import annalsdb.internal.ReadRequest;
import annalsdb.internal.ReadResponse;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.ForwardingClientCallListener.SimpleForwardingClientCallListener;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * A {@code Read} through a balancer of requests. An unread stream can block the balancer's connection to its server, so
 * deploy/haproxy.cfg opens a new one for each stream. Unary calls reuse theirs. A query is sent as one if all its
 * earlier results have had at most one chunk.
 */
final class WholeRead extends ClientCall<ReadRequest, ReadResponse> {
    static final MethodDescriptor<ReadRequest, ReadResponse> READ = MethodDescriptor
        .newBuilder(ProtoUtils.marshaller(ReadRequest.getDefaultInstance()),
            ProtoUtils.marshaller(ReadResponse.getDefaultInstance()))
        .setType(MethodDescriptor.MethodType.SERVER_STREAMING).setFullMethodName("annals.v1.QueryService/Read").build();
    private static final MethodDescriptor<ReadChunkRequest, ReadChunkResponse> READ_CHUNK = MethodDescriptor
        .newBuilder(ProtoUtils.marshaller(ReadChunkRequest.getDefaultInstance()),
            ProtoUtils.marshaller(ReadChunkResponse.getDefaultInstance()))
        .setType(MethodDescriptor.MethodType.UNARY).setFullMethodName("annals.v1.QueryService/ReadChunk").build();

    private final Channel channel;
    private final CallOptions options;
    private final Sizes sizes;
    private final Context context = Context.current();
    private Listener<ReadResponse> listener;
    private Metadata headers;
    private ReadRequest request;
    private int requested;
    /** Null until the request is sent. */
    private ClientCall<?, ?> current;
    /** Null unless the call has been cancelled. */
    private Status cancelled;

    /** By the hash of a query's text: whether all its results have been small. It is thread-safe. */
    static final class Sizes {
        private static final int MAX_QUERIES = 1024;

        private final Map<Integer, Boolean> small = new ConcurrentHashMap<>();

        boolean isSmall(String query) {
            return small.getOrDefault(query.hashCode(), false);
        }

        void record(String query, boolean isSmall) {
            if (small.size() >= MAX_QUERIES && !small.containsKey(query.hashCode())) small.clear();
            small.merge(query.hashCode(), isSmall, Boolean::logicalAnd);
        }
    }

    /** Records the size of a streamed result. */
    private final class Measurer extends SimpleForwardingClientCallListener<ReadResponse> {
        private int chunks;

        Measurer() {
            super(listener);
        }

        @Override
        public void onMessage(ReadResponse part) {
            if (part.hasTrailer() || part.hasChunk() && ++chunks == 2) sizes.record(query(), chunks < 2);
            super.onMessage(part);
        }
    }

    private final class UnaryListener extends Listener<ReadChunkResponse> {
        private ReadChunkResponse response = ReadChunkResponse.getDefaultInstance();

        @Override
        public void onMessage(ReadChunkResponse message) {
            response = message;
        }

        @Override
        public void onClose(Status status, Metadata trailers) {
            if (!status.isOk()) listener.onClose(status, trailers);
            else if (response.hasTrailer()) deliver(response, trailers);
            else restart();
        }
    }

    WholeRead(Channel channel, CallOptions options, Sizes sizes) {
        this.channel = channel;
        this.options = options;
        this.sizes = sizes;
    }

    @Override
    public synchronized void start(Listener<ReadResponse> listener, Metadata headers) {
        this.listener = listener;
        this.headers = headers;
    }

    @Override
    public synchronized void request(int count) {
        requested += count;
        if (current != null) current.request(count);
    }

    @Override
    public synchronized void sendMessage(ReadRequest message) {
        request = message;
    }

    @Override
    public synchronized void halfClose() {
        if (cancelled != null) return;
        if (!request.hasQuery() || !request.getQuery().getOptions().getResumeToken().isEmpty()) {
            send(READ, request, listener);
        } else if (sizes.isSmall(query())) {
            send(READ_CHUNK, ReadChunkRequest.newBuilder().setQuery(request.getQuery()).build(), new UnaryListener());
        } else {
            send(READ, request, new Measurer());
        }
    }

    @Override
    public synchronized void cancel(String message, Throwable cause) {
        if (cancelled != null) return;
        cancelled = Status.CANCELLED.withDescription(message).withCause(cause);
        if (current != null) current.cancel(message, cause);
        else listener.onClose(cancelled, new Metadata());
    }

    @Override
    public synchronized Attributes getAttributes() {
        return current == null ? Attributes.EMPTY : current.getAttributes();
    }

    private String query() {
        return request.getQuery().getQuery();
    }

    private <Q, R> void send(MethodDescriptor<Q, R> method, Q message, Listener<R> receiver) {
        var copy = new Metadata(); // a call owns its headers
        copy.merge(headers);
        context.run(() -> {
            var call = channel.newCall(method, options);
            current = call;
            call.start(receiver, copy);
            call.request(requested);
            call.sendMessage(message);
            call.halfClose();
        });
    }

    private void deliver(ReadChunkResponse whole, Metadata trailers) {
        listener.onMessage(ReadResponse.newBuilder().setHeader(whole.getHeader()).build());
        if (whole.hasChunk()) listener.onMessage(ReadResponse.newBuilder().setChunk(whole.getChunk()).build());
        listener.onMessage(ReadResponse.newBuilder().setTrailer(whole.getTrailer()).build());
        listener.onClose(Status.OK, trailers);
    }

    /** Not every result can be resumed, so it starts again. The server keeps an unused cursor for a while. */
    private synchronized void restart() {
        sizes.record(query(), false);
        if (cancelled != null) listener.onClose(cancelled, new Metadata());
        else send(READ, request, listener);
    }
}
