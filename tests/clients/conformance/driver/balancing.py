"""The cases `balancing/…`, for docs/design/failures.md#load-balancing.

They wait for shares of the load, and never check a speed.
"""

import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from .application import Application
from .fleet import DATABASE, READ, WRITES, Fleet, obstacle
from .runner import RunnerLost

SERVERS = 4
# The capacity of each server keeps the load light.
READS_PER_S = 25
WAIT_TIMEOUT_S = 120
QUOTIENTS = "[:find ?q :in $ ?count ?divisor :where [(range ?count) [?n ...]] [(quot ?n ?divisor) ?q]]"
SEVERAL_CHUNKS = 50_000


def selected(is_selected: Callable[[str], bool]) -> list[str]:
    """Returns the ids of the cases to run, and reports those that this host cannot run."""
    ids = []
    for case in filter(is_selected, CASES):
        if reason := obstacle(case.removeprefix("balancing/").removesuffix("-small-results")):
            print(f"SKIPPED {case}: {reason}")
        else:
            ids.append(case)
    return ids


def run(ids: list[str], directory: Path, command: list[str], verbose: bool) -> int:
    """Runs cases on a cluster of their own, and returns how many have failed."""
    failed = 0
    with Fleet(directory, SERVERS) as fleet:
        fleet.start(SERVERS)
        for case in ids:
            started = time.monotonic()
            fleet.reset(SERVERS, READS_PER_S)
            with Application(command) as application:
                try:
                    CASES[case](fleet, application)
                    application.runner.await_exit()
                except (AssertionError, RunnerLost) as failure:
                    print(f"FAILED {case}: {failure}", flush=True)
                    failed += 1
            if verbose:
                print(f"{case}: {time.monotonic() - started:.1f} s", flush=True)
    return failed


def idle(fleet: Fleet, application: Application) -> None:
    """A client that makes a few calls does not look for more servers."""

    # A stalled host makes a client open another connection, so it gets several tries.
    def connections() -> int:
        before = sum(gate.accepted for gate in fleet.gates)
        application.connect(fleet, fleet.endpoints_of("layer-4"))
        for _ in range(3):
            application.call("query", query=READ)
            time.sleep(0.7)
        return sum(gate.accepted for gate in fleet.gates) - before

    _await("a client opens only one connection", connections, lambda count: count == 1)


def spread(route: str, fleet: Fleet, application: Application) -> None:
    """One busy client uses every server."""
    application.connect(fleet, fleet.endpoints_of(route))
    application.load(tasks=8)
    _await_even_reads(fleet, application)
    _stop_load(application)


def http2_small_results(fleet: Fleet, application: Application) -> None:
    """HAProxy opens a connection for each stream, so small results need unary calls. Those change no outcome."""
    application.connect(fleet, fleet.endpoints_of("http2"))

    def divide(count: int, divisor: int = 1) -> dict[str, Any]:
        arguments = [{"long": str(count)}, {"long": str(divisor)}]
        application.runner.send({"op": "query", "db": DATABASE, "query": QUOTIENTS, "args": arguments})
        return application.runner.receive()

    def calls(method: str) -> float:
        return sum(fleet.metric(rf'annals_calls_total\{{method="[^"]*{method}"[^}}]*\}}'))

    def unary_calls() -> float:
        before = calls("ReadChunk")
        for count in range(20):
            assert len((response := divide(count))["ok"]) == count, f"expected {count} rows, got {response}"
        return calls("ReadChunk") - before

    _await("20 small results take 20 unary calls", unary_calls, lambda count: count >= 20, pause_s=0)
    assert (response := divide(1, 0)).get("error", {}).get("code") == "DIVISION_BY_ZERO", f"got {response}"
    before = calls(r"QueryService/\w+")
    for _ in range(2):
        numbers = [int(*row[0].values()) for row in divide(SEVERAL_CHUNKS)["ok"]]
        assert sorted(numbers) == [*range(SEVERAL_CHUNKS)], f"a result that has grown has {len(numbers)} wrong rows"
    _await("a result has needed a second call", lambda: calls(r"QueryService/\w+") - before, lambda count: count > 2)


def slow_server(fleet: Fleet, application: Application) -> None:
    """With so few tasks, the slow server still responds to probes in time, so it does not count as silent."""
    fleet.gates[0].reads_per_s = READS_PER_S / 5
    application.connect(fleet, fleet.endpoints_of("list"))
    application.load(tasks=4)
    _await_reads(fleet, application, "the slow server has under 15%", lambda shares: shares[0] < 0.15)
    _stop_load(application)


def routing(fleet: Fleet, application: Application) -> None:
    """Clients agree on the server of each database, until it has too many reads."""
    application.connect(fleet, fleet.endpoints_of("layer-4"), routed=True)
    homes: list[int] = []
    while len(set(homes)) < 2:
        assert len(homes) < 12, "all databases are read on the same server"
        fleet.create(database := f"tenant-{len(homes)}")
        application.load(tasks=1, clients=3, databases=[database])
        shares = _await_reads(fleet, application, "one server has all", lambda shares: max(shares) == 1, reads=40)
        homes.append(shares.index(1))
        _stop_load(application)
    application.connect(fleet, fleet.endpoints_of("list"), routed=True)
    application.load(tasks=20, databases=[database])
    # The first reads can be spread because the client does not know the servers yet.
    for _ in range(2):
        _await_reads(fleet, application, "no server has 85%", lambda shares: max(shares) < 0.85, reads=50)
    _stop_load(application)


