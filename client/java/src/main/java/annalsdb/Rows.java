package annalsdb;

import annalsdb.internal.Chunk;
import annalsdb.internal.ReadRequest;
import annalsdb.internal.ReadResponse;
import annalsdb.internal.ResultHeader;
import annalsdb.internal.StreamOptions;
import com.google.protobuf.ByteString;
import io.grpc.MethodDescriptor;
import java.util.ArrayDeque;
import java.util.Iterator;
import java.util.List;
import java.util.NoSuchElementException;
import java.util.Queue;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/** A result that is read once, a few chunks in memory at a time. Close it unless it is read to its end. */
public final class Rows implements Iterable<Row>, AutoCloseable {
    ResultHeader header = ResultHeader.getDefaultInstance();
    ByteString transactionToken = ByteString.EMPTY;

    private final Call<ReadResponse> call;
    private final ReadRequest.Builder request;
    private final List<String> names;
    /** The unread chunks of a result that was received as a whole. */
    private final Queue<Chunk> buffered = new ArrayDeque<>();
    private Object[][] columns;
    private int next;
    private int size;
    private boolean complete;
    private boolean iterated;

    /** Waits for the first rows, so that the basis is fixed and errors are thrown by the call that made the query. */
    Rows(Call<ReadResponse> call, ReadRequest.Builder request, boolean inTransaction) {
        this.call = call;
        this.request = request;
        if (inTransaction) fetchAll();
        else fetch();
        names = Decoder.names(header);
    }

    /**
     * Returns the {@code :keys} of the query, or else the elements of {@code :find} without a leading question mark.
     */
    public List<String> columns() {
        return names;
    }

    /** Returns the t at which the result is read. */
    public long t() {
        return header.getBasisT();
    }

    @Override
    public Iterator<Row> iterator() {
        if (iterated) throw new IllegalStateException("the rows can be read only once");
        iterated = true;
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                if (next == size && !buffered.isEmpty()) load(buffered.remove());
                if (next == size && !complete) fetch();
                return next < size;
            }

            @Override
            public Row next() {
                if (!hasNext()) throw new NoSuchElementException();
                return new Row(names, columns, next++);
            }
        };
    }

    /** Returns the rows as a stream. Closing it closes the result. */
    public Stream<Row> stream() {
        return StreamSupport.stream(Spliterators.spliteratorUnknownSize(iterator(), Spliterator.ORDERED), false)
            .onClose(this::close);
    }

    /**
     * Returns each row as a record with a component for each of the {@link #columns}, or, if there is one column, as
     * its value. A single pull expression fills a record directly.
     */
    public <T> Stream<T> as(Class<T> type) {
        return stream().map(Mapper.rows(names, type));
    }

    /** Cancels the query on the server if it is still running. Any thread may call this. */
    @Override
    public void close() {
        call.cancel();
        synchronized (this) {
            if (!complete) call.close();
        }
    }

    private synchronized void fetch() {
        try {
            var response = call.receive(MethodDescriptor.MethodType.SERVER_STREAMING,
                () -> call.send(request.build(), true), part -> {
                accept(part);
                return part.hasTrailer() || part.getChunk().getRowCount() > 0;
            });
            complete = response.hasTrailer();
            if (complete) return;
            load(response.getChunk());
            options().setResumeToken(response.getChunk().getResumeToken());
            call.markIdle();
        } catch (RuntimeException e) {
            call.close();
            throw e;
        }
    }

    /** Receives the whole result. A broken stream starts over, because the server's record of its reads is lost. */
    private void fetchAll() {
        Runnable start = () -> {
            buffered.clear();
            call.send(request.build(), true);
        };
        try {
            transactionToken = call.receive(MethodDescriptor.MethodType.SERVER_STREAMING, start, part -> {
                accept(part);
                if (part.getChunk().getRowCount() > 0) buffered.add(part.getChunk());
                return part.hasTrailer();
            }).getTrailer().getTransactionToken();
            complete = true;
        } finally {
            if (!complete) call.close();
        }
    }

    private void accept(ReadResponse part) {
        if (part.hasHeader()) header = part.getHeader();
    }

    private void load(Chunk chunk) {
        columns = Decoder.chunk(chunk);
        next = 0;
        size = chunk.getRowCount();
    }

    private StreamOptions.Builder options() {
        return request.hasQuery() ? request.getQueryBuilder().getOptionsBuilder()
            : request.hasLog() ? request.getLogBuilder().getOptionsBuilder()
                : request.getDatomsBuilder().getOptionsBuilder();
    }
}
