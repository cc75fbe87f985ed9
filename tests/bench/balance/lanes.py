"""One library on one route, and the clusters on which lanes run."""

import math
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from random import randbytes

from driver.application import Application
from driver.fleet import DATABASE, READ, Fleet

PINNED = "pinned"
MAX_SERVERS = 8
TIMEOUT_MS = 20_000
# Servers learn of each other from the cluster status.
SETTLING_S = 3
TENANTS = [f"tenant-{number}" for number in range(32)]
TENANT_ROWS = 100
# It reads nearly all of a tenant's data. It does so by entity, because frequently read attributes have another cache.
SCAN = "[:find (count ?v) :with ?v :where [?e :write/n] [?e ?a ?v]]"


@dataclass
class Lane:
    """The clients of one route. `PINNED` has one application for each server, and the other routes have one in all."""

    route: str
    fleet: Fleet
    applications: list[Application]

    def connect(self, routed: bool = False, listed: int | None = None) -> None:
        """`listed` is the number of servers in a list or in HAProxy, if more than are running."""
        for application, gate in zip(self.applications, self.fleet.gates, strict=False):
            endpoints = [gate.address] if self.route == PINNED else self.fleet.endpoints_of(self.route, listed)
            application.connect(self.fleet, endpoints, routed, TIMEOUT_MS)
            # A new process takes a while over its first call.
            application.call("query", query=READ)

    def load(self, tasks: int, clients: int = 1, databases: Sequence[str] = (DATABASE,), query: str = READ) -> None:
        """Divides `tasks` among the clients, and the clients among the applications."""
        shares = len(self.applications)
        each = math.ceil(clients / shares)
        for application in self.applications:
            application.load(math.ceil(tasks / shares / each), each, databases, query)

    def rate(self, seconds: float) -> float:
        """Returns the successful reads per second."""
        before = [(application.finished(), time.monotonic()) for application in self.applications]
        time.sleep(seconds)
        after = [(application.finished(), time.monotonic()) for application in self.applications]
        return sum((new - old) / (end - start) for (old, start), (new, end) in zip(before, after, strict=True))

    def stop(self) -> str:
        """Ends the load, and returns the text to append to a figure if reads have failed."""
        failures = sum((Counter(application.stop_load()) for application in self.applications), Counter[str]())
        return "".join(f"; {count} {code}" for code, count in failures.items())


class Clusters:
    """Starts each cluster when it is first needed. Those that are not in use keep only their transactor."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self._plain: list[Fleet] = []
        self._tenants: Fleet | None = None

    def plain(self, clusters: int, servers: int, reads_per_s: float) -> list[Fleet]:
        """Returns so many clusters, each with so many servers of this capacity."""
        while len(self._plain) < clusters:
            self._plain.append(self._start(f"cluster-{len(self._plain)}"))
        return self._use(self._plain[:clusters], servers, reads_per_s)

    def with_tenants(self, servers: int) -> Fleet:
        """Returns a cluster with `TENANTS`, whose segments are together twice as large as the cache of a server."""
        if not self._tenants:
            fleet = self._tenants = self._start("tenants", "[index]\nthreshold_bytes = 65536")
            for tenant in TENANTS:
                rows = " ".join(f'{{:write/n {n} :db/doc "{randbytes(1000).hex()}"}}' for n in range(TENANT_ROWS))
                fleet.create(tenant)
                fleet.annals("transact", tenant, input=f"[{rows}]")
            time.sleep(SETTLING_S)
            fleet.scale(0)
            fleet.scale(2)
            for tenant in TENANTS:
                fleet.annals("query", tenant, SCAN)
            cached_bytes = fleet.metric(r'annals_cache_bytes\{tier="memory"\}')[1]
            fleet.scale(0)
            fleet.configure_peers(f"[cache]\nmemory = {cached_bytes / 2:.0f}")
        return self._use([self._tenants], servers, math.inf)[0]

    def _start(self, name: str, transactor_settings: str = "") -> Fleet:
        fleet = self._stack.enter_context(Fleet(self._directory / name, MAX_SERVERS))
        fleet.start(2, transactor_settings)
        return fleet

    def _use(self, fleets: list[Fleet], servers: int, reads_per_s: float) -> list[Fleet]:
        has_changed = any(fleet.count != servers or fleet.link.is_cut for fleet in fleets)
        for fleet in filter(None, [*self._plain, self._tenants]):
            fleet.reset(servers if fleet in fleets else 0, reads_per_s)
        time.sleep(SETTLING_S if has_changed else 0)
        return fleets
