package annalsdb;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;

/**
 * Decides when a busy client looks for more servers, and which routes it adds and drops, by the rules in
 * docs/design/failures.md#load-balancing. It does no I/O, and the lock of {@link Connections} guards it.
 */
final class Discovery {
    /** This many calls within the window make a client busy, and so do this many that wait at once. */
    private static final int BUSY_CALLS = 10, BUSY_WAITING = 2;
    private static final long BUSY_WINDOW_NANOS = TimeUnit.SECONDS.toNanos(1);
    /** A client that routes by database is busy for this long after each call. */
    private static final long ROUTED_BUSY_NANOS = TimeUnit.SECONDS.toNanos(30);
    /** Additional routes outlast the busy time by this much. */
    private static final long LINGER_NANOS = TimeUnit.SECONDS.toNanos(30);
    private static final long PAUSE_PER_MISS_NANOS = TimeUnit.MILLISECONDS.toNanos(25);
    private static final long MAX_PAUSE_NANOS = TimeUnit.SECONDS.toNanos(10);
    private static final int MAX_ROUTES = 32;

    private final List<Endpoint> endpoints;
    private final List<Route> routes;
    /** When the latest calls started, as a ring. */
    private final long[] starts = new long[BUSY_CALLS];
    private int oldestStart;
    private long busyUntil;
    /** How many the routes should reach. It is 0 until a server has given its name, which a proxy does not. */
    private int servers;
    private long misses;
    private long trialEndedAt;
    /** The index of the endpoint of the latest trial. */
    private int turn;

    /** It changes the list of routes. */
    Discovery(List<Endpoint> endpoints, List<Route> routes) {
        this.endpoints = endpoints;
        this.routes = routes;
    }

    void recordCall(boolean routesByDatabase, long now) {
        starts[oldestStart] = now;
        oldestStart = (oldestStart + 1) % BUSY_CALLS;
        long until = routesByDatabase ? now + ROUTED_BUSY_NANOS : starts[oldestStart] + BUSY_WINDOW_NANOS;
        busyUntil = Math.max(busyUntil, until);
    }

    /** An unready server may be cut off, so its view of the cluster does not count. */
    void recordHealth(Health health) {
        if (health.server() == null || !health.isReady() && servers != 0 || health.servers() == servers) return;
        servers = health.servers();
        misses = 0;
    }

    boolean isBusy(long now) {
        return now < busyUntil;
    }

    boolean hasAdditionalRoutes() {
        return routes.size() > endpoints.size();
    }

    /** Notices concurrent calls, and drops the additional routes that are of no use. */
    void check(long now) {
        if (routes.stream().mapToInt(route -> route.waiting.get()).sum() >= BUSY_WAITING) {
            busyUntil = Math.max(busyUntil, now + BUSY_WINDOW_NANOS);
        }
        var reached = new HashSet<String>();
        for (var route : routes) {
            boolean isUseful = route.isHealthy() && (route.server == null || reached.add(route.server))
                && now - busyUntil < LINGER_NANOS && !route.endpoint.balancesRequests(now);
            route.dropped = route.isAdditional && !isUseful;
        }
        if (routes.removeIf(route -> route.dropped)) misses = 0;
    }

    /** Returns a route to try now, or null. Its trial must end before the next call of this. */
    Route startTrial(long now) {
        long pause = Math.min(misses * PAUSE_PER_MISS_NANOS, MAX_PAUSE_NANOS);
        if (!isBusy(now) || routes.size() >= MAX_ROUTES || now - trialEndedAt < pause) return null;
        if (reachedServers().size() >= servers || routes.stream().allMatch(route -> route.silent)) return null;
        for (int step = 0; step < endpoints.size(); step++) {
            turn = (turn + 1) % endpoints.size();
            if (!endpoints.get(turn).balancesRequests(now)) return new Route(endpoints.get(turn), true);
        }
        return null;
    }

    /** Adds the route if it leads to a new server, and returns whether it did. A null health is no response. */
    boolean endTrial(Route route, Health health, long now) {
        trialEndedAt = now;
        if (health != null) recordHealth(health);
        if (health == null || !health.isReady() || health.server() == null
            || reachedServers().contains(health.server())) {
            misses++;
            return false;
        }
        misses = 0;
        route.server = health.server();
        return routes.add(route);
    }

    private Set<String> reachedServers() {
        return routes.stream().filter(route -> route.isHealthy() && route.server != null).map(route -> route.server)
            .collect(Collectors.toSet());
    }
}
