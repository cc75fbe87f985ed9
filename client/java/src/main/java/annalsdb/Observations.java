package annalsdb;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/** The bases that a client has seen of each database. Reads include the newest. It is thread-safe. */
final class Observations {
    /** In the order of arrival, and only those with a greater t than all later ones. */
    private final Map<String, List<Observation>> byName = new ConcurrentHashMap<>();
    private volatile long count;

    private record Observation(Basis basis, long number) {}

    /** Returns how many bases have been recorded. */
    long count() {
        return count;
    }

    /** Returns null if there is none. */
    Basis newest(String name) {
        var known = byName.get(name);
        return known == null ? null : known.getFirst().basis();
    }

    /** Records a basis that had to include the first {@code covered} ones. Those beyond it were lost in a rollback. */
    synchronized void record(String name, Basis basis, long covered) {
        if (basis.incarnation().isEmpty()) return;
        var kept = new ArrayList<Observation>(2);
        for (var known : byName.getOrDefault(name, List.of())) {
            if (!Basis.comparable(known.basis(), basis)) break;
            if (known.basis().t() > basis.t() && known.number() > covered) kept.add(known);
            else if (known.basis().t() == basis.t() && basis.mark() == 0) basis = known.basis();
        }
        kept.add(new Observation(basis, count + 1));
        byName.put(name, kept);
        count++; // last, because it is read without the lock
    }
}
