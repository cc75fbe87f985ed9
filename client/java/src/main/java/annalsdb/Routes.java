package annalsdb;

import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;

/**
 * Chooses the route of a call, by the rules in docs/design/failures.md#load-balancing. It does no I/O, and the lock of
 * {@link Connections} guards it.
 */
final class Routes {
    /** A route counts as slow from this multiple of the typical latency, plus the margin. */
    private static final int SLOW_FACTOR = 3;
    private static final long SLOW_MARGIN_NANOS = TimeUnit.MILLISECONDS.toNanos(1);
    /** The reads of a database overflow from a route with this multiple of the mean load, plus the margin. */
    private static final double OVERFLOW_FACTOR = 1.5;
    private static final int OVERFLOW_MARGIN = 4;

    /** One for each endpoint, and then the additional ones, oldest first. */
    final List<Route> all = new ArrayList<>();

    private long turns;

    Routes(List<Endpoint> endpoints) {
        endpoints.forEach(endpoint -> all.add(new Route(endpoint, false)));
    }

    Route choose(Lease lease, long now) {
        if (all.size() == 1) return all.get(0);
        var candidates = candidates(lease.tried, now);
        if (lease.kind.isStream()) return withFewestStreams(candidates);
        if (lease.kind == Lease.Kind.READ && lease.database != null) return ofDatabase(candidates, lease.database);
        var cheapest = cheapest(candidates, now);
        cheapest.turn = ++turns;
        return cheapest;
    }

    /** Returns whether a call has tried every route. It skips the silent ones, unless all are. */
    boolean isRoundOver(Set<Route> tried, long now) {
        return tried.contains(candidates(tried, now).get(0));
    }

    /** Returns the unsigned rank of a server for a database: FNV-1a, and then the finalizer of SplitMix64. */
    static long score(String server, String database) {
        long hash = 0xcbf29ce484222325L;
        for (byte part : (server + "/" + database).getBytes(StandardCharsets.UTF_8)) {
            hash = (hash ^ (part & 0xff)) * 0x100000001b3L;
        }
        hash = (hash ^ (hash >>> 30)) * 0xbf58476d1ce4e5b9L;
        hash = (hash ^ (hash >>> 27)) * 0x94d049bb133111ebL;
        return hash ^ (hash >>> 31);
    }

    /** Returns the routes with the least reason to skip them. */
    private List<Route> candidates(Set<Route> tried, long now) {
        var candidates = new ArrayList<Route>(all.size());
        int least = Integer.MAX_VALUE;
        for (var route : all) {
            int reason = (route.dropped ? 16 : 0) + (route.silent ? 8 : 0) + (tried.contains(route) ? 4 : 0)
                + (route.unready ? 2 : 0) + (route.hasJustFailed(now) ? 1 : 0);
            if (reason < least) candidates.clear();
            least = Math.min(least, reason);
            if (reason == least) candidates.add(route);
        }
        return candidates;
    }

    private Route cheapest(List<Route> candidates, long now) {
        long typical = typicalLatency(now);
        Route best = null;
        long bestCost = Long.MAX_VALUE;
        for (var route : candidates) {
            long cost = (route.waiting.get() + 1) * slowness(route.latencyNanos(now), typical);
            if (cost < bestCost || cost == bestCost && route.turn < best.turn) {
                best = route;
                bestCost = cost;
            }
        }
        return best;
    }

    /** Returns the median of the known latencies, but at most twice the lowest. */
    private long typicalLatency(long now) {
        var known = new long[all.size()];
        int count = 0;
        for (var route : all) {
            long latency = route.latencyNanos(now);
            if (latency != Route.UNKNOWN_LATENCY) known[count++] = latency;
        }
        Arrays.sort(known, 0, count);
        return count == 0 ? Route.UNKNOWN_LATENCY : Math.min(known[(count - 1) / 2], 2 * known[0]);
    }

    private static long slowness(long latency, long typical) {
        // Another thread may have recorded the first latency after the typical one was computed.
        if (latency == Route.UNKNOWN_LATENCY || typical == Route.UNKNOWN_LATENCY) return 1;
        return 1 + latency / (SLOW_FACTOR * typical + SLOW_MARGIN_NANOS);
    }

    private static Route withFewestStreams(List<Route> candidates) {
        Collections.shuffle(candidates, ThreadLocalRandom.current());
        return Collections.min(candidates, Comparator.comparingInt(route -> route.streams.get()));
    }

    /** Rendezvous hashing with bounded load. Meanwhile, calls can only finish, so some route is below the bound. */
    private static Route ofDatabase(List<Route> candidates, String database) {
        double waiting = 0;
        for (var route : candidates) waiting += route.waiting.get();
        double bound = OVERFLOW_MARGIN + OVERFLOW_FACTOR * waiting / candidates.size();
        Route best = null;
        long bestScore = 0;
        for (var route : candidates) {
            if (route.waiting.get() >= bound) continue;
            long score = score(route.server == null ? route.endpoint.address : route.server, database);
            if (best == null || Long.compareUnsigned(score, bestScore) > 0) {
                best = route;
                bestScore = score;
            }
        }
        return best;
    }
}
