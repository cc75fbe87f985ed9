package annalsdb;

import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.UUID;

/**
 * Decides whether the error of a write is a rejection, by the rule in docs/contract.md, under "Unknown outcomes". An
 * instance remembers the latest transactions that one client has reported as unknown. It is thread-safe.
 */
final class Outcomes {
    private static final int MAX_UNKNOWN_IDS = 1024;

    /** Oldest first. */
    private final Set<UUID> unknownIds = new LinkedHashSet<>();

    /** Returns whether an attempt that was sent can take effect although it has ended with this failure. */
    static boolean isUnanswered(Failure failure, boolean isFromAnnals, boolean isStream, boolean responded) {
        return !isFromAnnals || switch (failure.code()) {
            case "UNKNOWN_OUTCOME", "DEADLINE_EXCEEDED" -> true;
            case "CANCELLED" -> !failure.details().containsKey("cancelled-by");
            // A server can end a stream regardless of its transactions: when the credential expires, or at shutdown.
            case "UNAUTHENTICATED" -> responded;
            default -> isStream && failure.kind().equals("unavailable");
        };
    }

    /** Returns whether an Annals error before the first response shows that a live stream has applied nothing. */
    static boolean rejectsStream(Failure failure) {
        return switch (failure.kind()) {
            case "incorrect", "forbidden", "not-found", "unsupported" -> true;
            // The server may have started on the transactions, and then failed for a reason of its own.
            default -> false;
        };
    }

    /** Returns whether the details of an error show that no attempt of the transaction can commit. */
    static boolean isFinal(Map<String, String> details) {
        return "true".equals(details.get("final"));
    }

    /** Returns the error that the caller sees if creating or deleting a database has failed. */
    static AnnalsException ofCatalogChange(AnnalsException error, boolean inDoubt) {
        return inDoubt ? unknown("the change", error, "list the databases to learn the outcome", Map.of()) : error;
    }

    /** Returns the error that the caller of a failed transaction sees. */
    AnnalsException decide(AnnalsException error, UUID id, boolean inDoubt) {
        if (!inDoubt || isFinal(error.details())) return error;
        remember(id);
        return unknown("transaction " + id, error, "send it again under the same id", Map.of("tx-id", id.toString()));
    }

    /** Returns whether a call with this id counts as resent. */
    synchronized boolean isUnknown(UUID id) {
        return unknownIds.contains(id);
    }

    private synchronized void remember(UUID id) {
        unknownIds.remove(id);
        unknownIds.add(id);
        if (unknownIds.size() > MAX_UNKNOWN_IDS) unknownIds.remove(unknownIds.iterator().next());
    }

    private static AnnalsException unknown(String write, AnnalsException cause, String hint, Map<String, String> facts) {
        var details = new HashMap<>(facts);
        cause.requestId().ifPresent(request -> details.put("request_id", request));
        return new Failure("unavailable", "UNKNOWN_OUTCOME", write + " may have been committed: " + cause.summary(),
            hint, Map.copyOf(details), "", "").exception();
    }
}
