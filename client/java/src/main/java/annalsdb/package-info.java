/**
 * The Java client of Annals. Start with {@link annalsdb.Annals#connect()}.
 *
 * <p>Values are passed as arguments and are never formatted into query text. The types are {@code String},
 * {@code Boolean}, {@code Long} (also entity ids), {@code BigInteger}, {@code Double}, {@code Float},
 * {@code BigDecimal}, {@code Instant} (truncated to milliseconds), {@code UUID}, {@code URI}, {@code byte[]},
 * {@link annalsdb.Keyword}, {@link annalsdb.Symbol}, {@code List} (also tuples), {@code Set} and {@code Map}. The
 * string keys of a map stand for keywords. A record is a map of its {@link annalsdb.Attribute} components. A stored URI
 * that {@code java.net.URI} rejects is returned as a string.
 */
package annalsdb;
