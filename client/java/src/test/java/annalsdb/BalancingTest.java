package annalsdb;

import static annalsdb.Checks.equal;

import java.nio.file.Path;
import java.util.Comparator;
import java.util.List;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Tests the choice of routes and the search for more servers, without I/O and with a fake clock. */
final class BalancingTest {
    private static final long MILLISECOND = 1_000_000, SECOND = 1000 * MILLISECOND;

    private final List<Endpoint> endpoints = Stream.of("a:1", "b:1", "c:1").map(Endpoint::new).toList();
    private final Routes routes = new Routes(endpoints);
    private final Discovery discovery = new Discovery(endpoints, routes.all);
    private final Route a = routes.all.get(0), b = routes.all.get(1), c = routes.all.get(2);
    private final Lease read = new Lease(Lease.Kind.READ);
    private long now = 100 * SECOND;

    public static void main(String[] args) {
        for (var test : List.<Consumer<BalancingTest>>of(BalancingTest::theLeastLoadedRoutesTakeTurns,
            BalancingTest::aSlowRouteGetsLessAndIsTriedAgain, BalancingTest::badRoutesComeLast,
            BalancingTest::oneFastRouteMakesOnlyMuchSlowerOnesSlow, BalancingTest::eachClientHasItsOwnOrder,
            BalancingTest::streamsGoWhereFewestAre, BalancingTest::aDatabaseStaysOnItsServerUntilItOverflows,
            BalancingTest::onlyABusyClientMakesTrials, BalancingTest::trialsEndWhenAllServersAreReached,
            BalancingTest::missesLengthenThePause, BalancingTest::uselessRoutesAreDropped,
            BalancingTest::aBalancerOfRequestsGetsNoTrials, BalancingTest::silentRoutesPreventTrials)) {
            test.accept(new BalancingTest());
        }
        equal(new Profile(List.of("dns:///a:1", "b:1"), Path.of("ca"), null, null).endpoints(), List.of("a:1", "b:1"));
    }

    private void theLeastLoadedRoutesTakeTurns() {
        equal(chosen(read, 3), Set.of(a, b, c));
        b.waiting.set(1);
        equal(chosen(read, 2), Set.of(a, c));
    }

    private void eachClientHasItsOwnOrder() {
        var orders = Stream.generate(() -> new Routes(endpoints)).limit(256)
            .map(each -> Stream.generate(() -> each.choose(read, now).endpoint).limit(3).toList());
        equal(orders.collect(Collectors.toSet()).size(), 6);
    }

    private void aSlowRouteGetsLessAndIsTriedAgain() {
        recordReads(a, 10, 10, 10, 5000);
        recordReads(b, 30, 30, 30, 30);
        recordReads(c, 200, 200, 200);
        equal(chosen(read, 3), Set.of(a, b, c));
        recordReads(c, 200);
        List.of(a, b).forEach(route -> route.waiting.set(2));
        equal(chosen(read, 6), Set.of(a, b));
        List.of(a, b).forEach(route -> route.waiting.set(4));
        equal(chosen(read, 6), Set.of(c));

        List.of(a, b).forEach(route -> route.waiting.set(0));
        now += 3 * SECOND;
        recordReads(a, 10);
        equal(chosen(read, 3), Set.of(a, b, c));
        recordReads(c, 200);
        equal(chosen(read, 6), Set.of(a, b));
    }

    private void oneFastRouteMakesOnlyMuchSlowerOnesSlow() {
        recordReads(a, 10, 10, 10, 10);
        List.of(b, c).forEach(route -> recordReads(route, 50, 50, 50, 50));
        equal(chosen(read, 3), Set.of(a, b, c));
        List.of(b, c).forEach(route -> recordReads(route, 100, 100, 100, 100));
        equal(chosen(read, 3), Set.of(a));
    }

    private void badRoutesComeLast() {
        a.silent = b.unready = true;
        c.fail(true, now);
        for (var expected : List.of(c, b)) {
            equal(routes.isRoundOver(read.tried, now), false);
            equal(chosen(read, 3), Set.of(expected));
            read.tried.add(expected);
        }
        equal(routes.isRoundOver(read.tried, now), true);
        b.silent = c.silent = true;
        equal(chosen(read, 3), Set.of(a));

        read.tried.clear();
        a.silent = b.silent = c.silent = b.unready = false;
        equal(chosen(read, 6), Set.of(a, b));
        now += SECOND;
        equal(chosen(read, 3), Set.of(a, b, c));
    }

    private void streamsGoWhereFewestAre() {
        a.streams.set(1);
        b.waiting.set(9);
        equal(chosen(new Lease(Lease.Kind.LIVE), 100), Set.of(b, c));
        equal(chosen(new Lease(Lease.Kind.PIPELINE), 100), Set.of(b, c));
    }

