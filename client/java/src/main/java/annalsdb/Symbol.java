package annalsdb;

/** An EDN symbol. */
public record Symbol(String name) {}
