"""Finds the other servers behind the endpoints of a busy client, without I/O or a clock.

docs/design/failures.md#load-balancing has the rules.
"""

import math
from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

from annalsdb._routes import Endpoint, Route, RoutedCall, Routes

# A client is busy if, within the period, it has started this many calls, or had this many waiting at a check.
_BUSY_CALLS, _BUSY_WAITING, _BUSY_PERIOD_S = 10, 2, 1.0
_BUSY_BY_DATABASE_S = 30.0
# Additional routes are dropped this long after the client was last busy.
_IDLE_S = 30.0
_TRIAL_TIMEOUT_S = 1.0
_PAUSE_PER_MISS_S, _MAX_PAUSE_S = 0.025, 10.0
_MAX_ROUTES = 32
# Two changes of a connection's server within the period reveal an HTTP/2 balancer.
_CHANGE_PERIOD_S, _BALANCER_LIFETIME_S = 5.0, 60.0


class ProbeResponse(NamedTuple):
    """What a health check has returned. A proxy sends only the status."""

    server: str | None = None
    servers: int | None = None
    """The number of healthy peer servers in the cluster."""
    is_unready: bool = False


@dataclass
class ServerChanges:
    """Watches the servers that respond on one connection, to recognize an HTTP/2 balancer."""

    server: str | None = None
    changed_at: float = -math.inf

    def record(self, server: str | None, endpoint: Endpoint, now: float) -> bool:
        """Records the server of a probe. Returns whether another probe must show if it changes again."""
        previous, self.server = self.server, server or self.server
        if previous in (None, self.server):
            return False
        is_balancer = now - self.changed_at <= _CHANGE_PERIOD_S or now < endpoint.balances_calls_until
        self.changed_at = now
        if is_balancer:
            endpoint.balances_calls_until = now + _BALANCER_LIFETIME_S
        return not is_balancer


class Discovery:
    """Adds and drops the additional routes. Its owner has the lock, opens the connections and sends the probes."""

    def __init__(self, routes: Routes) -> None:
        self._routes = routes
        self.trial: Route | None = None
        """A route that takes no calls until its first probe has found a new server."""
        self._starts: deque[float] = deque(maxlen=_BUSY_CALLS)
        self._busy_until = self._trial_started_at = self._trial_ended_at = -math.inf
        self._has_named_server = False
        self._servers: int | None = None
        self._misses = self._trials = 0

    def count(self, call: RoutedCall, now: float) -> None:
        """Counts a call, unless this is not its first attempt."""
        if call.is_started:
            return
        call.is_started = True
        self._starts.append(now)
        if self._routes.by_database:
            self._busy_until = now + _BUSY_BY_DATABASE_S
        elif len(self._starts) == _BUSY_CALLS and now - self._starts[0] <= _BUSY_PERIOD_S:
            self._busy_until = max(self._busy_until, self._starts[0] + _BUSY_PERIOD_S)

    def is_busy(self, now: float) -> bool:
        """Returns whether the client has enough calls to spread them."""
        return now < self._busy_until

    def is_settled(self) -> bool:
        """Returns whether nothing is left to drop."""
        return self.trial is None and not self._routes.all[-1].is_additional

    def record(self, route: Route, response: ProbeResponse | None, now: float) -> None:
        """Records a probe on the connection that the reads of a route use. `None` means that it reached no server."""
        route.is_probed = True
        if response is None:
            route.rest(now, is_lost=True)
            return
        route.lead_to(response.server)
        route.is_unready = response.is_unready
        self._has_named_server |= bool(response.server)
        # The count of an unready server is missing or out of date.
        if response.server and not response.is_unready and response.servers != self._servers:
            self._servers, self._misses = response.servers, 0

    def check(self, now: float) -> None:
        """Drops routes, and ends and starts trials."""
        if sum(len(route.waiting) for route in self._routes.all) >= _BUSY_WAITING:
            self._busy_until = max(self._busy_until, now + _BUSY_PERIOD_S)
        reached = self._drop_routes(now)
        if self.trial and (self.trial.is_probed or now - self._trial_started_at >= _TRIAL_TIMEOUT_S):
            self._end_trial(self.trial, reached, now)
        if self.trial is None and self._wants_trial(len(reached), now):
            self._start_trial(now)

    def _drop_routes(self, now: float) -> set[str]:
        """Returns the servers that the remaining routes reach."""
        reached: set[str] = set()
        for route in list(self._routes.all):
            if route.is_additional and not self._is_useful(route, reached, now):
                self._routes.all.remove(route)
                self._misses = 0
            elif route.server and route.reaches_server(now):
                reached.add(route.server)
        return reached

    def _is_useful(self, route: Route, reached: set[str], now: float) -> bool:
        is_needed = now < self._busy_until + _IDLE_S and now >= route.endpoint.balances_calls_until
        return is_needed and route.reaches_server(now) and route.server is not None and route.server not in reached

    def _end_trial(self, trial: Route, reached: set[str], now: float) -> None:
        self.trial, self._trial_ended_at = None, now
        if trial.server and self._is_useful(trial, reached, now):
            self._routes.all.append(trial)
            reached.add(trial.server)
            self._misses = 0
        else:
            self._misses += 1

    def _wants_trial(self, reached: int, now: float) -> bool:
        routes = self._routes.all
        if not (self.is_busy(now) and self._has_named_server) or len(routes) >= _MAX_ROUTES:
            return False
        if all(route.health.is_silent for route in routes) or (self._servers is not None and reached >= self._servers):
            return False
        if any(not route.is_probed and route.reaches_server(now) for route in routes):
            return False  # Its pending probe may find the missing server.
        return now >= self._trial_ended_at + min(self._misses * _PAUSE_PER_MISS_S, _MAX_PAUSE_S)

    def _start_trial(self, now: float) -> None:
        if endpoints := [each for each in self._routes.endpoints if now >= each.balances_calls_until]:
            self.trial, self._trial_started_at = Route(endpoints[self._trials % len(endpoints)], True), now
            self._trials += 1
