package annalsdb;

import annalsdb.internal.FollowRequest;
import annalsdb.internal.FollowResponse;
import com.google.protobuf.ByteString;
import io.grpc.MethodDescriptor;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * The endless sequence of the transactions of a database, in order. It is read on the caller's thread, a few messages
 * ahead. After a retryable error, it continues on any peer server without a gap or a repeat, for as long as that takes.
 * A transaction without a datom that the caller can read is left out. If a restore or a rollback loses a transaction
 * that it has covered, it fails with {@code DIVERGED}.
 */
public final class Transactions implements Iterable<Transaction>, AutoCloseable {
    private final Database database;
    private final Call<FollowResponse> call;
    private final FollowRequest.Builder request;
    /** Those with a t up to {@code request.afterT} are complete. */
    private final ArrayDeque<Received> received = new ArrayDeque<>();
    private AnnalsException failure;
    private volatile boolean closed;
    /** That of the responses, once there is one. */
    private ByteString incarnation = ByteString.EMPTY;

    private record Received(Basis basis, List<Datom> datoms) {
        long t() {
            return basis.t();
        }
    }

    /** Waits for the first response, so that the start is fixed and errors are thrown by the call that follows. */
    Transactions(Database database, Call<FollowResponse> call, FollowRequest.Builder request) {
        this.database = database;
        this.call = call;
        this.request = request;
        fetch();
        call.retryEndlessly(Call.MAX_SILENCE);
    }

    /** Waits for the next transaction. Throws {@code CANCELLED} if the sequence is closed. */
    public synchronized Transaction next() {
        if (closed) throw Failure.cancelled("the sequence of transactions is closed").exception();
        if (failure != null) throw failure;
        while (received.isEmpty() || received.getFirst().t() > request.getAfterT()) fetch();
        var next = received.removeFirst();
        return new Transaction(next.t(), new AnnotatedDatoms(next.datoms(), next.basis()));
    }

    /** Returns an iterator that waits as {@link #next} does, and ends when the sequence is closed. */
    @Override
    public Iterator<Transaction> iterator() {
        return Stream.generate(this::nextUnlessClosed).takeWhile(Objects::nonNull).iterator();
    }

    /** Ends the stream. Any thread may call this. */
    @Override
    public void close() {
        closed = true;
        call.cancel();
        synchronized (this) {
            call.close();
        }
    }

    private Transaction nextUnlessClosed() {
        try {
            return next();
        } catch (CallInterruptedException e) {
            if (closed) return null;
            throw e;
        }
    }

    private void fetch() {
        try {
            var response = call.receive(MethodDescriptor.MethodType.SERVER_STREAMING, this::start, any -> true);
            incarnation = response.getIncarnation();
            append(response);
            var seen = new Basis(incarnation, response.getThroughT(), response.getMark());
            request.setAfterT(Math.max(request.getAfterT(), seen.t())).setSeen(seen.position());
            database.observe(seen, 0);
        } catch (RuntimeException e) {
            call.close();
            failure = AnnalsException.of(e);
            throw failure;
        }
    }

    /** Adds the datoms of a response, whose first may continue the last transaction. */
    private void append(FollowResponse response) {
        var c = Decoder.chunk(response.getDatoms());
        var marks = response.getMarksList().iterator(); // a server of 0.3.0 sends none
        for (int i = 0; i < response.getDatoms().getRowCount(); i++) {
            long t = (Long) c[0][i];
            boolean isNew = received.isEmpty() || received.getLast().t() != t;
            long mark = (isNew || i == 0) && marks.hasNext() ? marks.next() : 0;
            if (isNew) received.add(new Received(new Basis(incarnation, t, mark), new ArrayList<>()));
            received.getLast().datoms()
                .add(new Datom((Long) c[1][i], (Keyword) c[2][i], c[3][i], (Long) c[4][i], (Boolean) c[5][i]));
        }
    }

    private void start() {
        received.removeIf(transaction -> transaction.t() > request.getAfterT());
        call.send(request.setDatabase(database.liveValue().toBuilder().setIncarnation(incarnation)).build(), true);
    }
}
