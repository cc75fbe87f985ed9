package annalsdb;

import java.util.List;

/**
 * A committed transaction.
 *
 * @param t its number
 * @param datoms what it changed, as far as the caller can read it
 */
public record Transaction(long t, List<Datom> datoms) {}
