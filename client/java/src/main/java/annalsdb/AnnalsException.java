package annalsdb;

import java.util.Map;
import java.util.Optional;

/** A failure reported by the server or detected by the client. There is a subclass for each kind. */
public abstract sealed class AnnalsException extends RuntimeException
    permits BusyException, CallInterruptedException, ConflictException, FaultException, ForbiddenException,
        IncorrectException, NotFoundException, UnavailableException, UnsupportedException {
    private static final long serialVersionUID = 1;

    private final Failure failure;

    AnnalsException(Failure failure) {
        super(failure.text());
        this.failure = failure;
    }

    /** Returns the error itself, or an internal error caused by it. */
    static AnnalsException of(Throwable thrown) {
        if (thrown instanceof AnnalsException known) return known;
        var failure = new Failure("fault", "INTERNAL", "the client library failed: " + thrown, null);
        return (AnnalsException) failure.exception().initCause(thrown);
    }

    /** Returns what stays the same when another request has the same error. */
    String summary() {
        return failure.code() + ": " + failure.message();
    }

    String field() {
        return failure.field();
    }

    /** Returns the kind, such as {@code not-found}. */
    public String kind() {
        return failure.kind();
    }

    /** Returns the code, such as {@code UNIQUE_CONFLICT}. The manual has a page for each. */
    public String code() {
        return failure.code();
    }

    /** Returns how to fix the error. */
    public Optional<String> hint() {
        return Optional.ofNullable(failure.hint());
    }

    /** Returns the id of the request in the server's logs, if a server responded. */
    public Optional<String> requestId() {
        return Optional.ofNullable(failure.details().get("request_id"));
    }

    /** Returns named facts, such as {@code attribute} or {@code tx-id}. */
    public Map<String, String> details() {
        return failure.details();
    }

    /** Returns the line of text at fault with {@code ^^^} under the position, or "" if the error is not in a text. */
    public String where() {
        return failure.where();
    }
}
