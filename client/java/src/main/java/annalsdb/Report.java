package annalsdb;

import java.time.Instant;
import java.util.AbstractList;
import java.util.List;
import java.util.Map;
import java.util.RandomAccess;

/**
 * Describes a transaction.
 *
 * @param t its number
 * @param tx its entity id
 * @param instant its {@code :db/txInstant}
 * @param tempIds the entity id of each tempid
 * @param datoms what it changed; empty if the response would exceed 64 MiB
 */
public record Report(long t, long tx, Instant instant, Map<String, Long> tempIds, List<Datom> datoms) {
    /** Returns a token for {@link Database#atLeast}, or "" if this report does not come from a commit. */
    public String readToken() {
        return datoms instanceof AnnotatedDatoms annotated && annotated.basis != null ? annotated.basis.token() : "";
    }

    /** Carries the basis, because another component would break the record patterns of existing applications. */
    static final class AnnotatedDatoms extends AbstractList<Datom> implements RandomAccess {
        private final List<Datom> datoms;
        /** Null unless the transaction is committed. */
        private final Basis basis;

        AnnotatedDatoms(List<Datom> datoms, Basis basis) {
            this.datoms = datoms;
            this.basis = basis;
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
}
