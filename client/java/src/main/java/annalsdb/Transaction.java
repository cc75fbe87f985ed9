package annalsdb;

import java.util.List;

/**
 * A committed transaction.
 *
 * @param t its number
 * @param datoms what it changed, as far as the caller can read it
 */
public record Transaction(long t, List<Datom> datoms) {
    /** Returns what a consumer stores, and passes to {@link Database#follow(String)}. It is also a read token. */
    public String position() {
        return AnnotatedDatoms.token(datoms);
    }

    /** Whether a row-level policy hides some of what changed for the caller, so a copy of the data must be read again. */
    public boolean needsResync() {
        return !datoms.isEmpty() && datoms.getLast().a().name().equals("annals/resync");
    }
}
