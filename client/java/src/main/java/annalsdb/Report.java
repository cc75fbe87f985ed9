package annalsdb;

import java.time.Instant;
import java.util.List;
import java.util.Map;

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
        return AnnotatedDatoms.token(datoms);
    }
}
