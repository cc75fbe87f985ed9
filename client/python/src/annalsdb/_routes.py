"""Chooses the server for each call, without I/O or a clock. docs/design/failures.md#load-balancing has the rules."""

import itertools
import random
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from operator import attrgetter

# A route that has failed is skipped for this long, unless all have failed.
_REST_S = 5.0
BACKOFF_FIRST_S, _BACKOFF_MAX_S = 0.05, 1.0
_LATENCY_READS, _LATENCY_LIFETIME_S = 4, 3.0
# Latencies below this multiple of the typical one, plus the margin, count as equal.
_SLOWNESS_FACTOR, _SLOWNESS_MARGIN_S = 3, 0.001
# A database overflows from a route whose waiting calls reach the margin plus this multiple of the mean.
_OVERFLOW_FACTOR, _OVERFLOW_MARGIN = 1.5, 4
_UINT64 = 2**64 - 1
_TURN = attrgetter("turn")


@dataclass
class Health:
    """Why calls avoid a route."""

    is_silent: bool = False
    resting_until: float = 0


@dataclass(eq=False)
class Endpoint:
    """An address of the profile, and what is known of it. It outlives event loops and forks."""

    address: str
    health: Health = field(default_factory=Health)
    """That of its first route."""
    balances_calls_until: float = 0
    """Until when it counts as an HTTP/2 balancer, which chooses a server for each call."""


