package annalsdb;

/** The certificate does not permit the call. */
public final class ForbiddenException extends AnnalsException {
    private static final long serialVersionUID = 1;

    ForbiddenException(Failure failure) {
        super(failure);
    }
}
