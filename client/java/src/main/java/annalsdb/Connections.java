package annalsdb;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.MethodDescriptor;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.IntFunction;
import java.util.function.Predicate;

/**
 * Opens as many connections as the calls need, and closes those that are silent while another one responds. All client
 * libraries share the rules, which docs/design/client-failover.md describes.
 */
final class Connections {
    private static final long CHECK_INTERVAL_MILLIS = 100;
    private static final long PROBE_INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long MIN_SEARCH_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(250);
    private static final long CONNECT_TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(5);
    /** Additional connections are closed, and the checks stop, after this long without a call. */
    private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(30);
    private static final long EPOCH = System.nanoTime() - IDLE_NANOS;

    private final IntFunction<Connection> open;
    /** By endpoint: it has not responded since one of its probes became overdue. */
    private final boolean[] silent;
    /** The one that has responded last comes first. */
    private final List<Connection> all = new ArrayList<>();
    private boolean checking;
    private boolean closed;
    private long usedAt;
    private long respondedAt;
    private long searchedAt;

    Connections(int endpoints, IntFunction<Connection> open) {
        this.open = open;
        silent = new boolean[endpoints];
    }

    /** Returns a time in nanoseconds, for which 0 is long ago. */
    static long now() {
        return System.nanoTime() - EPOCH;
    }

    synchronized boolean isSilent(int at) {
        return silent[at];
    }

    /** Returns a call on a connection that has room for it. The options have a {@link Lease}. */
    synchronized <Q, R> ClientCall<Q, R> newCall(int at, MethodDescriptor<Q, R> method, CallOptions options) {
        if (closed) throw Failure.cancelled("the client is closed").exception();
        var lease = options.getOption(Lease.KEY);
        var traffic = lease.nextTraffic(now());
        var connection = lease.connection = find(at, each -> each.accepts(traffic));
        connection.traffic = traffic;
        connection.usedAt = usedAt = now();
        // The first probe leaves time for the handshake.
        if (connection.nextProbeAt == 0) connection.nextProbeAt = usedAt + PROBE_INTERVAL_NANOS / 2;
        if (!checking) {
            checking = true;
            var thread = new Thread(this::checkWhileActive, "annals-probes");
            thread.setDaemon(true);
            thread.start();
        }
        return connection.newCall(method, options);
    }

    /** Replaces the connections. Calls in flight continue. */
    synchronized void replace(List<Connection> replacements) {
        all.forEach(connection -> connection.retired = true);
        all.addAll(replacements);
    }

    /** gRPC would wait up to two minutes; calls have their own backoff. */
    synchronized void resetBackoff(int at) {
        for (var connection : all) {
            if (connection.at == at) connection.channel.resetConnectBackoff();
        }
    }

    void close() {
        List<Connection> closing;
        synchronized (this) {
            closed = true;
            closing = List.copyOf(all);
            all.clear();
        }
        closing.forEach(connection -> connection.channel.shutdownNow());
    }

    private Connection find(int at, Predicate<Connection> isSuitable) {
        for (var connection : all) {
            if (connection.at == at && isSuitable.test(connection)) return connection;
        }
        var added = open.apply(at);
        all.add(added);
        return added;
    }

    private void checkWhileActive() {
        for (boolean continues = true; continues; ) {
            var closing = new ArrayList<Connection>();
            try {
                Thread.sleep(CHECK_INTERVAL_MILLIS);
                continues = check(closing);
            } catch (InterruptedException e) {
                continues = stopChecks();
            }
            closing.forEach(connection -> connection.channel.shutdownNow());
        }
    }

    /** The next call starts them again. Returns false. */
    private synchronized boolean stopChecks() {
        return checking = false;
    }

    /** Sends probes, and moves silent and unused connections to {@code closing}. Returns whether to check again. */
    private synchronized boolean check(List<Connection> closing) {
        long now = now();
        List.copyOf(all).forEach(connection -> update(connection, now));
        all.stream().filter(connection -> shouldClose(connection, now)).forEach(closing::add);
        closing.forEach(connection -> connection.abandoned = connection.hasCalls());
        all.removeAll(closing);
        boolean isActive = !closed && now - usedAt <= IDLE_NANOS;
        if (isActive) search(now);
        return isActive || all.stream().anyMatch(connection -> connection.probe != null) || stopChecks();
    }

    private void update(Connection connection, long now) {
        var probe = connection.probe;
        connection.multiplexer.check(now);
        if (connection.hasCalls()) connection.usedAt = usedAt = now;
        if (probe == null) {
            if (connection.hasCalls() && now >= connection.nextProbeAt) probe(connection, now);
        } else if (probe.responded != null) {
            connection.probe = null;
            connection.retired |= !probe.responded && !connection.hasCalls();
            if (!probe.responded) return;
            silent[connection.at] = false;
            respondedAt = now;
            all.remove(connection);
            all.add(0, connection);
        } else if (now - probe.sentAt < connection.traffic.probeTimeoutNanos()) {
            probe.overdueAt = 0;
        } else if (probe.overdueAt == 0) {
            probe.overdueAt = now;
            silent[connection.at] = true;
        }
    }

    private boolean shouldClose(Connection connection, long now) {
        var probe = connection.probe;
        // If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
        if (connection.hasCalls()) return connection.isOverdue() && respondedAt > probe.overdueAt;
        if (connection.retired || probe != null && now - probe.sentAt >= CONNECT_TIMEOUT_NANOS) return true;
        return now - connection.usedAt >= IDLE_NANOS && connection != find(connection.at, any -> true);
    }

    /** Probes every endpoint while calls wait on a silent connection, and otherwise those that were silent. */
    private void search(long now) {
        var silentSince = all.stream().filter(connection -> connection.hasCalls() && connection.isOverdue())
            .mapToLong(connection -> connection.probe.overdueAt).min();
        long interval = CONNECT_TIMEOUT_NANOS;
        if (silentSince.isPresent()) {
            long waited = searchedAt - silentSince.getAsLong();
            interval = waited < 0 ? 0 : Math.min(Math.max(waited, MIN_SEARCH_INTERVAL_NANOS), interval);
        }
        if (now - searchedAt < interval) return;
        for (int at = 0; at < silent.length; at++) {
            if (silentSince.isEmpty() && !silent[at]) continue;
            probe(find(at, connection -> connection.probe == null && !connection.retired), now);
            searchedAt = now;
        }
    }

    private void probe(Connection connection, long now) {
        connection.nextProbeAt = now + PROBE_INTERVAL_NANOS;
        connection.probe = connection.new Probe();
        connection.probe.send();
    }
}
