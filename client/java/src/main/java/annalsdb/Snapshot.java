package annalsdb;

import java.util.List;
import java.util.Optional;

/**
 * The result of a live query or pull at one basis. Snapshots share their values, so do not modify the maps, sets and
 * arrays in them.
 *
 * @param <T> a {@link Row} of a query, or the map of a pulled entity, which is null if the pull finds nothing
 * @param t the basis
 * @param rows the complete result in order; empty if there is an error
 * @param added the rows that the previous snapshot of the subscription did not have
 * @param removed the rows of the previous snapshot that this one does not have
 * @param error why the query fails at this basis; the subscription continues
 */
public record Snapshot<T>(long t, List<T> rows, List<T> added, List<T> removed, Optional<AnnalsException> error) {}
