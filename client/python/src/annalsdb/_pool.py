"""The endpoints of a client, and the retry policy. Both clients use it."""

import asyncio
import ipaddress
import math
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import grpc

from annalsdb._calls import HEALTH_CHECK, MESSAGE_BYTES, PROBE, READ, READ_CHUNK, Call, Method, Read
from annalsdb._connections import CONNECT_TIMEOUT_S, Connections, Lease, is_response
from annalsdb._errors import (
    AnnalsError,
    Forbidden,
    Interrupted,
    Unavailable,
    found_no_connection,
    from_rpc,
    is_from_annals,
    unreachable,
)
from annalsdb._multiplex import CROWDED_CALLS, Request, ShortReads
from annalsdb._outcomes import is_final, is_unanswered, rejects_stream
from annalsdb._pending_reads import PendingReads
from annalsdb._profile import Profile
from annalsdb._routes import BACKOFF_FIRST_S, Endpoint, RoutedCall, Routes
from annalsdb._runtimes import run_now, support_gevent, watch_forks

_CERTIFICATE_CHECK_S = 1.0
_CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES),
    ("grpc.keepalive_time_ms", 5000),
    # Probes find a silent server much sooner. On a slow link, a ping waits behind the data that was sent before it.
    ("grpc.keepalive_timeout_ms", 20_000),
    ("grpc.http2.ping_timeout_ms", 20_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Despite its name, this is the connect timeout.
    ("grpc.min_reconnect_backoff_ms", int(CONNECT_TIMEOUT_S * 1000)),
    # Otherwise all channels of the process to one endpoint share a connection.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.service_config", '{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}'),
    # By default, a channel whose servers have all been replaced keeps their addresses for up to 30 s.
    ("grpc.dns_min_time_between_resolutions_ms", 500),
)
# gRPC would send even a connection to this host through `$https_proxy`.
_LOOPBACK_OPTIONS = (("grpc.enable_http_proxy", 0),)
_INLINE_OPTIONS = (("SingleThreadedUnaryStream", 1),)
# A result stream holds one of the server's 256 workers while it is not read. Further results are fetched in chunks.
_MAX_RESULT_STREAMS = 128
_READ_TIMEOUT_HINT = (
    'increase the timeout; if the transactors have no majority, the read level "session" reads possibly stale data'
)
# gRPC treats a deadline that overflows its clock as expired.
MAX_TIMEOUT_SECONDS = 1e6
# The server sends something every 10 seconds on an endless stream.
SILENCE_S = 30.0

# The connections of the parent process. Even freeing one can wait for a lock forever, or disturb the parent.
_inherited: list[object] = []


class Pool:
    """The endpoints and their connections, which are opened on first use and replaced when the certificates change."""

    def __init__(
        self,
        profile: Profile,
        timeout: float | None,
        open_channel: Callable[..., Any],
        current_loop: Callable[[], asyncio.AbstractEventLoop | None] = lambda: None,
        multiplex: bool = True,
        route_by_database: bool = False,
    ) -> None:
        self.timeout = MAX_TIMEOUT_SECONDS if timeout is None else timeout
        self._endpoints, self._route_by_database = [*map(Endpoint, profile.endpoints)], route_by_database
        self.metadata, self.access_key = _trace_context(), profile.access_key
        self._profile, self._open_channel = profile, open_channel
        self._contents = profile.read_files()
        self._credentials = profile.credentials(self._contents)
        self._check_at = time.monotonic() + _CERTIFICATE_CHECK_S
        self._current_loop = current_loop
        self._connections: dict[asyncio.AbstractEventLoop | None, Connections] = {}
        self.sessions: set[Any] = set()
        """The live sessions that are open."""
        self.result_streams: set[Lease] = set()
        self.pending_reads = PendingReads()
        self.short_reads = ShortReads() if multiplex else None
        self._lock = threading.Lock()
        self._closed = False
        watch_forks(self)

    def after_fork(self) -> None:
        """Makes the child open connections of its own."""
        for session in self.sessions:
            session.after_fork()
        _inherited.append((self._connections, self.sessions, self.pending_reads))
        self.pending_reads = PendingReads()
        self._lock, self._connections, self.sessions, self.result_streams = threading.Lock(), {}, set(), set()

    def connections(self) -> Connections:
        """Returns the connections of the current event loop, or of all threads."""
        with self._lock:
            if self._closed:
                raise ValueError("the client is closed")
            if time.monotonic() >= self._check_at:
                self._reload_certificates()
            loop = self._current_loop()
            return self._connections.get(loop) or self._add_loop(loop)

    def close(self) -> list[Any]:
        """Closes the live sessions, and returns the channels for the caller to close."""
        for session in list(self.sessions):
            session.close()
        with self._lock:
            self._closed = True
            return [channel for connections in self._connections.values() for channel in connections.close()]

    def open_calls(self) -> int:
        """Returns the number of calls in flight on the current event loop."""
        connections = self._connections.get(self._current_loop())
        return sum(len(each.leases) for each in connections.all) if connections else 0

    def stream_tasks(self) -> list[asyncio.Task[None]]:
        """Returns the tasks of the shared streams of the current event loop. They end soon after `close`."""
        connections = self._connections.get(self._current_loop())
        return [task for each in connections.all for task in each.multiplexer.tasks()] if connections else []

    def _add_loop(self, loop: asyncio.AbstractEventLoop | None) -> Connections:
        """A channel of asyncio works only on the event loop that opened it, so those of closed loops are closed."""
        if loop is None:
            support_gevent()
        for closed in [each for each in self._connections if each and each.is_closed()]:
            for channel in self._connections.pop(closed).close():
                run_now(channel.close())
        routes = Routes(self._endpoints, self._route_by_database)
        return self._connections.setdefault(loop, Connections(routes, self._open, loop))

    def _open(self, endpoint: Endpoint, inline: bool) -> Any:
        address = endpoint.address
        options = (*(_INLINE_OPTIONS if inline else ()), *(_LOOPBACK_OPTIONS if _is_loopback(address) else ()))
        return self._open_channel(address, self._credentials, (*_CHANNEL_OPTIONS, *options))

    def _reload_certificates(self) -> None:
        """A half-written renewal is retried."""
        self._check_at = time.monotonic() + _CERTIFICATE_CHECK_S
        with suppress(AnnalsError):
            contents = self._profile.read_files()
            if contents != self._contents:
                self._credentials, self._contents = self._profile.credentials(contents), contents
                for connections in self._connections.values():
                    connections.retire()


