package annalsdb;

import annalsdb.internal.Chunk;
import annalsdb.internal.LiveChange;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.pcollections.HashTreePSet;
import org.pcollections.PMap;
import org.pcollections.PSet;
import org.pcollections.TreePMap;

/** The result of a scope. */
final class LiveEntities implements LiveResult<ScopeSnapshot> {
    private PMap<Long, PSet<Fact>> entities = TreePMap.empty();
    private PMap<Long, PSet<Fact>> delivered = entities;
    private Delta<Fact> delta = new Delta<>();

    @Override
    public void apply(LiveChange change) {
        if (change.getReset() || !change.getError().isEmpty()) entities.keySet().forEach(this::leave);
        change.getLeftList().forEach(this::leave);
        for (var fact : facts(change.getRetracted())) {
            var rest = factsOf(fact.e()).minus(fact);
            entities = rest.isEmpty() ? entities.minus(fact.e()) : entities.plus(fact.e(), rest);
            delta.remove(fact);
        }
        for (var fact : facts(change.getAsserted())) {
            entities = entities.plus(fact.e(), factsOf(fact.e()).plus(fact));
            delta.add(fact);
        }
    }

    @Override
    public boolean hasChanged() {
        return !delta.isEmpty();
    }

    @Override
    public ScopeSnapshot deliver(long t, Optional<AnnalsException> error) {
        List<Fact> added = delta.added(), removed = delta.removed();
        var snapshot = new ScopeSnapshot(t, Collections.unmodifiableMap(entities), added, removed,
            absent(added, delivered), absent(removed, entities), error);
        delivered = entities;
        delta = new Delta<>();
        return snapshot;
    }

    @Override
    public ScopeSnapshot peek(long t, Optional<AnnalsException> error) {
        return new ScopeSnapshot(t, Collections.unmodifiableMap(entities), List.of(), List.of(), Set.of(), Set.of(),
            error);
    }

    private void leave(long entity) {
        factsOf(entity).forEach(delta::remove);
        entities = entities.minus(entity);
    }

    private PSet<Fact> factsOf(long entity) {
        return entities.getOrDefault(entity, HashTreePSet.empty());
    }

    /** Returns the entities of the facts that are not members. */
    private static Set<Long> absent(List<Fact> facts, Map<Long, ?> members) {
        return facts.stream().map(Fact::e).filter(e -> !members.containsKey(e)).collect(Collectors.toUnmodifiableSet());
    }

    private static List<Fact> facts(Chunk chunk) {
        var c = Decoder.chunk(chunk);
        return IntStream.range(0, chunk.getRowCount())
            .mapToObj(i -> new Fact((Long) c[0][i], (Keyword) c[1][i], c[2][i])).toList();
    }
}
