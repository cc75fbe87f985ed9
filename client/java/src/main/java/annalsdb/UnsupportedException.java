package annalsdb;

/** This version does not implement the request. */
public final class UnsupportedException extends AnnalsException {
    private static final long serialVersionUID = 1;

    UnsupportedException(Failure failure) {
        super(failure);
    }
}
