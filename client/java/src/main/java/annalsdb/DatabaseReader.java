package annalsdb;

import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/** The reads and views that work both inside and outside a transaction. {@link Database} describes them in full. */
public sealed interface DatabaseReader permits Database, Tx {
    /** Returns the database as it was at a t or transaction id. */
    DatabaseReader asOf(long t);

    /** Returns the database as it was at an instant. */
    DatabaseReader asOf(Instant instant);

    /** Returns a view of the facts added after a t or transaction id. */
    DatabaseReader since(long t);

    /** Returns a view of the facts added after an instant. */
    DatabaseReader since(Instant instant);

    /** Returns a view of all assertions and retractions. */
    DatabaseReader history();

    /** Runs a query. */
    Rows query(String query, Object... args);

    /** Returns the attributes of an entity that a pattern selects, or null if it has none of them. */
    Map<Object, Object> pull(String pattern, Object entity);

    /** Pulls into a record. */
    <T extends Record> Optional<T> pull(String pattern, Object entity, Class<T> type);

    /** Returns all attributes of an entity, or null if there is no such entity. */
    Map<Object, Object> entity(Object entity);

    /** Returns the datoms of an index that start with the components. */
    Rows datoms(Index index, Object... components);

    /** Returns the datoms of an indexed attribute from start up to but excluding end. */
    Rows indexRange(String attribute, Object start, Object end);

    /** Returns the datoms of the transactions from a t on. */
    Rows log(long start);

    /** Returns the datoms of the transactions from start up to but excluding end. */
    Rows log(long start, long end);

    /** Returns the datoms of the transactions from start up to but excluding end. */
    Rows log(Instant start, Instant end);
}
