package annalsdb;

import io.grpc.CallOptions;
import io.grpc.ChannelCredentials;
import io.grpc.ClientCall;
import io.grpc.MethodDescriptor;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/**
 * Opens as many connections as the calls need, probes them, and closes those that are silent while another one
 * responds. All client libraries share the rules, which docs/design/failures.md#silent-servers and
 * docs/design/failures.md#load-balancing describe.
 */
final class Connections {
    private static final long CHECK_INTERVAL_MILLIS = 100;
    private static final long PROBE_INTERVAL_NANOS = TimeUnit.SECONDS.toNanos(1);
    /** For the routes of a busy client that have no calls. */
    private static final long SURVEY_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(5000 - CHECK_INTERVAL_MILLIS);
    private static final long HANDSHAKE_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
    private static final long TRIAL_TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(1);
    private static final long MIN_SEARCH_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(250);
    private static final long CONNECT_TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(5);
    /** The additional connections of a route are closed, and the checks stop, after this long without a call. */
    private static final long IDLE_NANOS = TimeUnit.SECONDS.toNanos(30);
    private static final long EPOCH = System.nanoTime() - IDLE_NANOS;

    private final Routes routes;
    private final Discovery discovery;
    /** A call takes the first one of its route that accepts it. */
    private final List<Connection> all = new ArrayList<>();
    private ChannelCredentials credentials;
    /** Null unless a trial is running. It is not in {@code all}. */
    private Connection trial;
    private boolean checking;
    private boolean closed;
    private long usedAt;
    /** When the latest probe that has a response was sent. */
    private long answeredProbeAt;
    private long searchedAt;

    /** Call {@link #replace} before the first call. */
    Connections(List<String> addresses) {
        var endpoints = addresses.stream().map(Endpoint::new).toList();
        routes = new Routes(endpoints);
        discovery = new Discovery(endpoints, routes.all);
    }

    /** Returns a time in nanoseconds, for which 0 is long ago. */
    static long now() {
        return System.nanoTime() - EPOCH;
    }

    /** Gives the lease a route, unless it can stay on the one that it has, and returns it. */
    synchronized Route assign(Lease lease) {
        if (lease.route == null || lease.route.dropped) lease.route = routes.choose(lease, now());
        return lease.route;
    }

    /** Returns a call on a connection that has room for it. The options have a {@link Lease}. */
    synchronized <Q, R> ClientCall<Q, R> newCall(MethodDescriptor<Q, R> method, CallOptions options) {
        if (closed) throw Failure.cancelled("the client is closed").exception();
        long now = now();
        var lease = options.getOption(Lease.KEY);
        if (lease.connection == null) discovery.recordCall(lease.database != null, now);
        var traffic = lease.nextTraffic(now);
        var connection = lease.connection = find(assign(lease), each -> each.accepts(traffic));
        connection.traffic = traffic;
        connection.usedAt = usedAt = now;
        if (connection.connectedBy == 0) connection.connectedBy = now() + HANDSHAKE_NANOS;
        if (!checking) {
            checking = true;
            var thread = new Thread(this::checkWhileActive, "annals-probes");
            thread.setDaemon(true);
            thread.start();
        }
        return connection.newCall(method, options, now);
    }

    /** Makes the route of the latest attempt use a new connection. Calls in flight continue. */
    synchronized void reconnect(Lease lease) {
        if (lease.connection != null) lease.connection.renew(now());
    }

    /** Records an error of the latest attempt. See {@link Route#fail}. */
    synchronized void fail(Lease lease, boolean isServerLost) {
        lease.route.fail(isServerLost, now());
        for (var connection : all) {
            // gRPC would wait up to two minutes; calls have their own backoff.
            if (connection.route == lease.route) connection.channel.resetConnectBackoff();
        }
    }

    /** Takes the route from the lease, and returns whether that ends a round. */
    synchronized boolean leave(Lease lease) {
        lease.tried.add(lease.route);
        lease.route = null;
        boolean isRoundOver = routes.isRoundOver(lease.tried, now());
        if (isRoundOver) lease.tried.clear();
        return isRoundOver;
    }

    /** Replaces the connections. Calls in flight continue. */
    synchronized void replace(ChannelCredentials renewed) {
        // Creating a channel validates the address and the certificates, without connecting.
        var replacements = routes.all.stream().map(route -> new Connection(route, renewed)).toList();
        credentials = renewed;
        all.forEach(connection -> connection.retired = true);
        if (trial != null) trial.retired = true;
        all.addAll(replacements);
    }

    void close() {
        var closing = new ArrayList<Connection>();
        synchronized (this) {
            closed = true;
            closing.addAll(all);
            all.clear();
            if (trial != null) closing.add(trial);
        }
        closing.forEach(connection -> connection.channel.shutdownNow());
    }

    /** Returns null if there is none. */
    private Connection first(Route route, Predicate<Connection> isSuitable) {
        for (var connection : all) {
            if (connection.route == route && isSuitable.test(connection)) return connection;
        }
        return null;
    }

