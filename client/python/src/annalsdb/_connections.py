"""The connections to the peer servers, and the probes that find silent ones. Nothing here waits for a server.

docs/design/failures.md#silent-servers and docs/design/failures.md#load-balancing describe the rules, which all client
libraries share.
"""

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import grpc

from annalsdb._calls import HEALTH_CHECK, PROBE, Method
from annalsdb._checks import Checks
from annalsdb._discovery import Discovery, ProbeResponse, ServerChanges
from annalsdb._multiplex import Multiplexer
from annalsdb._routes import Endpoint, Route, RoutedCall, Routes
from annalsdb._runtimes import run_now

# gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need room.
_MAX_CALLS = 96
_PROBE_INTERVAL_S = 1.0
# A busy client must probe every route within 5 s, although the check that does so can be late.
_ROUTE_PROBE_INTERVAL_S = 4.5
_PROBE_TIMEOUT_S, _MAX_PROBE_TIMEOUT_S = 1.0, 64.0
_MIN_SEARCH_INTERVAL_S = 0.25
CONNECT_TIMEOUT_S = 5.0
# A younger connection is not renewed, so that calls that fail together open one new connection.
_MIN_AGE_S = 0.25
# Additional connections are closed, and the checks stop, after this long without a call.
_IDLE_S = 30.0
# A dropped route keeps a connection for this long after a call, because the next chunk of its result may follow.
_LINGER_S = 2.0
# It tells the server that this client finds new servers itself.
_BALANCED = (("annals-balanced", "1"),)
_NOT_SERVING = 2
_NO_RESPONSE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.DEADLINE_EXCEEDED)


class Traffic(NamedTuple):
    """Calls share a connection only if they agree in this."""

    is_pipeline: bool = False
    """A pipeline that waits can use up the flow control window of its connection."""
    probe_timeout: float = _PROBE_TIMEOUT_S


@dataclass(eq=False)
class Connection:
    """A gRPC channel of a route."""

    channel: Any
    route: Route
    inline: bool
    """Whether it receives streams of responses as `Method.inline` describes. Other calls can use either kind."""
    opened_at: float
    used_at: float
    next_probe_at: float
    multiplexer: Multiplexer
    traffic: Traffic = field(default_factory=Traffic)
    leases: set[Lease] = field(default_factory=set)
    stubs: dict[Method, Any] = field(default_factory=dict)
    changes: ServerChanges = field(default_factory=ServerChanges)
    probe: Any = None
    probed_at: float = 0
    overdue_at: float | None = None
    """When the pending probe exceeded its timeout."""
    confirmed: bool = False
    """Whether a server has responded on it since its last failure."""
    retired: bool = False
    """Whether it takes no more calls."""
    abandoned: bool = False
    """Whether it was closed with calls in flight, because it was silent."""

    def stub(self, method: Method) -> Any:
        """Returns the gRPC callable of a method."""
        if method not in self.stubs:
            self.stubs[method] = getattr(self.channel, method.style)(method.path, _serialize, method.parse)
        return self.stubs[method]

    def renew(self, now: float) -> None:
        """Makes its route use a new connection, which a balancer may send to another server."""
        if not self.retired and now - self.opened_at >= _MIN_AGE_S:
            self.retired, self.route.next_probe_at = True, 0

    def accepts(self, traffic: Traffic) -> bool:
        """Returns whether it can take another call."""
        if self.retired or self.overdue_at is not None:
            return False
        return not self.leases or (self.traffic == traffic and len(self.leases) < _MAX_CALLS)


class Lease:
    """The share of one call in the connection of its current attempt."""

    def __init__(self) -> None:
        self.connection: Connection | None = None
        self.sent: Any = None
        """The gRPC call, unless it blocks."""
        self._probe_timeout, self._raised_at = _PROBE_TIMEOUT_S, 0.0

    @property
    def abandoned(self) -> bool:
        """Whether the latest attempt has lost its connection, because that was silent."""
        return self.connection is not None and self.connection.abandoned

    def next_probe_timeout(self, now: float) -> float:
        """Grows with each abandoned attempt, because on a slow link the call's own data may have delayed the probe."""
        if now - self._raised_at > 2 * _MAX_PROBE_TIMEOUT_S:
            self._probe_timeout = _PROBE_TIMEOUT_S
        if self.abandoned:
            self._probe_timeout, self._raised_at = min(4 * self._probe_timeout, _MAX_PROBE_TIMEOUT_S), now
        return self._probe_timeout

    def release(self) -> None:
        """Ends the attempt. This takes no lock, because the garbage collector may call it."""
        if self.sent is not None:
            self.sent.cancel()
            self.sent = None
        if self.connection:
            self.connection.leases.discard(self)


