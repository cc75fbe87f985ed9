package annalsdb;

import java.util.AbstractList;
import java.util.List;
import java.util.RandomAccess;

/**
 * The datoms of a {@link Report} or a {@link Transaction}. They carry its basis, because another component would break
 * the record patterns of existing applications.
 */
final class AnnotatedDatoms extends AbstractList<Datom> implements RandomAccess {
    private final List<Datom> datoms;
    /** Null unless the transaction is committed. */
    private final Basis basis;

    AnnotatedDatoms(List<Datom> datoms, Basis basis) {
        this.datoms = datoms;
        this.basis = basis;
    }

    /** Returns the text of the basis that the datoms carry, or "". */
    static String token(List<Datom> datoms) {
        return datoms instanceof AnnotatedDatoms annotated && annotated.basis != null ? annotated.basis.token() : "";
    }

    @Override
    public Datom get(int index) {
        return datoms.get(index);
    }

    @Override
    public int size() {
        return datoms.size();
    }
}
