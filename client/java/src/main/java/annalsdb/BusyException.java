package annalsdb;

/** A resource limit was reached. */
public final class BusyException extends AnnalsException {
    private static final long serialVersionUID = 1;

    BusyException(Failure failure) {
        super(failure);
    }
}