class Connections:
    """The connections of one event loop, or without a loop, of all threads. It opens as many as the calls need."""

    def __init__(
        self, routes: Routes, open_channel: Callable[[Endpoint, bool], Any], loop: asyncio.AbstractEventLoop | None
    ) -> None:
        self._routes, self._discovery = routes, Discovery(routes)
        self._open_channel, self._loop = open_channel, loop
        self.all: list[Connection] = []
        """Calls take the first of their route that accepts them."""
        self._lock = threading.Lock()
        self._checks: Checks | None = None
        self._used_at = self._searched_at = 0.0
        self._answered_probe_at = 0.0
        """When the latest probe that has a response was sent."""
        self._is_closed = False

    def acquire(self, call: RoutedCall, method: Method, lease: Lease) -> Connection:
        """Gives `lease` a connection of the route that suits the call."""
        now = time.monotonic()
        traffic = Traffic(method.is_pipeline, lease.next_probe_timeout(now))
        any_kind = method.style != "unary_stream" or self._loop is not None
        with self._lock:
            if self._is_closed:
                raise ValueError("the client is closed")
            if call.route and call.route not in self._routes.all and not self._first_of(call.route):
                call.leave_route()
            self._discovery.count(call, now)
            route = self._routes.assign(call, now)
            for connection in self.all:
                is_suitable = connection.route is route and (any_kind or connection.inline == method.inline)
                if is_suitable and connection.accepts(traffic):
                    break
            else:
                connection = self._open(route, method.inline or not method.streams, now)
            connection.leases.add(lease)
            lease.connection, connection.traffic, connection.used_at, self._used_at = connection, traffic, now, now
            if self._checks is None:
                self._checks = Checks(self._check, self._finish_probes, self._loop)
        return connection

    def fail_over(self, call: RoutedCall, requested_delay: float, now: float) -> float:
        """Takes a call off the route on which it has failed. Returns the pause before its next attempt."""
        with self._lock:
            return self._routes.fail_over(call, requested_delay, now)

    def probe_metadata(self, now: float) -> Any:
        """Returns the headers of a health check."""
        return _BALANCED if self._discovery.is_busy(now) else None

    def retire(self) -> None:
        """Makes later calls use new connections. Those in flight continue."""
        with self._lock:
            for connection in self.all:
                connection.retired = True

    def close(self) -> list[Any]:
        """Returns the channels for the caller to close."""
        with self._lock:
            self._is_closed = True
            closing, self.all = self.all, []
            if self._checks:
                self._checks.stop()
        for connection in closing:
            connection.multiplexer.cancel()
            if connection.probe is not None:
                with suppress(RuntimeError):  # The loop is closed.
                    connection.probe.cancel()
        return [connection.channel for connection in closing]

    def _open(self, route: Route, inline: bool, now: float) -> Connection:
        channel = self._open_channel(route.endpoint, inline and not self._loop)
        multiplexer = Multiplexer(channel, self._loop is not None)
        self.all.append(Connection(channel, route, inline, now, now, now + _PROBE_INTERVAL_S / 2, multiplexer))
        return self.all[-1]

    def _first_of(self, route: Route) -> Connection | None:
        """Returns the connection that the reads of a route use."""
        return next((each for each in self.all if each.route is route and not each.retired), None)

    def _check(self) -> bool:
        """Sends probes, and closes silent and unused connections. Returns false once nothing is left to check."""
        with self._lock:
            if self._is_closed:
                return False
            now = time.monotonic()
            for connection in list(self.all):
                self._update(connection, now)
            self._discover(now)
            closing = [connection for connection in self.all if self._should_close(connection, now)]
            for connection in closing:
                connection.abandoned = bool(connection.leases)
                self.all.remove(connection)
            if is_active := now - self._used_at <= _IDLE_S:
                self._search(now)
            is_probing = any(connection.probe is not None for connection in self.all)
            if not (continues := is_active or is_probing or not self._discovery.is_settled()):
                self._checks = None
        for connection in closing:
            self._close(connection)
        return continues

    def _update(self, connection: Connection, now: float) -> None:
        connection.multiplexer.check(now)
        if connection.leases:
            connection.used_at = self._used_at = now
        if connection.probe is None:
            if connection.leases and now >= connection.next_probe_at:
                self._probe(connection, now)
        elif connection.probe.done():
            self._end_probe(connection, now)
        elif connection.overdue_at is None and now - connection.probed_at >= connection.traffic.probe_timeout:
            connection.overdue_at, connection.route.health.is_silent = now, True

    def _end_probe(self, connection: Connection, now: float) -> None:
        route, response = connection.route, _response_of(connection.probe, self._loop is not None)
        connection.confirmed, connection.probe, connection.overdue_at = response is not None, None, None
        if response is not None:
            if route.health.is_silent:
                self.all.remove(connection)
                self.all.insert(0, connection)
            route.health.is_silent = False
            self._answered_probe_at = max(self._answered_probe_at, connection.probed_at)
            if connection.changes.record(response.server, route.endpoint, now):
                route.next_probe_at = now
        if connection is self._first_of(route):
            self._discovery.record(route, response, now)
        if response is None and not connection.leases:
            connection.retired = True

    def _discover(self, now: float) -> None:
        """Finds out where the routes of a busy client lead, and carries out its trials."""
        previous = self._discovery.trial
        self._discovery.check(now)
        trial = self._discovery.trial
        if previous and previous is not trial and previous not in self._routes.all:
            for connection in self.all:
                connection.retired |= connection.route is previous
        if self._discovery.is_busy(now):
            for route in filter(None, (*self._routes.all, trial)):
                self._probe_route(route, now)

    def _probe_route(self, route: Route, now: float) -> None:
        connection = self._first_of(route)
        if now >= route.next_probe_at or (connection and not connection.probed_at):
            route.next_probe_at = now + _ROUTE_PROBE_INTERVAL_S
            connection = connection or self._open(route, True, now)
            if connection.probe is None:
                self._probe(connection, now)

    def _should_close(self, connection: Connection, now: float) -> bool:
        if connection.leases:
            # If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
            return connection.overdue_at is not None and self._answered_probe_at >= connection.overdue_at
        if connection.retired or (connection.probe is not None and now - connection.probed_at >= CONNECT_TIMEOUT_S):
            return True
        route, unused_s = connection.route, now - connection.used_at
        if route not in self._routes.all and route is not self._discovery.trial:
            return unused_s >= _LINGER_S
        return unused_s >= _IDLE_S and connection is not self._first_of(route)

    def _search(self, now: float) -> None:
        """Probes every route while calls wait on a silent connection, and otherwise the silent and unready ones."""
        overdue = [each.overdue_at for each in self.all if each.leases and each.overdue_at is not None]
        interval = CONNECT_TIMEOUT_S
        if overdue:
            waited = self._searched_at - min(overdue)
            interval = min(max(waited, _MIN_SEARCH_INTERVAL_S), interval) if waited >= 0 else 0
        for route in self._routes.all if now - self._searched_at >= interval else ():
            if overdue or route.health.is_silent or route.is_unready:
                free = (each for each in self.all if each.route is route and each.probe is None and not each.retired)
                self._probe(next(free, None) or self._open(route, True, now), now)
                self._searched_at = now

    def _probe(self, connection: Connection, now: float) -> None:
        stub = connection.stub(HEALTH_CHECK)
        connection.probe = (stub if self._loop else stub.future)(PROBE, metadata=self.probe_metadata(now))
        connection.probed_at, connection.next_probe_at = now, now + _PROBE_INTERVAL_S

    def _finish_probes(self) -> None:
        """Waits until each probe has ended or is overdue."""
        for connection in list(self.all):
            if (probe := connection.probe) is not None:
                with suppress(grpc.FutureTimeoutError, grpc.FutureCancelledError):
                    probe.exception(max(connection.probed_at + _PROBE_TIMEOUT_S - time.monotonic(), 0))

    def _close(self, connection: Connection) -> None:
        if not self._loop:
            connection.channel.close()
            return
        # Some versions of grpc.aio find only those calls of a channel that a task is waiting for.
        for call in (connection.probe, *(lease.sent for lease in list(connection.leases))):
            if call is not None:
                call.cancel()
        connection.multiplexer.cancel()
        run_now(connection.channel.close())


def is_response(code: grpc.StatusCode) -> bool:
    """Returns whether the status of a probe shows that the other side is alive. A proxy may not route the method."""
    return code not in _NO_RESPONSE


def _response_of(probe: Any, is_async: bool) -> ProbeResponse | None:
    """Reads a probe that has ended. Returns `None` if it has reached no server."""
    code = run_now(probe.code()) if is_async else probe.code()
    if code != grpc.StatusCode.OK:
        return ProbeResponse() if is_response(code) else None
    headers = run_now(probe.initial_metadata()) if is_async else probe.initial_metadata()
    status = run_now(probe.__await__()) if is_async else probe.result()
    found = dict(iter(headers or ()))
    servers = found.get("annals-servers", "")
    is_unready = status is not None and status.value == _NOT_SERVING
    return ProbeResponse(found.get("annals-server"), int(servers) if servers.isdecimal() else None, is_unready)


def _serialize(message: Any) -> Any:
    return message.SerializeToString()
