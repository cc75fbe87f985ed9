// The choice of a route and the search for more servers, with fake time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Lease } from "../dist/connections.js";
import { Discovery, Sighting } from "../dist/discovery.js";
import { AnnalsError } from "../dist/errors.js";
import { Itinerary } from "../dist/itinerary.js";
import { Routes } from "../dist/routes.js";

const READ = { database: "shop" };
const failure = (code, details) => new AnnalsError("unavailable", code, "failed", { details });
const times = (length, step) => Array.from({ length }, (_, at) => step(at));
const nameOf = ({ endpoint }) => endpoint.address;

/** Returns routes whose endpoints and servers have one letter each. */
function named(letters, byDatabase) {
  const routes = new Routes([...letters], byDatabase);
  for (const route of routes.all) route.server = nameOf(route);
  return routes;
}

/** Returns the sorted routes of calls that stay open. */
const spread = (routes, count, now, purpose = READ) => times(count, () => nameOf(new Itinerary(routes, purpose).enter(now))).sort().join("");
const choices = (routes, count, now) => times(count, () => nameOf(routes.choose(READ, now))).sort().join("");

test("equal routes take turns, and one with fewer waiting calls is preferred", () => {
  const routes = named("abc");
  assert.equal(choices(routes, 6, 0), "aabbcc");
  routes.all[1].waiting = 2;
  assert.deepEqual([choices(routes, 4, 0), spread(routes, 7, 0)], ["aacc", "aaabccc"]);
});

test("a route is slow after four slow reads, and for 3 s after the last", () => {
  const routes = named("ab");
  const [fast, slow] = routes.all;
  for (const latency of [10, 10, 500, 10]) fast.measure(latency, 1000);
  times(3, () => slow.measure(100, 0));
  assert.equal(choices(routes, 4, 1000), "aabb");
  slow.measure(100, 0);
  assert.deepEqual([choices(routes, 4, 2999), choices(routes, 4, 3000)], ["aaaa", "aabb"]);
  assert.equal(spread(routes, 10, 1000), "aaaaaaaabb");
});

test("each client has its own order of routes", () => {
  const order = (routes) => times(3, () => routes.all.indexOf(routes.choose({}, 0))).join();
  assert.equal(new Set(times(256, () => order(named("abc")))).size, 6);
});

test("one fast route makes only much slower ones slow", () => {
  for (const [latency, expected] of [[50, "aabbcc"], [100, "aaaaaa"]]) {
    const routes = named("abc");
    times(4, () => routes.all.forEach((route, at) => route.measure(at ? latency : 10, 0)));
    assert.equal(choices(routes, 6, 1000), expected);
  }
});

test("silent, unready and failed routes are skipped while another remains", () => {
  const routes = named("abcd");
  const [a, b, c, d] = routes.all;
  [a.isSilent, b.isUnready, c.restsUntil] = [true, true, 5000];
  assert.deepEqual([choices(routes, 2, 0), choices(routes, 2, 5000)], ["dd", "cd"]);
  d.isSilent = true;
  assert.equal(choices(routes, 2, 0), "bc");
});

test("long-lived calls spread by their own number, and do not count as waiting", () => {
  const routes = named("abc");
  routes.all[0].waiting = 50;
  assert.equal(spread(routes, 6, 0, { isLongLived: true }), "aabbcc");
  assert.deepEqual(routes.all.map(({ waiting }) => waiting), [50, 0, 0]);
});

test("a call tries every route before it waits for as long as any server has requested", (t) => {
  const [routes, retire] = [named("abc"), t.mock.fn()];
  const call = new Itinerary(routes, READ, { retire });
  const errors = [failure("OVERLOADED", { retry_after_ms: "2000" }), failure("DRAINING", { reconnect: "true" }), failure("OVERLOADED")];
  const attempts = errors.map((error) => ({ route: call.enter(0), pause: call.next(error, 0) }));
  assert.equal(new Set(attempts.map(({ route }) => route)).size, 3);
  assert.deepEqual(attempts.map(({ route, pause }) => [route.hasBroken, pause >= 2000]), [[false, false], [true, false], [false, true]]);
  assert.deepEqual([call.hasTriedAll, retire.mock.callCount(), routes.all.map(({ calls, waiting }) => calls + waiting)], [true, 1, [0, 0, 0]]);
});

test("later chunks stay on the route, and are neither waiting nor measured", () => {
  const call = new Itinerary(named("ab"), READ);
  const route = call.enter(0);
  times(5, () => [assert.equal(call.enter(0), route), call.responded(0, 1)]);
  assert.deepEqual([route.calls, route.waiting, route.latency(1)], [1, 0, undefined]);
  call.leave();
  assert.deepEqual([route.calls, route.waiting], [0, 0]);
});