class Route:
    """The way to one server: an endpoint, with connections of its own."""

    def __init__(self, endpoint: Endpoint, is_additional: bool) -> None:
        self.endpoint, self.is_additional = endpoint, is_additional
        self.health = Health() if is_additional else endpoint.health
        self.server: str | None = None
        self.is_probed = self.is_unready = False
        self.next_probe_at = 0.0
        """When a busy client probes it."""
        self.lost_until = 0.0
        """Until when its server counts as not reached, because that has gone or has sent the client away."""
        self.waiting: set[RoutedCall] = set()
        self.streams: set[RoutedCall] = set()
        self.turn = random.random()
        """Of routes with equal cost, the lowest is next."""
        self._latencies: tuple[float, ...] = ()
        self.latency = self.latency_expires_at = 0.0
        """The shortest time to the first response among its recent reads. It is unknown once it has expired."""

    def cost(self, unit: float, now: float) -> float:
        """Returns the cost of another call, which is at least 1. Each `unit` of latency adds one to the slowness."""
        return (len(self.waiting) + 1) * (1 + self.latency // unit if now < self.latency_expires_at else 1)

    def record_read(self, seconds: float, now: float) -> None:
        """Records the time to the first response of a read. This needs no lock, because a lost sample does no harm."""
        latencies = self._latencies = (*self._latencies[1 - _LATENCY_READS :], seconds)
        if len(latencies) == _LATENCY_READS:
            self.latency, self.latency_expires_at = min(latencies), now + _LATENCY_LIFETIME_S

    def rest(self, now: float, is_lost: bool) -> None:
        """Makes calls avoid it after a failure."""
        self.health.resting_until = now + _REST_S
        if is_lost:
            self.lost_until = now + _REST_S

    def lead_to(self, server: str | None) -> None:
        """Records its server. The failures and the latency of another one no longer count."""
        if self.server not in (None, server):
            self.health.resting_until = self.lost_until = self.latency_expires_at = 0
            self._latencies = ()
        self.server = server

    def reaches_server(self, now: float) -> bool:
        """Returns whether it leads to a server that takes calls, as far as is known."""
        return not (self.health.is_silent or self.is_unready or now < self.lost_until)


class RoutedCall:
    """The route of one call, and those that it has tried."""

    def __init__(self, database: str | None = None, is_stream: bool = False) -> None:
        """`database` is set for a read. `is_stream` means a live session, `follow` or a pipeline."""
        self.database, self.is_stream = database, is_stream
        self.route: Route | None = None
        """It stays the same until an attempt fails, so that the later chunks of a result reach the same server."""
        self.is_started = self.has_response = False
        self.sent_at = 0.0
        self.rounds = 0
        """How often it has failed on all routes since its latest result."""
        self.tried: set[Route] = set()
        self.not_before: dict[Route, float] = {}

    def responded(self, now: float) -> None:
        """Records a response."""
        if self.route and not self.has_response:
            self.has_response = True
            self.route.waiting.discard(self)
            if self.database is not None:
                self.route.record_read(now - self.sent_at, now)

    def progressed(self) -> None:
        """Forgets the failures, because the call has produced a result."""
        if self.rounds or self.tried:
            self.rounds, self.tried, self.not_before = 0, set(), {}

    def release(self) -> None:
        """Ends an attempt. This takes no lock, because the garbage collector may call it."""
        if self.route:
            (self.route.streams if self.is_stream else self.route.waiting).discard(self)

    def leave_route(self) -> None:
        """Makes the next attempt choose again."""
        self.release()
        self.route, self.has_response = None, False


class Routes:
    """The routes of one event loop, or of all threads. Its owner has the lock."""

    def __init__(self, endpoints: Sequence[Endpoint], by_database: bool) -> None:
        self.endpoints, self.by_database = endpoints, by_database
        self.all = [Route(endpoint, is_additional=False) for endpoint in endpoints]
        """The additional routes come last, oldest first."""
        self._turns = itertools.count(1)

    def assign(self, call: RoutedCall, now: float) -> Route:
        """Returns the route for the next attempt of a call, and counts the call as its load."""
        route = call.route = call.route or self._choose(call, now)
        if call.is_stream:
            route.streams.add(call)
        elif not call.has_response:
            route.waiting.add(call)
            call.sent_at = now
        return route

    def fail_over(self, call: RoutedCall, requested_delay: float, now: float) -> float:
        """Takes a call off the route on which it has failed. Returns the pause before its next attempt."""
        if call.route:
            call.tried.add(call.route)
            if requested_delay:
                call.not_before[call.route] = now + requested_delay * random.uniform(1, 1.5)
        call.leave_route()
        backoff, responsive = 0.0, self._responsive()
        if call.tried.issuperset(responsive):
            call.rounds, call.tried = call.rounds + 1, set()
            backoff = random.uniform(0.5, 1) * min(BACKOFF_FIRST_S * 2.0 ** min(call.rounds - 1, 8), _BACKOFF_MAX_S)
        return max(backoff, min(call.not_before.get(each, now) for each in responsive if each not in call.tried) - now)

    def _choose(self, call: RoutedCall, now: float) -> Route:
        if len(self.all) == 1:
            return self.all[0]
        if call.is_stream:
            return min(self._candidates(call, now), key=lambda route: (len(route.streams), random.random()))
        if self.by_database and call.database is not None:
            return _home_of(call.database, self._candidates(call, now))
        return self._cheapest(call, now)

    def _cheapest(self, call: RoutedCall, now: float) -> Route:
        known = sorted([route.latency for route in self.all if now < route.latency_expires_at])
        typical = min(known[(len(known) - 1) // 2], 2 * known[0]) if known else 0
        unit = _SLOWNESS_FACTOR * typical + _SLOWNESS_MARGIN_S
        # Nothing beats the next route in turn if it is idle and healthy, which spares a lone call the comparison.
        route = min(self.all, key=_TURN)
        is_avoided = route.health.is_silent or route.is_unready or now < route.health.resting_until
        if is_avoided or call.tried or call.not_before or route.cost(unit, now) > 1:
            route = min(self._candidates(call, now), key=lambda each: (each.cost(unit, now), each.turn))
        route.turn = next(self._turns)
        return route

    def _candidates(self, call: RoutedCall, now: float) -> list[Route]:
        routes = self._responsive()
        if call.tried or call.not_before:
            routes = [route for route in routes if route not in call.tried] or routes
            routes = [route for route in routes if call.not_before.get(route, now) <= now] or routes
        routes = [route for route in routes if not route.is_unready] or routes
        return [route for route in routes if route.health.resting_until <= now] or routes

    def _responsive(self) -> list[Route]:
        """A silent route is no part of a round unless all are silent, because each attempt on it takes seconds."""
        return [route for route in self.all if not route.health.is_silent] or self.all


def _home_of(database: str, routes: list[Route]) -> Route:
    """Rendezvous hashing with bounded load. The route with the lowest load is always below the bound."""
    loads = {route: len(route.waiting) for route in routes}
    bound = _OVERFLOW_MARGIN + _OVERFLOW_FACTOR * sum(loads.values()) / len(loads)
    return max((x for x in routes if loads[x] < bound), key=lambda x: score(x.server or x.endpoint.address, database))


@lru_cache(maxsize=8192)
def score(server: str, database: str) -> int:
    """Returns FNV-1a, followed by the finalizer of SplitMix64. All client libraries agree on it."""
    x = 0xCBF29CE484222325
    for byte in f"{server}/{database}".encode():
        x = (x ^ byte) * 0x100000001B3 & _UINT64
    x = (x ^ x >> 30) * 0xBF58476D1CE4E5B9 & _UINT64
    x = (x ^ x >> 27) * 0x94D049BB133111EB & _UINT64
    return x ^ x >> 31
