package annalsdb;

import annalsdb.internal.MultiplexRequest;
import annalsdb.internal.MultiplexResponse;
import annalsdb.internal.MultiplexedCall;
import annalsdb.internal.MultiplexedOutcome;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;

/**
 * One {@code Multiplex} call. It takes reads from the server's first response until it is retired. Their outcomes are
 * delivered without its lock.
 */
final class SharedStream extends ClientCall.Listener<MultiplexResponse> {
    private static final MethodDescriptor<MultiplexRequest, MultiplexResponse> MULTIPLEX = MethodDescriptor
        .newBuilder(ProtoUtils.marshaller(MultiplexRequest.getDefaultInstance()),
            ProtoUtils.marshaller(MultiplexResponse.getDefaultInstance()))
        .setType(MethodDescriptor.MethodType.BIDI_STREAMING).setFullMethodName("annals.v1.MultiplexService/Multiplex")
        .build();
    /** The outcome of the reads that are left when the stream ends. */
    private static final MultiplexedOutcome DECLINED = MultiplexedOutcome.newBuilder().setDeclined(true).build();

    /** Null for a certificate or no credential. */
    final String authorization;

    private final ClientCall<MultiplexRequest, MultiplexResponse> call;
    private final Map<Long, Consumer<MultiplexedOutcome>> waiting = new HashMap<>();
    private long lastNumber;
    private volatile boolean confirmed;
    private volatile boolean retired;
    /** Nothing more can be sent. */
    private boolean finished;

    private SharedStream(Channel channel, String authorization) {
        this.authorization = authorization;
        var previous = Context.ROOT.attach(); // the stream outlives the read that opens it
        try {
            call = channel.newCall(MULTIPLEX, CallOptions.DEFAULT);
        } finally {
            Context.ROOT.detach(previous);
        }
    }

    static SharedStream open(Channel channel, String authorization) {
        var stream = new SharedStream(channel, authorization);
        var headers = new Metadata();
        if (authorization != null) headers.put(Call.AUTHORIZATION, authorization);
        stream.call.start(stream, headers);
        stream.call.request(Integer.MAX_VALUE); // the reads in flight bound the responses
        return stream;
    }

    boolean isConfirmed() {
        return confirmed;
    }

    boolean isRetired() {
        return retired;
    }

    Attributes attributes() {
        return call.getAttributes();
    }

    /** Sends a read, and returns its number, or 0 if the stream does not take it. */
    synchronized long send(MultiplexedCall.Builder read, Consumer<MultiplexedOutcome> receiver) {
        if (!confirmed || retired) return 0;
        waiting.put(++lastNumber, receiver);
        call.sendMessage(MultiplexRequest.newBuilder().addCalls(read.setNumber(lastNumber)).build());
        return lastNumber;
    }

    synchronized void cancel(long number) {
        if (!waiting.containsKey(number)) return;
        call.sendMessage(MultiplexRequest.newBuilder().addCancelled(number).build());
        remove(number);
    }

    /** Ends the stream after its last outcome. */
    synchronized void retire() {
        retired = true;
        if (finished || !waiting.isEmpty()) return;
        finished = true;
        call.halfClose();
    }

    @Override
    public void onMessage(MultiplexResponse response) {
        confirmed = true;
        for (var outcome : response.getOutcomesList()) {
            var receiver = remove(outcome.getNumber());
            if (receiver != null) receiver.accept(outcome);
        }
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
        List<Consumer<MultiplexedOutcome>> receivers;
        synchronized (this) {
            retired = finished = true;
            receivers = List.copyOf(waiting.values());
            waiting.clear();
        }
        receivers.forEach(receiver -> receiver.accept(DECLINED)); // the separate calls report the cause
    }

    private synchronized Consumer<MultiplexedOutcome> remove(long number) {
        var receiver = waiting.remove(number);
        if (retired) retire();
        return receiver;
    }
}
