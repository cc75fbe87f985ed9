package annalsdb;

/** One fact: entity, attribute, value, transaction, and whether it was asserted or retracted. */
public record Datom(long e, Keyword a, Object v, long tx, boolean added) {}
