package annalsdb;

/** An EDN tagged value. */
public record Tagged(String tag, Object value) {}