class Attempts:
    """Drives one call across routes. The timeout limits the wait for each result, not the caller's own work."""

    def __init__(self, pool: Pool, call: Call[Any]) -> None:
        self._pool, self._call = pool, call
        self._timeout = min(pool.timeout if call.timeout is None else call.timeout, MAX_TIMEOUT_SECONDS)
        if call.endless:
            self._timeout = math.inf
        self._routed = RoutedCall(call.database, call.endless or call.method.is_pipeline)
        self._routed.route = call.first_route
        self._deadline = time.monotonic() + self._timeout
        self._progressed = self._is_sent = False
        self._lease = Lease()
        self._cause: AnnalsError | None = None
        self._observed: str | None = None
        """The text of the read, if the response of this attempt is to be recorded."""

    def access_key(self) -> str | None:
        """Returns the key for the next attempt, if the client has one."""
        try:
            return self._pool.access_key.current() if self._pool.access_key else None
        except Forbidden as error:
            raise self._call.final(error) from error.__cause__

    async def access_key_async(self) -> str | None:
        """As `access_key`, but it awaits an asynchronous callback."""
        try:
            source = self._pool.access_key
            timeout = self._pool.timeout if self._call.endless else self._deadline - time.monotonic()
            return await source.current_async(timeout) if source else None
        except Forbidden as error:
            raise self._call.final(error) from error.__cause__

    def connect(self) -> Any:
        """Starts an attempt, which `release` ends. With asyncio, await the result unless it is `None`.

        It probes a new connection first, because gRPC does not report whether a call that timed out was ever sent.
        """
        self._progressed = self._is_sent = False
        self._observed = None
        if self._call.method is READ and isinstance(self._call, Read):
            if len(self._pool.result_streams) < _MAX_RESULT_STREAMS:
                self._pool.result_streams.add(self._lease)
            else:
                self._call.method = READ_CHUNK
        try:
            self._acquire()
        except ValueError:
            self._raise_if_in_doubt()
            raise
        if self._connection.confirmed:
            return None
        return self._invoke(HEALTH_CHECK, PROBE, self._connections.probe_metadata(time.monotonic()))

    def multiplex(self, access_key: str | None) -> Any:
        """Tries a short read on a shared stream, after `connect`. Returns its encoded response, or else `None`.

        With asyncio, await the result unless it is `None`.
        """
        call, connection, short_reads = self._call, self._connection, self._pool.short_reads
        text, call.text = call.text, None
        is_crowded = len(connection.leases) >= CROWDED_CALLS
        if not (is_crowded or connection.multiplexer.stream) or not text or not short_reads or call.method.streams:
            return None
        now = time.monotonic()
        self._observed, timeout = text, self._deadline - now
        if text not in short_reads.texts or timeout <= 0 or now < connection.route.endpoint.balances_calls_until:
            return None
        headers = dict(self._metadata(access_key))
        request = Request(call.method.path, call.request().SerializeToString(), headers, timeout)
        if not (stream := connection.multiplexer.stream_for(request, is_crowded)):
            return None
        self._is_sent = call.is_sent = True
        return stream.read(request)

    def accept(self, response: Any) -> list[Any]:
        """Returns the results in a response, and records whether the read was short."""
        self._routed.responded(time.monotonic())
        self._call.latest_route = self._routed.route
        if self._observed and self._pool.short_reads:
            self._pool.short_reads.record(self._observed, response)
        return self._call.accept(response)

    def send(self, access_key: str | None) -> Any:
        """Sends the request, after `connect`. Returns what the gRPC callable returns."""
        self._is_sent = self._call.is_sent = self._connection.confirmed = True
        return self._invoke(self._call.method, self._call.request(), self._metadata(access_key))

    def start_endless(self, access_key: str | None) -> Any:
        """Starts an attempt of an endless call, which `release` ends. Returns the gRPC call."""
        self._progressed, self._is_sent = False, True
        try:
            self._acquire()
            return self._invoke(self._call.method, self._call.request(), self._metadata(access_key))
        except BaseException:
            self.release()
            raise

    def _acquire(self) -> None:
        self._connections = self._pool.connections()
        self._connection = self._connections.acquire(self._routed, self._call.method, self._lease)

    def _metadata(self, access_key: str | None) -> Any:
        metadata = self._pool.metadata()
        return (*metadata, ("authorization", f"Bearer {access_key}")) if access_key else metadata

    def _invoke(self, method: Method, request: Any, metadata: Any) -> Any:
        timeout = None if self._call.endless else max(self._deadline - time.monotonic(), 0)
        try:
            sent = self._connection.stub(method)(request, timeout=timeout, metadata=metadata or None)
        except (ValueError, grpc.aio.UsageError) as closed:
            if self._lease.abandoned:
                raise grpc.RpcError from closed
            self._raise_if_in_doubt()
            raise
        self._lease.sent = sent if hasattr(sent, "cancel") else None
        return sent

    def _raise_if_in_doubt(self) -> None:
        """Keeps the error for a closed client from hiding that a write may have been committed."""
        closed = Interrupted("CANCELLED", "the client is closed")
        if self._call.in_doubt and (error := self._call.final(closed)) is not closed:
            raise error from None

    def release(self) -> None:
        """Ends an attempt. This takes no lock, because the garbage collector may call it."""
        self._lease.release()
        self._routed.release()
        self._pool.result_streams.discard(self._lease)

    def explains_cancellation(self) -> bool:
        """Returns whether a `CancelledError` comes from closing a silent connection, and not from the task's owner."""
        task = asyncio.current_task()
        return self._lease.abandoned and not (task and task.cancelling())

    def progressed(self) -> None:
        """Records that the caller has consumed a result and waits for the next."""
        self._deadline, self._progressed, self._cause = time.monotonic() + self._timeout, True, None
        self._routed.progressed()

    def failed(self, failure: Exception | None) -> float:
        """Returns the pause before the next attempt, or raises.

        `None` is a stream that ended too early, and a `TimeoutError` one that stayed silent.
        """
        if self._lease.abandoned:
            failure = None
        if not self._is_sent and isinstance(failure, grpc.RpcError) and _is_unrouted(failure):
            self._connection.confirmed = True
            return 0
        error = self._error_of(failure)
        self._call.note_error(error)
        if error.code == "UNREACHABLE":
            self._connection.confirmed = False
        if "reconnect" in error.details:
            self._connection.renew(time.monotonic())
        self._record(failure, error)
        if is_final(error):
            raise self._call.final(error) from None
        if error.code == "DEADLINE_EXCEEDED" and self._progressed:
            return 0
        if self._pool.access_key and isinstance(failure, grpc.RpcError) and failure.code().name == "UNAUTHENTICATED":
            if not self._progressed:
                raise self._call.final(error) from None
            # The key expired or was revoked during a stream. The next attempt may have a new one.
            return 0
        if self._call.recover(error):
            return 0
        if self._cause and error.code == "DEADLINE_EXCEEDED" and self._is_explained_by(self._cause):
            raise self._call.final(self._cause) from None
        if not (_is_transient(error) or (self._call.endless and error.code == "DEADLINE_EXCEEDED")):
            raise self._call.final(error) from None
        return self._fail_over(error)

    def _is_explained_by(self, cause: AnnalsError) -> bool:
        """Returns whether a timeout is due to an earlier report of an outage. A read may just be slow."""
        is_outage = cause.code in ("UNREACHABLE", "ACCESS_STALE") and "reconnect" in cause.details
        return is_outage and not (self._call.endless or self._call.database)

    def _fail_over(self, error: AnnalsError) -> float:
        """Returns the pause before the attempt on the next route, or raises if that is pointless."""
        now, is_sent_away = time.monotonic(), "reconnect" in error.details
        # A server that moves some of its streams is still good for other calls.
        if not (is_sent_away and self._call.endless and error.code == "DRAINING"):
            self._connection.route.rest(now, is_lost=is_sent_away or error.code in ("UNREACHABLE", "DRAINING"))
        pause = self._connections.fail_over(self._routed, _requested_delay(error), now)
        # Another server may accept the certificate or have the t of `as_of`, but waiting does not help.
        is_lasting = error.code == "UNAUTHENTICATED" or (error.code == "BASIS_NOT_REACHED" and "as-of" in error.details)
        hopeless = self._routed.rounds > 0 and is_lasting and not is_sent_away
        if self._call.endless:
            hopeless &= error.code == "UNAUTHENTICATED" and not self._progressed
        if hopeless or now + pause + BACKOFF_FIRST_S >= self._deadline:
            raise self._call.final(error) from None
        self._cause = error
        return pause

    def _record(self, failure: Exception | None, error: AnnalsError) -> None:
        """Records whether the attempt that has failed may still take effect."""
        call, is_status = self._call, isinstance(failure, grpc.RpcError)
        from_annals = is_status and is_from_annals(failure)
        is_unconnected = is_status and not (from_annals or self._progressed) and found_no_connection(failure)
        is_sent = self._is_sent and not is_unconnected
        call.in_doubt |= is_sent and is_unanswered(
            error, is_from_annals=from_annals, is_stream=call.method.streams, progressed=self._progressed
        )
        is_rejected = from_annals and not self._progressed and rejects_stream(error)
        call.disconnected(error, is_sent and not is_rejected)

    def _error_of(self, failure: Exception | None) -> AnnalsError:
        endpoint = self._connection.route.endpoint.address
        if self._lease.abandoned:
            return unreachable(endpoint, "the connection is silent")
        if not isinstance(failure, grpc.RpcError):
            return unreachable(endpoint, f"the stream was silent for {SILENCE_S:g} s" if failure else "stream ended")
        if not self._is_sent and failure.code() == grpc.StatusCode.DEADLINE_EXCEEDED:
            return unreachable(endpoint, "timed out while connecting")
        error = from_rpc(failure, self._call.source(), endpoint)
        if error.code == "DEADLINE_EXCEEDED" and self._call.database and not error.hint:
            return type(error)(error.code, error.message, _READ_TIMEOUT_HINT, error.details)
        return error

    def resume(self) -> None:
        """Raises the latest failure if its pause took so long that no time is left for another attempt."""
        if self._cause and time.monotonic() + BACKOFF_FIRST_S >= self._deadline:
            raise self._call.final(self._cause) from None


