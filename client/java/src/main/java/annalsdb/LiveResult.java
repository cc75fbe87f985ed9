package annalsdb;

import annalsdb.internal.LiveChange;
import java.util.Optional;

/**
 * The current result of a subscription, and its difference from the one that the consumer received last. Results are
 * persistent collections, so a change and a snapshot take logarithmic time per changed row. It is not thread-safe.
 */
interface LiveResult<S> {
    /** Applies a change. A reset or an error first discards the result. */
    void apply(LiveChange change);

    /** Returns whether the result differs from the last one delivered. */
    boolean hasChanged();

    /** Makes the current result the last one delivered, and returns it with its difference. */
    S deliver(long t, Optional<AnnalsException> error);

    /** Returns the current result without a difference. */
    S peek(long t, Optional<AnnalsException> error);
}
