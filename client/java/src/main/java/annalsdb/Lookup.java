package annalsdb;

/** Identifies the entity that has a value of a unique attribute. */
public record Lookup(String attribute, Object value) {}
