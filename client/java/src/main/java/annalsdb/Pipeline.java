package annalsdb;

import annalsdb.internal.StreamedTransaction;
import annalsdb.internal.TransactStreamRequest;
import annalsdb.internal.TransactStreamResponse;
import annalsdb.internal.TransactStreamStart;
import io.grpc.MethodDescriptor;
import io.opentelemetry.context.Context;
import java.lang.reflect.UndeclaredThrowableException;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * Transactions on one stream. When the stream breaks, those without a report are sent again under their ids. A thread
 * reads the source, so that a source that blocks delays neither what it has produced nor the reports.
 */
final class Pipeline {
    private static final int MAX_IN_FLIGHT = 1024;
    private static final int SLOT_BYTES = 8 << 10;
    private static final long CANCELLATION_CHECK_MILLIS = 200;

    private final Database database;
    private final Call<TransactStreamResponse> call;
    private final Consumer<? super Report> reports;
    /** A transaction takes a slot for each {@code SLOT_BYTES}, from the time it is read until its report. */
    private final Semaphore slots = new Semaphore(MAX_IN_FLIGHT);
    private final BlockingQueue<Element> queue = new LinkedBlockingQueue<>();
    private final ArrayDeque<TransactStreamRequest> pending = new ArrayDeque<>();
    /** So many of the oldest pending transactions have had an unanswered attempt. */
    private int resent;
    /** Set once the source has ended. */
    private Element last;
    private volatile boolean stopped;

    /** A transaction from the source or, without one, the end of the source and what it threw. */
    private record Element(TransactStreamRequest request, Throwable thrown) {}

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

    void run(Iterable<? extends List<?>> transactions) {
        var reader = new Thread(Context.current().wrap(() -> read(transactions)), "annals-pipeline");
        reader.setDaemon(true);
        reader.start();
        try {
            for (send(); !pending.isEmpty(); send()) receive();
        } finally {
            stopped = true;
            reader.interrupt();
            call.close();
        }
        if (last.thrown() instanceof Error error) throw error;
        if (last.thrown() instanceof RuntimeException exception) throw exception;
        if (last.thrown() != null) throw new UndeclaredThrowableException(last.thrown());
    }

    private void read(Iterable<? extends List<?>> transactions) {
        try {
            for (var source = transactions.iterator(); !stopped && source.hasNext(); ) {
                var transaction = StreamedTransaction.newBuilder()
                    .setData(Encoder.transaction(source.next())).setTxId(Encoder.bytes(newId()));
                var request = TransactStreamRequest.newBuilder().setTransaction(transaction).build();
                slots.acquire(slotsOf(request));
                queue.add(new Element(request, null));
            }
            queue.add(new Element(null, null));
        } catch (Throwable thrown) {
            queue.add(new Element(null, thrown));
        }
    }

    private static int slotsOf(TransactStreamRequest request) {
        return Math.min(1 + request.getSerializedSize() / SLOT_BYTES, MAX_IN_FLIGHT);
    }

    /** Sends what is queued. If no report is outstanding, it first waits for the source. */
    private void send() {
        while (last == null && (pending.isEmpty() || !queue.isEmpty())) {
            var next = pending.isEmpty() ? await() : queue.remove();
            if (next.request() == null) {
                last = next;
            } else {
                pending.add(next.request());
                call.send(next.request(), false);
            }
        }
    }

    private Element await() {
        try {
            Element next;
            while ((next = queue.poll(CANCELLATION_CHECK_MILLIS, TimeUnit.MILLISECONDS)) == null) call.checkCancelled();
            return next;
        } catch (InterruptedException e) {
            throw Call.interrupted();
        }
    }

    private void receive() {
        var oldest = pending.getFirst().getTransaction();
        call.sources = Map.of("tx_data", oldest.getData().getEdn());
        TransactStreamResponse response;
        try {
            response = call.receive(MethodDescriptor.MethodType.BIDI_STREAMING, this::start, any -> true);
        } catch (AnnalsException e) {
            throw database.outcomes().decide(e, Decoder.uuid(oldest.getTxId()), call.inDoubt || resent > 0);
        }
        slots.release(slotsOf(pending.removeFirst()));
        resent = Math.max(resent - 1, 0);
        reports.accept(database.committed(response.getCommitted(), 0));
    }

    private void start() {
        var start =
            TransactStreamStart.newBuilder().setDatabase(database.name()).setAnswerBytes(Pool.MAX_MESSAGE_BYTES);
        call.send(TransactStreamRequest.newBuilder().setStart(start).build(), false);
        if (call.inDoubt) resent = pending.size();
        call.inDoubt = false;
        int position = 0;
        for (var request : pending) call.send(position++ < resent ? markResent(request) : request, false);
    }

    private static TransactStreamRequest markResent(TransactStreamRequest request) {
        return request.toBuilder().setTransaction(request.getTransaction().toBuilder().setResent(true)).build();
    }
}
