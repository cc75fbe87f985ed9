package annalsdb;

/** A database or file does not exist. */
public final class NotFoundException extends AnnalsException {
    private static final long serialVersionUID = 1;

    NotFoundException(Failure failure) {
        super(failure);
    }
}
