package annalsdb;

/** The request conflicts with the stored data. */
public final class ConflictException extends AnnalsException {
    private static final long serialVersionUID = 1;

    ConflictException(Failure failure) {
        super(failure);
    }
}
