package annalsdb;

/**
 * The body of {@link Database#runTransaction}. It may run several times.
 *
 * @param <T> its result
 * @param <E> its checked exception, if it has one
 */
@FunctionalInterface
public interface TxFunction<T, E extends Exception> {
    /** Reads and writes through the argument. */
    T apply(Tx tx) throws E;
}