    private Connection find(Route route, Predicate<Connection> isSuitable) {
        var found = first(route, isSuitable);
        if (found == null) all.add(found = new Connection(route, credentials));
        return found;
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
        if (closed) return stopChecks();
        long now = now();
        List.copyOf(all).forEach(connection -> update(connection, now));
        routes.all.forEach(this::identify);
        if (trial != null) checkTrial(closing, now);
        discovery.check(now);
        all.forEach(connection -> connection.retired |= connection.route.dropped);
        all.stream().filter(connection -> shouldClose(connection, now)).forEach(closing::add);
        closing.forEach(connection -> connection.abandoned = connection.hasCalls());
        all.removeAll(closing);
        boolean isActive = now - usedAt <= IDLE_NANOS;
        if (isActive) search(now);
        if (discovery.isBusy(now)) survey(now);
        return isActive || trial != null || discovery.hasAdditionalRoutes()
            || all.stream().anyMatch(connection -> connection.probe != null) || stopChecks();
    }

    private void update(Connection connection, long now) {
        var probe = connection.probe;
        connection.multiplexer.check(now);
        if (connection.hasCalls()) connection.usedAt = usedAt = now;
        if (probe == null) {
            boolean isDue = now >= connection.connectedBy && now - connection.probedAt >= PROBE_INTERVAL_NANOS;
            if (connection.hasCalls() && isDue) probe(connection, now);
        } else if (probe.endedAt != 0) {
            finishProbe(connection, now);
        } else if (now - Math.max(probe.sentAt, connection.connectedBy) < connection.traffic.probeTimeoutNanos()) {
            probe.overdueAt = 0;
        } else if (probe.overdueAt == 0) {
            probe.overdueAt = now;
            connection.route.silent = true;
        }
    }

    private void finishProbe(Connection connection, long now) {
        long sentAt = connection.probe.sentAt;
        connection.finishProbe(now);
        if (connection.health == null) {
            if (!connection.retired) connection.route.fail(true, now);
            connection.retired |= !connection.hasCalls();
            return;
        }
        answeredProbeAt = Math.max(answeredProbeAt, sentAt);
        discovery.recordHealth(connection.health);
        if (!connection.route.silent) return;
        // The route's other connections may be silent too. Otherwise their order stays, and with it the route's server.
        connection.route.silent = false;
        all.remove(connection);
        all.add(0, connection);
    }

    /** Finds out where the reads of a route go. */
    private void identify(Route route) {
        var connection = first(route, Connection::acceptsReads);
        var health = connection == null ? null : connection.health;
        route.server = health == null ? null : health.server();
        if (health != null) route.unready = !health.isReady();
    }

    private boolean shouldClose(Connection connection, long now) {
        var probe = connection.probe;
        // If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
        if (connection.hasCalls()) return connection.isOverdue() && answeredProbeAt >= probe.overdueAt;
        if (connection.retired || probe != null && now - probe.sentAt >= CONNECT_TIMEOUT_NANOS) return true;
        return now - connection.usedAt >= IDLE_NANOS && connection != first(connection.route, each -> !each.retired);
    }

    /** Probes every route while calls wait on a silent connection, and otherwise those that were silent or unready. */
    private void search(long now) {
        var silentSince = all.stream().filter(connection -> connection.hasCalls() && connection.isOverdue())
            .mapToLong(connection -> connection.probe.overdueAt).min();
        long interval = CONNECT_TIMEOUT_NANOS;
        if (silentSince.isPresent()) {
            long waited = searchedAt - silentSince.getAsLong();
            interval = waited < 0 ? 0 : Math.min(Math.max(waited, MIN_SEARCH_INTERVAL_NANOS), interval);
        }
        if (now - searchedAt < interval) return;
        for (var route : routes.all) {
            if (silentSince.isEmpty() && route.isHealthy()) continue;
            probe(find(route, connection -> connection.probe == null && connection.acceptsReads()), now);
            searchedAt = now;
        }
    }

    /** Probes the healthy routes of a busy client, and starts a trial once they all have responded. */
    private void survey(long now) {
        boolean isComplete = true;
        for (var route : routes.all) {
            if (!route.isHealthy() || route.hasJustFailed(now)) continue;
            var connection = find(route, Connection::acceptsReads);
            boolean isInDoubt =
                connection.health == null || connection.hasMoved && !route.endpoint.balancesRequests(now);
            boolean isDue = isInDoubt || now - connection.probedAt >= SURVEY_INTERVAL_NANOS;
            if (connection.probe == null && isDue) probe(connection, now);
            isComplete &= !isInDoubt;
        }
        var candidate = isComplete && trial == null ? discovery.startTrial(now) : null;
        if (candidate != null) probe(trial = new Connection(candidate, credentials), now);
    }

    private void checkTrial(List<Connection> closing, long now) {
        long endedAt = trial.probe.endedAt;
        if (endedAt == 0 && now - trial.probe.sentAt < TRIAL_TIMEOUT_NANOS) return;
        trial.finishProbe(now);
        var health = trial.retired ? null : trial.health;
        (discovery.endTrial(trial.route, health, endedAt == 0 ? now : endedAt) ? all : closing).add(trial);
        trial = null;
    }

    private void probe(Connection connection, long now) {
        if (connection.connectedBy == 0) connection.connectedBy = now + HANDSHAKE_NANOS;
        connection.probedAt = now;
        connection.probe = Probe.send(connection.channel, discovery.isBusy(now));
    }
}
