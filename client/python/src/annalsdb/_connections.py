"""The connections to the peer servers, and the probes that find silent ones. Nothing here waits for a server.

docs/design/client-failover.md describes the rules, which all client libraries share.
"""

import asyncio
import contextvars
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import grpc

from annalsdb._calls import HEALTH_CHECK, PROBE, Method
from annalsdb._multiplex import Multiplexer
from annalsdb._runtimes import run_now

# gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need room.
_MAX_CALLS = 96
_CHECK_INTERVAL_S = 0.1
_PROBE_INTERVAL_S = 1.0
_PROBE_TIMEOUT_S, _MAX_PROBE_TIMEOUT_S = 1.0, 64.0
_MIN_SEARCH_INTERVAL_S = 0.25
CONNECT_TIMEOUT_S = 5.0
# Additional connections are closed, and the checks stop, after this long without a call.
_IDLE_S = 30.0
_NO_RESPONSE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.CANCELLED, grpc.StatusCode.DEADLINE_EXCEEDED)


class Traffic(NamedTuple):
    """Calls share a connection only if they agree in this."""

    is_pipeline: bool = False
    """A pipeline that waits can use up the flow control window of its connection."""
    probe_timeout: float = _PROBE_TIMEOUT_S


@dataclass(eq=False)
class Connection:
    """A gRPC channel to endpoint number `at`."""

    channel: Any
    at: int
    inline: bool
    """Whether it is for the methods that are `Method.inline`."""
    used_at: float
    next_probe_at: float
    multiplexer: Multiplexer
    traffic: Traffic = field(default_factory=Traffic)
    leases: set["Lease"] = field(default_factory=set)
    stubs: dict[Method, Any] = field(default_factory=dict)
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
        self, silent: list[bool], open_channel: Callable[[int, bool], Any], loop: asyncio.AbstractEventLoop | None
    ) -> None:
        """`silent` has an element for each endpoint, and is kept up to date."""
        self._silent, self._open_channel, self._loop = silent, open_channel, loop
        self.all: list[Connection] = []
        """The one that has responded last comes first."""
        self._lock = threading.Lock()
        self._checker: threading.Thread | asyncio.TimerHandle | None = None
        self._used_at = self._responded_at = self._searched_at = 0.0
        self._closed = threading.Event()

    def acquire(self, at: int, method: Method, lease: Lease) -> Connection:
        """Gives `lease` a connection to endpoint number `at`."""
        now = time.monotonic()
        traffic = Traffic(method.is_pipeline, lease.next_probe_timeout(now))
        with self._lock:
            if self._closed.is_set():
                raise ValueError("the client is closed")
            for connection in self.all:
                if connection.at == at and connection.inline == method.inline and connection.accepts(traffic):
                    break
            else:
                connection = self._open(at, method.inline, now)
            connection.leases.add(lease)
            lease.connection, connection.traffic, connection.used_at, self._used_at = connection, traffic, now, now
            if self._checker is None:
                self._start_checks()
        return connection

    def retire(self) -> None:
        """Makes later calls use new connections. Those in flight continue."""
        with self._lock:
            for connection in self.all:
                connection.retired = True

    def close(self) -> list[Any]:
        """Returns the channels for the caller to close."""
        with self._lock:
            self._closed.set()
            closing, self.all = self.all, []
        for connection in closing:
            connection.multiplexer.cancel()
        return [connection.channel for connection in closing]

    def _open(self, at: int, inline: bool, now: float) -> Connection:
        channel = self._open_channel(at, inline)
        multiplexer = Multiplexer(channel, self._loop is not None)
        self.all.append(Connection(channel, at, inline, now, now + _PROBE_INTERVAL_S / 2, multiplexer))
        return self.all[-1]

    def _start_checks(self) -> None:
        def on_thread() -> None:
            while not self._closed.wait(_CHECK_INTERVAL_S) and self._check():
                pass

        def on_loop() -> None:
            if self._check():
                self._start_checks()

        if self._loop:
            self._checker = self._loop.call_later(_CHECK_INTERVAL_S, on_loop, context=contextvars.Context())
        else:
            self._checker = threading.Thread(target=on_thread, name="annals-probes", daemon=True)
            self._checker.start()

    def _check(self) -> bool:
        """Sends probes, and closes silent and unused connections. Returns false once nothing is left to check."""
        with self._lock:
            now = time.monotonic()
            for connection in list(self.all):
                self._update(connection, now)
            closing = [connection for connection in self.all if self._should_close(connection, now)]
            for connection in closing:
                connection.abandoned = bool(connection.leases)
                self.all.remove(connection)
            is_active = not self._closed.is_set() and now - self._used_at <= _IDLE_S
            if is_active:
                self._search(now)
            continues = is_active or any(connection.probe is not None for connection in self.all)
            if not continues:
                self._checker = None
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
            code = connection.probe.code()
            connection.confirmed = is_response(run_now(code) if self._loop else code)
            connection.probe = connection.overdue_at = None
            if connection.confirmed:
                self._silent[connection.at], self._responded_at = False, now
                self.all.remove(connection)
                self.all.insert(0, connection)
            elif not connection.leases:
                connection.retired = True
        elif connection.overdue_at is None and now - connection.probed_at >= connection.traffic.probe_timeout:
            connection.overdue_at, self._silent[connection.at] = now, True

    def _should_close(self, connection: Connection, now: float) -> bool:
        if connection.leases:
            # If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
            return connection.overdue_at is not None and self._responded_at > connection.overdue_at
        if connection.retired or (connection.probe is not None and now - connection.probed_at >= CONNECT_TIMEOUT_S):
            return True
        is_unused = now - connection.used_at >= _IDLE_S
        return is_unused and connection is not next(each for each in self.all if each.at == connection.at)

    def _search(self, now: float) -> None:
        """Probes every endpoint while calls wait on a silent connection, and otherwise those that were silent."""
        overdue = [each.overdue_at for each in self.all if each.leases and each.overdue_at is not None]
        interval = CONNECT_TIMEOUT_S
        if overdue:
            waited = self._searched_at - min(overdue)
            interval = min(max(waited, _MIN_SEARCH_INTERVAL_S), interval) if waited >= 0 else 0
        for at, is_silent in enumerate(self._silent if now - self._searched_at >= interval else ()):
            if overdue or is_silent:
                free = (each for each in self.all if each.at == at and each.probe is None and not each.retired)
                self._probe(next(free, None) or self._open(at, False, now), now)
                self._searched_at = now

    def _probe(self, connection: Connection, now: float) -> None:
        stub = connection.stub(HEALTH_CHECK)
        connection.probe = stub(PROBE) if self._loop else stub.future(PROBE)
        connection.probed_at, connection.next_probe_at = now, now + _PROBE_INTERVAL_S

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


def _serialize(message: Any) -> Any:
    return message.SerializeToString()
