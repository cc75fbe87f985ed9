package annalsdb;

/** An option of {@link Client#createDatabase}. */
public enum CreateOption {
    /** Succeed if the database exists with the same options. */
    IF_NOT_EXISTS,
    /** Declare attributes on first use. */
    SCHEMA_ON_READ,
    /** Discard superseded values. */
    NO_HISTORY
}
