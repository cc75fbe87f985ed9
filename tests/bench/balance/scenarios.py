"""The scenarios. Each yields its figures for one library as (row, route, text)."""

import math
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass, field

from driver.application import Application
from driver.fleet import Fleet

from .lanes import MAX_SERVERS, PINNED, SCAN, TENANTS, Clusters, Lane

TASKS_PER_SERVER = 4
SUBSCRIBERS = 40
# A server notices after 10 s that it is cut off.
CUT_OFF_S = 12
# More routes at once would saturate two CPUs.
ROUTES_AT_ONCE = 3
ADDED_TIMEOUT_S = 130
SHARE_WINDOW_S = 3

Figure = tuple[str, str, str]


@dataclass
class Bench:
    """The settings, and the runners of one library, which last until `stack` closes."""

    command: list[str]
    routes: list[str]
    clusters: Clusters
    stack: ExitStack
    reads_per_s: float
    warm_up_s: float
    seconds: float
    _applications: list[Application] = field(default_factory=list)

    def one(self) -> Iterator[Figure]:
        """Throughput of one client on 8 servers, over that on 1."""
        return self._scaling("1 client on 8 servers, over 1 server", clients=1, warm_up_s=self.warm_up_s)

    def sixteen(self) -> Iterator[Figure]:
        """The same with 16 clients."""
        return self._scaling("16 clients on 8 servers, over 1 server", clients=16, warm_up_s=1.5 * self.warm_up_s)

    def lone(self) -> Iterator[Figure]:
        """Mean latency of one small query at a time, on 8 servers of unlimited capacity."""
        [fleet] = self.clusters.plain(1, MAX_SERVERS, math.inf)
        for route in self.routes:
            lane = Lane(route, fleet, self._take(1))
            lane.connect()
            lane.load(tasks=1, query="[:find ?e :where [?e :db/ident :page]]")
            time.sleep(self.warm_up_s / 2)
            yield "A lone call", route, f"{1e6 / lane.rate(self.seconds / 2):,.0f} µs{lane.stop()}"
            fleet.reset(MAX_SERVERS)

    def routing(self) -> Iterator[Figure]:
        """Segment fetches per read, without and with routing, on 4 servers with tenants of twice one cache."""
        fleet = self.clusters.with_tenants(4)
        for route in self.routes:
            lane = self._lane(route, fleet)
            if route != PINNED:
                yield "Segment fetches per read, without routing", route, self._fetches(lane, routed=False)
            yield "Segment fetches per read, with routing", route, self._fetches(lane, routed=route != PINNED)
            fleet.reset(4)

    def faults(self) -> Iterator[Figure]:
        """Throughput kept with one of 4 servers ten times slower, and then cut off."""
        for lanes in self._separate_lanes(self.routes, self.reads_per_s):
            for lane in lanes:
                lane.connect()
            yield from _at_once(self._faults, lanes)

    def added(self) -> Iterator[Figure]:
        """Seconds until 4 added servers have 80% of their share of reads, and of subscriptions."""
        for lanes in self._separate_lanes([route for route in self.routes if route != PINNED], self.reads_per_s / 2):
            for lane in lanes:
                lane.connect(listed=MAX_SERVERS)
                lane.applications[0].watch(SUBSCRIBERS)
            yield from _at_once(self._added, lanes)

    def _scaling(self, row: str, clients: int, warm_up_s: float) -> Iterator[Figure]:
        [fleet] = self.clusters.plain(1, MAX_SERVERS, self.reads_per_s)
        for route in self.routes:
            lane = self._lane(route, fleet)
            lane.connect()
            lane.load(TASKS_PER_SERVER * MAX_SERVERS, clients)
            time.sleep(self.warm_up_s / 2 if route == PINNED else warm_up_s)
            yield row, route, f"{self._rate(lane, self.reads_per_s, '{:.1f}')}{lane.stop()}"
            fleet.reset(MAX_SERVERS, self.reads_per_s)

    def _fetches(self, lane: Lane, routed: bool) -> str:
        def progress(reads: int) -> tuple[float, float]:
            goal = sum(lane.fleet.reads()) + reads
            while (done := sum(lane.fleet.reads())) < goal:
                time.sleep(0.1)
            return done, sum(lane.fleet.metric(r'annals_segments_read_total\{from="(?:disk|store|others)"\}'))

        lane.connect(routed)
        shares = len(lane.applications)
        for index, application in enumerate(lane.applications):
            application.load(4 // shares, databases=TENANTS[index::shares], query=SCAN)
        time.sleep(self.warm_up_s / 2 if routed else 0)
        (reads_before, before), (reads, fetches) = progress(6 * len(TENANTS)), progress(6 * len(TENANTS))
        return f"{(fetches - before) / (reads - reads_before):.2f}{lane.stop()}"

    def _faults(self, lane: Lane) -> Iterator[Figure]:
        fleet, gate = lane.fleet, lane.fleet.gates[0]
        lane.load(TASKS_PER_SERVER * fleet.count)
        time.sleep(self.warm_up_s)
        capacity = gate.reads_per_s
        gate.reads_per_s = capacity / 10
        time.sleep(self.warm_up_s / 2)
        kept = self._rate(lane, fleet.count * capacity, "{:.0%}", 2 * self.seconds)
        gate.reads_per_s = capacity
        yield "Kept with one of 4 servers ten times slower", lane.route, f"{kept}{lane.stop()}"

        lane.load(TASKS_PER_SERVER * fleet.count)
        time.sleep(self.warm_up_s / 2)
        fleet.link.is_cut = True
        fleet.write()
        time.sleep(CUT_OFF_S)
        kept = self._rate(lane, fleet.count * capacity, "{:.0%}")
        if lane.route == PINNED:
            # Its reads would wait for their timeout.
            fleet.reset(fleet.count)
        yield "Kept with one of 4 servers cut off", lane.route, f"{kept}{lane.stop()}"

    def _added(self, lane: Lane) -> Iterator[Figure]:
        fleet, [application], old = lane.fleet, lane.applications, lane.fleet.count
        lane.load(2 * MAX_SERVERS)
        time.sleep(self.warm_up_s)
        started = time.monotonic()
        fleet.scale(MAX_SERVERS)
        application.hosts.add(old, range(old, MAX_SERVERS))

        def has_share(counts: list[float]) -> bool:
            return sum(counts[old:]) >= max(0.8 * sum(counts) * (1 - old / MAX_SERVERS), 1)

        samples = deque([fleet.reads()], maxlen=SHARE_WINDOW_S + 1)
        reads = streams = ""
        while not (reads and streams) and (elapsed_s := time.monotonic() - started) < ADDED_TIMEOUT_S:
            samples.append(fleet.reads())
            if not reads and has_share([new - first for first, new in zip(samples[0], samples[-1], strict=True)]):
                reads = f"{elapsed_s:.0f} s{lane.stop()}"
            if not streams and has_share(fleet.streams()):
                streams = f"{elapsed_s:.0f} s"
            if int(elapsed_s) % 4 == 0:
                fleet.write()
            time.sleep(1)
        # A subscriber that has just moved may need a while to catch up.
        deadline = time.monotonic() + ADDED_TIMEOUT_S
        while (wrong := len(application.wrong_watchers(fleet.writes))) and time.monotonic() < deadline:
            time.sleep(0.5)
        never = f"over {ADDED_TIMEOUT_S} s"
        yield "Added servers have their reads after", lane.route, reads or f"{never}{lane.stop()}"
        # This ends the subscribers.
        application.connect(fleet, [fleet.gates[0].address])
        streams = (streams or never) + (f"; {wrong} with wrong rows" if wrong else "")
        yield "Added servers have their subscriptions after", lane.route, streams

    def _separate_lanes(self, routes: list[str], reads_per_s: float) -> Iterator[list[Lane]]:
        """Yields a few routes at a time. Each has its own applications, and its own cluster with 4 servers."""
        for first in range(0, len(routes), ROUTES_AT_ONCE):
            batch = routes[first : first + ROUTES_AT_ONCE]
            fleets = self.clusters.plain(len(batch), 4, reads_per_s)
            sizes = [4 if route == PINNED else 1 for route in batch]
            applications = iter(self._take(sum(sizes)))
            yield [
                Lane(route, fleet, [next(applications) for _ in range(size)])
                for route, fleet, size in zip(batch, fleets, sizes, strict=True)
            ]

    def _rate(self, lane: Lane, reference: float, template: str, seconds: float | None = None) -> str:
        """Formats the throughput relative to `reference`, and marks it if the CPUs may have limited it.

        The reference is a capacity. A measured one would be too low while a client warms up, and inflate the figure.
        """
        idle_before, total_before = _cpu_ticks()
        rate = lane.rate(seconds or self.seconds)
        idle, total = _cpu_ticks()
        return template.format(rate / reference) + ("†" if idle - idle_before < 0.15 * (total - total_before) else "")

    def _lane(self, route: str, fleet: Fleet) -> Lane:
        return Lane(route, fleet, self._take(fleet.count if route == PINNED else 1))

    def _take(self, count: int) -> list[Application]:
        while len(self._applications) < count:
            self._applications.append(self.stack.enter_context(Application(self.command)))
        return self._applications[:count]


def _at_once(scenario: Callable[[Lane], Iterator[Figure]], lanes: list[Lane]) -> Iterator[Figure]:
    with ThreadPoolExecutor(len(lanes) or 1) as threads:
        for figures in threads.map(lambda lane: list(scenario(lane)), lanes):
            yield from figures


def _cpu_ticks() -> tuple[int, int]:
    """Returns the available and the total time of all CPUs. That of processes with a low priority is available."""
    with open("/proc/stat") as file:
        ticks = [int(word) for word in file.readline().split()[1:9]]
    return ticks[1] + ticks[3] + ticks[4], sum(ticks)


# `added` is last, because it extends a name.
SCENARIOS = {
    scenario.__name__: scenario
    for scenario in (Bench.one, Bench.sixteen, Bench.lone, Bench.routing, Bench.faults, Bench.added)
}