def record_statuses(sent: Any) -> list[grpc.RpcError]:
    """Records each status of a call, because grpc.aio overwrites the server's with INTERNAL if a write then fails."""

    def record(_: Any) -> None:
        code, trailers, details = run_now(sent.code()), run_now(sent.trailing_metadata()), run_now(sent.details())
        statuses.append(grpc.aio.AioRpcError(code, grpc.aio.Metadata(), trailers, details))

    statuses: list[grpc.RpcError] = []
    sent.add_done_callback(record)
    return statuses


def _is_loopback(endpoint: str) -> bool:
    host = endpoint.rpartition(":")[0].strip("[]")
    with suppress(ValueError):
        return ipaddress.ip_address(host).is_loopback
    return host.lower() == "localhost"


def _requested_delay(error: AnnalsError) -> float:
    """Returns the seconds that the server wants to be left alone. 0.3.0 also spells the detail with hyphens."""
    millis = error.details.get("retry_after_ms", "")
    return float(millis) / 1000 if millis.isdecimal() else 0


def _is_transient(error: AnnalsError) -> bool:
    if "cancelled-by" in error.details:  # Stopped with `annals cancel`.
        return False
    return isinstance(error, Unavailable) or error.code in ("OVERLOADED", "CANCELLED", "UNAUTHENTICATED")


def _is_unrouted(failure: Any) -> bool:
    """Returns whether a proxy has rejected a probe. It may still pass the call on."""
    return is_response(failure.code()) and not is_from_annals(failure)


def _trace_context() -> Callable[[], Any]:
    """Returns a function for the headers of the current OpenTelemetry span, if OpenTelemetry is installed."""
    try:
        from opentelemetry.propagate import inject
    except ImportError:
        return lambda: ()

    def headers() -> Any:
        carrier: dict[str, str] = {}
        inject(carrier)
        return tuple((name.lower(), value) for name, value in carrier.items())

    return headers
