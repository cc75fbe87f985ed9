package annalsdb;

/** A datom with the t of its transaction. */
public record LogEntry(long t, long e, Keyword a, Object v, long tx, boolean added) {}
