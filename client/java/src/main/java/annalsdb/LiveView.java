package annalsdb;

import java.util.Map;

/** The results of several subscriptions at one basis. See {@link LiveSession#view}. */
public final class LiveView {
    private final long t;
    private final Map<Subscription<?>, Object> snapshots;

    LiveView(long t, Map<Subscription<?>, Object> snapshots) {
        this.t = t;
        this.snapshots = snapshots;
    }

    /** Returns the basis. */
    public long t() {
        return t;
    }

    /** Returns the snapshot of one of the subscriptions. Its differences are empty. */
    @SuppressWarnings("unchecked") // each value was made by its key
    public <S> S get(Subscription<S> subscription) {
        if (!snapshots.containsKey(subscription)) throw Failure.invalid("the subscription is not part of this view");
        return (S) snapshots.get(subscription);
    }
}