test("a database has the same server in every client, and overflows to the next", () => {
  assert.equal(new Routes(["a1"]).all[0].score("shop"), 0xcaebf4db1cb050d4n);
  const owners = (letters) => times(100, (n) => nameOf(named(letters, true).choose({ database: `db-${n}` }, 0)));
  const before = owners("abc");
  assert.ok(owners("dcba").every((owner, n) => owner === before[n] || owner === "d"));
  assert.match(spread(named("abcd", true), 7, 0), /^(.)\1{6}$/);
  assert.equal(new Set(spread(named("abcd", true), 8, 0)).size, 2);
  assert.equal(spread(named("abcd", true), 4, 0, {}), "abcd");
});

test("ten calls in a second, two waiting calls, or routing by database make a client busy", () => {
  const [slow, fast, waiting, routing] = [named("a"), named("a"), named("ab"), named("a", true)];
  times(20, (n) => slow.noteCall(n * 120));
  times(10, (n) => fast.noteCall(n * 100));
  assert.deepEqual([slow.isBusy(19 * 120), fast.isBusy(900), fast.isBusy(1000)], [false, true, false]);
  assert.deepEqual(times(2, () => (spread(waiting, 1, 0), waiting.noteWaiting(0), waiting.isBusy(0))), [false, true]);
  routing.noteCall(0);
  assert.deepEqual([routing.isBusy(29_999), routing.isBusy(30_000)], [true, false]);
});

/** Returns a busy client with a route to the server "a". `attempt` returns whether a trial was due. */
function discovering(health) {
  const routes = Object.assign(named("a"), { busyUntil: 1e9 });
  const discovery = new Discovery(routes);
  discovery.record(health);
  const attempt = (server, now, more) => {
    const trial = discovery.startTrial(now);
    if (!trial) return false;
    assert.equal(discovery.startTrial(now), undefined);
    Object.assign(trial, { server }, more);
    discovery.endTrial(now);
    return true;
  };
  return { routes, discovery, attempt, servers: () => routes.all.map(({ server }) => server).join("") };
}

test("trials pause longer after each miss, and end when all servers are reached", () => {
  const { discovery, attempt, servers } = discovering({ server: "a", servers: 3 });
  assert.deepEqual([attempt("a", 0), attempt("b", 24), attempt("b", 25, { isUnready: true }), attempt("b", 74)], [true, false, true, false]);
  assert.deepEqual([attempt("b", 75), attempt("c", 75), attempt("d", 9999), servers()], [true, true, false, "abc"]);
  discovery.record({ server: "b", servers: 4 });
  assert.deepEqual([attempt("d", 9999), servers()], [true, "abcd"]);
});

test("there are no trials with an old server, with 32 routes, or in an idle client", () => {
  assert.equal(discovering({}).attempt("b", 0), false);
  const { routes, attempt } = discovering({ server: "a" });
  assert.equal(attempt("b", routes.busyUntil), false);
  times(40, (n) => attempt(`${n}`, 0));
  assert.equal(routes.all.length, 32);
});

test("only additional routes are dropped: after a fault, as a duplicate, or when the client is idle", () => {
  const { routes, discovery, attempt, servers } = discovering({ server: "a" });
  for (const server of "bcdef") attempt(server, 0);
  const [a, b, c, d] = routes.all;
  [a.server, a.hasBroken, b.hasBroken, c.isSilent, d.isUnready] = ["e", true, true, true, true];
  discovery.dropRoutes(routes.busyUntil + 29_999);
  assert.equal(servers(), "ef");
  discovery.dropRoutes(routes.busyUntil + 30_000);
  assert.deepEqual(routes.all, [a]);
});

test("two changes of a connection's server within 5 s reveal a balancer of requests", () => {
  const { routes, discovery, attempt, servers } = discovering({ server: "a" });
  attempt("b", 0);
  const sighting = new Sighting(routes.endpoints[0]);
  const seen = [["a", 0], ["b", 1000], ["b", 1100], ["c", 7000], ["a", 7100], ["b", 20_000]];
  assert.deepEqual(seen.map(([server, now]) => sighting.record({ server }, now)), [false, true, false, true, false, false]);
  discovery.dropRoutes(20_000);
  assert.deepEqual([servers(), attempt("b", 79_999), attempt("b", 80_000)], ["a", false, true]);
});

test("there are no trials while all routes are silent", () => {
  const { routes, attempt } = discovering({ server: "a" });
  routes.all[0].isSilent = true;
  assert.equal(attempt("b", 0), false);
});

test("a moved stream is no failure of its route, and retires no young connection", () => {
  for (const now of [249, 250]) {
    const lease = Object.assign(new Lease(), { connection: { openedAt: 0, retired: false } });
    const call = new Itinerary(named("a"), { isLongLived: true }, lease);
    const route = call.enter(now);
    call.next(failure("DRAINING", { reconnect: "true" }), now);
    assert.deepEqual([route.hasBroken, route.restsUntil, call.hasTriedAll, lease.connection.retired], [false, -Infinity, true, now === 250]);
  }
});
