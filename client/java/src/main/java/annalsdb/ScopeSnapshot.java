package annalsdb;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/**
 * The entities of a scope at one basis. The differences refer to the previous snapshot of the subscription.
 *
 * @param t the basis
 * @param entities the facts of each member, in the order of the entity ids; empty if there is an error
 * @param added the new facts, including all facts of the entities that entered
 * @param removed the facts that are gone, including all facts of the entities that left
 * @param entered the ids of the new members
 * @param left the ids of the former members
 * @param error why the query fails at this basis; the subscription continues
 */
public record ScopeSnapshot(long t, Map<Long, Set<Fact>> entities, List<Fact> added, List<Fact> removed,
    Set<Long> entered, Set<Long> left, Optional<AnnalsException> error) {}
