package annalsdb;

import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * The commits that the function of one attempt has made outside its transaction, which a retry would repeat. They are
 * recognized by their thread, and only that thread uses a scope.
 */
final class CommitScope {
    private static final String HINT =
        "write through the Tx and pass it to helpers, or commit after runTransaction has returned";
    private static final ThreadLocal<CommitScope> CURRENT = new ThreadLocal<>();

    private final CommitScope parent = CURRENT.get();
    private final List<Future<Report>> commits = new ArrayList<>();

    /** Records a commit in the attempts whose functions the current thread is running. */
    static Report record(Report report) {
        if (CURRENT.get() != null) record(CompletableFuture.completedFuture(report));
        return report;
    }

    /** Records a commit that is in flight. */
    static void record(Future<Report> commit) {
        for (var scope = CURRENT.get(); scope != null; scope = scope.parent) scope.commits.add(commit);
    }

    /** Logs that a function has committed, unless an enclosing transaction will. */
    static void warn() {
        if (CURRENT.get() != null) return;
        System.getLogger("annalsdb").log(Level.WARNING, "a commit inside the function of runTransaction is not part of "
            + "its transaction, and each retry repeats it; " + HINT);
    }

    boolean hasCommits() {
        return !commits.isEmpty();
    }

    void enter() {
        CURRENT.set(this);
    }

    void leave() {
        if (parent == null) CURRENT.remove();
        else CURRENT.set(parent);
    }

    /**
     * Throws NESTED_COMMIT if one of these commits has caused a conflict in the incarnation of {@code seen}, which may
     * be null. It waits for those in flight until a {@code nanoTime}.
     */
    void check(AnnalsException conflict, Basis seen, long deadline) throws InterruptedException {
        if (seen == null) return;
        var committed = committedTs(seen, deadline);
        var details = conflict.details();
        for (String t : (details.getOrDefault("conflicts", "") + " " + details.getOrDefault("t", "")).split(" ")) {
            if (!committed.contains(t)) continue;
            var failure = new Failure("incorrect", "NESTED_COMMIT",
                "the transaction conflicts with a commit that its own function has made, at t " + t,
                "that commit stands, and a retry would repeat it; " + HINT, Map.of("t", t), "", "");
            throw (AnnalsException) failure.exception().initCause(conflict);
        }
    }

    private Set<String> committedTs(Basis seen, long deadline) throws InterruptedException {
        var ts = new HashSet<String>();
        for (var commit : commits) {
            try {
                Basis.tryParse(commit.get(deadline - System.nanoTime(), TimeUnit.NANOSECONDS).readToken())
                    .filter(basis -> Basis.comparable(basis, seen))
                    .ifPresent(basis -> ts.add(Long.toString(basis.t())));
            } catch (ExecutionException | CancellationException | TimeoutException noReport) {
                // It has no t to compare.
            }
        }
        return ts;
    }
}
