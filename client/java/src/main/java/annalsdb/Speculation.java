package annalsdb;

/** The report of an uncommitted transaction, and the database as it would be afterwards. */
public record Speculation(Database database, Report report) {}