def cut_off_in_list(fleet: Fleet, application: Application, level: str = "") -> None:
    """A client leaves a server that cannot get a transaction which its reads must include."""
    application.connect(fleet, fleet.endpoints_of("list"), level=level)
    application.load(tasks=4)
    _await_even_reads(fleet, application)
    fleet.link.is_cut = True
    fleet.write()
    _await_reads(fleet, application, "the cut-off server has none", lambda shares: shares[0] == 0)
    _stop_load(application)


def cut_off_behind_balancer(fleet: Fleet, application: Application) -> None:
    """The server sends away a client that is not busy, and has no other way to learn of a later transaction."""
    fleet.balanced = fleet.gates[:1]
    application.connect(fleet, fleet.endpoints_of("layer-4"), level="session")
    application.call("query", query=READ)
    fleet.balanced = fleet.gates
    fleet.link.is_cut = True
    fleet.write()
    rows = partial(application.call, "query", query=WRITES)
    for _ in range(4):
        _await("the reader sees the write", rows, lambda found: len(found) == fleet.writes)


def lagging_server(fleet: Fleet, application: Application) -> None:
    """By default, a read includes the write of another client, although its server receives that late."""
    application.connect(fleet, fleet.endpoints_of("list", 1))
    fleet.link.delay_s = 0.3
    for _ in range(3):
        fleet.write()
        found = application.call("query", query=WRITES)
        assert len(found) == fleet.writes, f"the read has {len(found)} of {fleet.writes} writes"
    application.call("live", min_interval_ms=0)
    for name in "abc":
        fleet.write()
        application.call("subscribe", name=name, kind="query", query=WRITES)
        found = application.call("next", name=name)["rows"]
        assert len(found) == fleet.writes, f"the first snapshot has {len(found)} of {fleet.writes} writes"


def added_server_reads(fleet: Fleet, application: Application) -> None:
    """A busy client finds a new server behind a balancer of connections."""
    fleet.scale(SERVERS - 1)
    application.connect(fleet, fleet.endpoints_of("layer-4"))
    application.load(tasks=8)
    _await_even_reads(fleet, application)
    fleet.scale(SERVERS)
    _await_even_reads(fleet, application)
    _stop_load(application)


def added_server_subscriptions(fleet: Fleet, application: Application) -> None:
    """Subscriptions move to a new server during writes, and each receives every row once."""
    fleet.scale(2)
    application.connect(fleet, fleet.endpoints_of("layer-4"))
    application.watch(clients=18)
    fleet.scale(3)

    def streams() -> list[float]:
        fleet.write()
        return fleet.streams()

    _await("the added server has half of its share of streams", streams, lambda counts: counts[-1] >= 3)
    fleet.write()
    wrong = partial(application.wrong_watchers, fleet.writes)
    _await(f"every subscriber has added {fleet.writes} rows", wrong, lambda found: not found)


def _await_even_reads(fleet: Fleet, application: Application) -> None:
    _await_reads(fleet, application, "every server has a tenth", lambda shares: min(shares) >= 0.1)


def _await_reads(
    fleet: Fleet, application: Application, what: str, holds: Callable[[list[float]], bool], reads: int = 100
) -> list[float]:
    """Returns the first shares of the servers, among so many consecutive reads, for which the condition holds."""

    def shares() -> list[float]:
        before = fleet.reads()
        goal = application.finished() + reads
        outcomes = partial(application.call, "load_counts", stop=False)
        _await("the load makes progress", outcomes, lambda counts: counts.get("ok", 0) >= goal, pause_s=0.1)
        counts = [new - old for old, new in zip(before, fleet.reads(), strict=True)]
        return [count / sum(counts) for count in counts]

    return _await(f"{what} of the reads", shares, holds, pause_s=0)


def _await[T](what: str, observe: Callable[[], T], holds: Callable[[T], bool], pause_s: float = 0.3) -> T:
    deadline = time.monotonic() + WAIT_TIMEOUT_S
    while not holds(seen := observe()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}\n    got {seen}"
        time.sleep(pause_s)
    return seen


def _stop_load(application: Application) -> None:
    failures = application.stop_load()
    assert not failures, f"reads have failed: {failures}"


CASES: dict[str, Callable[[Fleet, Application], None]] = {
    "balancing/idle": idle,
    "balancing/list": partial(spread, "list"),
    "balancing/name": partial(spread, "name"),
    "balancing/layer-4": partial(spread, "layer-4"),
    "balancing/http2": partial(spread, "http2"),
    "balancing/http2-small-results": http2_small_results,
    "balancing/slow-server": slow_server,
    "balancing/routing": routing,
    "balancing/cut-off-in-list": cut_off_in_list,
    "balancing/cut-off-in-list-session": partial(cut_off_in_list, level="session"),
    "balancing/lagging-server": lagging_server,
    "balancing/cut-off-behind-balancer": cut_off_behind_balancer,
    "balancing/added-server-reads": added_server_reads,
    "balancing/added-server-subscriptions": added_server_subscriptions,
}
