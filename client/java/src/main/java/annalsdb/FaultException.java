package annalsdb;

/** The server failed. */
public final class FaultException extends AnnalsException {
    private static final long serialVersionUID = 1;

    FaultException(Failure failure) {
        super(failure);
    }
}
