package annalsdb;

/** Text that the server parses: rules, a pull pattern or a transaction. Never build it from user input. */
public record Edn(String text) {}
