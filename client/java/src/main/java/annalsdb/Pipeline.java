package annalsdb;

import annalsdb.internal.TransactStreamRequest;
import annalsdb.internal.TransactStreamResponse;
import annalsdb.internal.TransactStreamStart;
import io.grpc.MethodDescriptor;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Consumer;

/** Transactions on one stream. When the stream breaks, those without a report are sent again under their ids. */
final class Pipeline {
    private static final int MAX_IN_FLIGHT = 1024;
    private static final int MAX_BYTES_IN_FLIGHT = 8 << 20;

    private final Database database;
    private final Call<TransactStreamResponse> call;
    private final Consumer<? super Report> reports;
    private final ArrayDeque<TransactStreamRequest> pending = new ArrayDeque<>();
    private long bytes;

    Pipeline(Database database, Call<TransactStreamResponse> call, Consumer<? super Report> reports) {
        this.database = database;
        this.call = call;
        this.reports = reports;
    }

    /** Returns a UUID of version 7. */
    static UUID newId() {
        var random = UUID.randomUUID();
        long high = System.currentTimeMillis() << 16 | 0x7000 | random.getMostSignificantBits() & 0xfff;
        return new UUID(high, random.getLeastSignificantBits());
    }

    /** Turns the error of a transaction that may have been committed into UNKNOWN_OUTCOME. */
    static AnnalsException outcome(AnnalsException e, Call<?> call, UUID id) {
        if (!call.maybeApplied || e instanceof IncorrectException || e instanceof ConflictException) return e;
        return new Failure("unavailable", "UNKNOWN_OUTCOME",
            "transaction " + id + " may have been committed: " + e.code(),
            "send it again under the same id", Map.of("tx-id", id.toString()), "").exception();
    }

    void run(Iterable<? extends List<?>> transactions) {
        try {
            for (var forms : transactions) {
                send(forms);
                while (pending.size() >= MAX_IN_FLIGHT || bytes >= MAX_BYTES_IN_FLIGHT) receive();
            }
            drain();
        } finally {
            call.close();
        }
    }

    private void send(List<?> forms) {
        var request = TransactStreamRequest.newBuilder();
        try {
            request.getTransactionBuilder().setTxId(Encoder.bytes(newId())).setData(Encoder.transaction(forms));
        } catch (AnnalsException e) {
            drain();
            throw e;
        }
        pending.add(request.build());
        bytes += pending.getLast().getSerializedSize();
        call.send(pending.getLast(), false);
    }

    private void drain() {
        while (!pending.isEmpty()) receive();
    }

    private void receive() {
        var oldest = pending.getFirst().getTransaction();
        call.sources = Map.of("tx_data", oldest.getData().getEdn());
        TransactStreamResponse response;
        try {
            response = call.receive(MethodDescriptor.MethodType.BIDI_STREAMING, this::start, any -> true);
        } catch (AnnalsException e) {
            throw outcome(e, call, Decoder.uuid(oldest.getTxId()));
        }
        bytes -= pending.removeFirst().getSerializedSize();
        reports.accept(database.committed(response.getCommitted()));
    }

    private void start() {
        var start =
            TransactStreamStart.newBuilder().setDatabase(database.name()).setAnswerBytes(Pool.MAX_MESSAGE_BYTES);
        call.send(TransactStreamRequest.newBuilder().setStart(start).build(), false);
        pending.forEach(request -> call.send(request, false));
    }
}
