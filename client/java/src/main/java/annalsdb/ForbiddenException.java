package annalsdb;

/** The credential is not accepted, or its role or policy does not permit the call. */
public final class ForbiddenException extends AnnalsException {
    private static final long serialVersionUID = 1;

    ForbiddenException(Failure failure) {
        super(failure);
    }
}
