package annalsdb;

import annalsdb.internal.LiveChange;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import org.pcollections.PVector;
import org.pcollections.TreePVector;

/** The result of a live query or pull. */
final class LiveRows<T> implements LiveResult<Snapshot<T>> {
    private final Function<Row, T> convert;
    private List<String> names = List.of();
    private PVector<T> rows = TreePVector.empty();
    private PVector<T> delivered = rows;
    private Delta<T> delta = new Delta<>();

    LiveRows(Function<Row, T> convert) {
        this.convert = convert;
    }

    @Override
    public void apply(LiveChange change) {
        if (change.getReset() || !change.getError().isEmpty()) {
            rows.forEach(delta::remove);
            rows = TreePVector.empty();
        }
        if (change.hasHeader()) names = Decoder.names(change.getHeader());
        var columns = Decoder.chunk(change.getRows());
        int next = 0;
        for (var splice : change.getSplicesList()) {
            for (int i = 0; i < splice.getRemoved(); i++) {
                delta.remove(rows.get(splice.getAt()));
                rows = rows.minus(splice.getAt());
            }
            for (int i = 0; i < splice.getInserted(); i++) {
                T row = convert.apply(new Row(names, columns, next++));
                delta.add(row);
                rows = rows.plus(splice.getAt() + i, row);
            }
        }
    }

    @Override
    public boolean hasChanged() {
        if (!delta.isEmpty()) return true;
        if (rows == delivered) return false;
        // The same rows may be in another order.
        var before = delivered.iterator();
        for (T row : rows) {
            T old = before.next();
            if (row != old && !Delta.key(row).equals(Delta.key(old))) return true;
        }
        delivered = rows;
        return false;
    }

    @Override
    public Snapshot<T> deliver(long t, Optional<AnnalsException> error) {
        var snapshot = new Snapshot<>(t, Collections.unmodifiableList(rows), delta.added(), delta.removed(), error);
        delivered = rows;
        delta = new Delta<>();
        return snapshot;
    }

    @Override
    public Snapshot<T> peek(long t, Optional<AnnalsException> error) {
        return new Snapshot<>(t, Collections.unmodifiableList(rows), List.of(), List.of(), error);
    }
}
