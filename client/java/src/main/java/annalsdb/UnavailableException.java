package annalsdb;

/** No server could respond in time, or the outcome of a transaction is unknown. */
public final class UnavailableException extends AnnalsException {
    private static final long serialVersionUID = 1;

    UnavailableException(Failure failure) {
        super(failure);
    }
}