    private void aDatabaseStaysOnItsServerUntilItOverflows() {
        equal(Routes.score("a1", "shop"), 0xcaebf4db1cb050d4L);
        nameServers();
        var ranked = routes.all.stream()
            .sorted(Comparator.comparing((Route route) -> Routes.score(route.server, "shop"), Long::compareUnsigned)
                .reversed()).toList();
        var write = new Lease(Lease.Kind.OTHER);
        read.database = write.database = "shop";
        equal(chosen(write, 3), Set.of(a, b, c));
        ranked.get(0).waiting.set(7);
        equal(chosen(read, 3), Set.of(ranked.get(0)));
        ranked.get(0).waiting.set(8);
        equal(chosen(read, 3), Set.of(ranked.get(1)));
        ranked.get(1).unready = true;
        equal(chosen(read, 3), Set.of(ranked.get(0)));
    }

    private void onlyABusyClientMakesTrials() {
        discovery.recordHealth(new Health(null, Health.UNKNOWN_SERVERS, true));
        for (int call = 0; call < 10; call++) {
            equal(discovery.isBusy(now), false);
            discovery.recordCall(false, now);
        }
        equal(List.of(discovery.isBusy(now), startsTrial()), List.of(true, false));
        discovery.recordHealth(new Health("a", Health.UNKNOWN_SERVERS, true));
        equal(startsTrial(), true);
        now += SECOND;
        for (var route : List.of(a, b)) {
            equal(startsTrial(), false);
            route.waiting.set(1);
            discovery.check(now);
        }
        equal(startsTrial(), true);
    }

    private void trialsEndWhenAllServersAreReached() {
        becomeBusy(4);
        for (var miss : new Health[] {null, new Health("a", 4, true), new Health("d", 4, false)}) {
            equal(discovery.endTrial(discovery.startTrial(now), miss, now), false);
            now += SECOND;
        }
        add("d", 4);
        equal(startsTrial(), false);
        for (int server = 4; server < 32; server++) {
            discovery.recordHealth(new Health("a", 99, true));
            add("server " + server, 99);
        }
        equal(startsTrial(), false);
    }

    private void missesLengthenThePause() {
        becomeBusy(4);
        for (int misses = 1; misses < 500; misses++) {
            discovery.recordCall(true, now);
            discovery.endTrial(discovery.startTrial(now), null, now);
            now += Math.min(misses * 25 * MILLISECOND, 10 * SECOND) - 1;
            equal(startsTrial(), false);
            now++;
            equal(startsTrial(), true);
        }
        discovery.endTrial(discovery.startTrial(now), null, now);
        discovery.recordHealth(new Health("a", 5, true));
        equal(startsTrial(), true);
    }

    private void uselessRoutesAreDropped() {
        becomeBusy(9);
        var kept = add("d", 9);
        kept.fail(false, now);
        a.fail(true, now);
        add("e", 9).fail(true, now);
        add("f", 9).silent = true;
        add("g", 9).unready = true;
        add("h", 9).server = "b";
        discovery.check(now);
        equal(routes.all, List.of(a, b, c, kept));
        discovery.check(now + 59 * SECOND);
        equal(kept.dropped, false);
        discovery.check(now + 60 * SECOND);
        equal(routes.all, List.of(a, b, c));
    }

    private void aBalancerOfRequestsGetsNoTrials() {
        becomeBusy(9);
        var endpoint = add("d", 9).endpoint;
        endpoint.serverChanged(now - 15 * SECOND, now);
        equal(endpoint.balancesRequests(now), false);
        endpoint.serverChanged(now - SECOND, now);
        discovery.check(now);
        equal(routes.all, List.of(a, b, c));
        for (int trial = 0; trial < 3; trial++) equal(discovery.startTrial(now).endpoint != endpoint, true);
        endpoint.serverChanged(now, now + 50 * SECOND);
        equal(endpoint.balancesRequests(now + 109 * SECOND), true);
        equal(endpoint.balancesRequests(now + 110 * SECOND), false);
    }

    private void silentRoutesPreventTrials() {
        becomeBusy(4);
        a.silent = b.silent = true;
        equal(startsTrial(), true);
        c.silent = true;
        equal(startsTrial(), false);
    }

    private Set<Route> chosen(Lease lease, int times) {
        return Stream.generate(() -> routes.choose(lease, now)).limit(times).collect(Collectors.toSet());
    }

    private void recordReads(Route route, long... millis) {
        for (long latency : millis) route.recordRead(now - latency * MILLISECOND, now);
    }

    private void nameServers() {
        routes.all.forEach(route -> route.server = route.endpoint.address.substring(0, 1));
    }

    private void becomeBusy(int servers) {
        nameServers();
        discovery.recordCall(true, now);
        discovery.recordHealth(new Health("a", servers, true));
    }

    private boolean startsTrial() {
        return discovery.startTrial(now) != null;
    }

    private Route add(String server, int servers) {
        var route = discovery.startTrial(now);
        equal(discovery.endTrial(route, new Health(server, servers, true), now), true);
        return route;
    }
}
