package annalsdb;

/** The request is invalid. */
public final class IncorrectException extends AnnalsException {
    private static final long serialVersionUID = 1;

    IncorrectException(Failure failure) {
        super(failure);
    }
}
