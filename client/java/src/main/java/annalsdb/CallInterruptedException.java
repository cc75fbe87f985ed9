package annalsdb;

/** The call was cancelled or timed out. */
public final class CallInterruptedException extends AnnalsException {
    private static final long serialVersionUID = 1;

    CallInterruptedException(Failure failure) {
        super(failure);
    }
}
