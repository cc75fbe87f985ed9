package annalsdb;

import annalsdb.internal.WarningDetail;
import java.lang.System.Logger.Level;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/** The warnings of one read, subscription or transaction. One thread at a time adds them, and any can read them. */
final class WarningCollector {
    private final WarningPolicy policy;
    private final Map<String, String> sources;
    private volatile List<Warning> found = List.of();

    WarningCollector(WarningPolicy policy, Map<String, String> sources) {
        this.policy = policy;
        this.sources = sources;
    }

    List<Warning> found() {
        return found;
    }

    /** Reports the warnings that are new, and returns all. In strict mode, it throws the first new one. */
    List<Warning> add(List<WarningDetail> details) {
        var added = record(details);
        if (added.isEmpty()) return found;
        if (policy.handler() != null || !policy.isStrict()) added.forEach(this::report);
        if (!policy.isStrict()) return found;
        var first = added.get(0);
        throw new Failure("incorrect", "STRICT_WARNING", first.message(), first.hint().orElse(null),
            Map.of("warning", first.code()), first.where(), first.field()).exception();
    }

    /** Reports what was recorded. It never throws, because a committed transaction must not look rejected. */
    void reportCommitted() {
        for (var warning : found) {
            try {
                report(warning);
            } catch (RuntimeException | AssertionError e) {
                System.getLogger("annalsdb")
                    .log(Level.ERROR, "the warning handler failed for a committed transaction, with " + warning, e);
            }
        }
    }

    /** Keeps and returns the warnings that are new, without reporting them. */
    List<Warning> record(List<WarningDetail> details) {
        if (details.isEmpty()) return List.of();
        var added = details.stream().filter(detail -> !policy.ignored().contains(detail.getCode()))
            .map(detail -> new Warning(detail, Failure.mark(detail.getPlace(), sources)))
            .distinct().filter(warning -> !found.contains(warning)).toList();
        found = Stream.concat(found.stream(), added.stream()).toList();
        return added;
    }

    private void report(Warning warning) {
        String pattern = sources.getOrDefault("pattern", "");
        String text = warning.field().equals("pattern") ? pattern : sources.getOrDefault("query", pattern);
        policy.report(warning, text);
    }
}
