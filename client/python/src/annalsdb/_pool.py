"""Channels to the peer servers, and the retry policy. Nothing here blocks, so both clients use it."""

import ipaddress
import itertools
import math
import random
import threading
import time
from asyncio import AbstractEventLoop
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias

import grpc

from annalsdb._calls import MESSAGE_BYTES, Call, Method
from annalsdb._errors import AnnalsError, Fault, Forbidden, Unavailable, from_rpc, unreachable
from annalsdb._profile import Profile
from annalsdb._runtimes import run_now, support_gevent

# An endpoint that failed is skipped for this long, unless all have failed.
_REST_S = 5.0
_BACKOFF_FIRST_S, _BACKOFF_MAX_S = 0.05, 1.0
_CERTIFICATE_CHECK_S = 1.0
_CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", MESSAGE_BYTES),
    ("grpc.keepalive_time_ms", 5000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 5000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1000),
    # Despite its name, this is the connect timeout.
    ("grpc.min_reconnect_backoff_ms", 5000),
)
# gRPC would send even a connection to this host through `$https_proxy`.
_LOOPBACK_OPTIONS = (("grpc.enable_http_proxy", 0),)
_Use: TypeAlias = Literal["unary", "inline", "stream"]
_USE_OPTIONS: dict[_Use, tuple[tuple[str, int], ...]] = {
    "unary": (),
    "inline": (("SingleThreadedUnaryStream", 1),),
    # Otherwise all channels of the process to one endpoint share a connection.
    "stream": (("grpc.use_local_subchannel_pool", 1),),
}
# A server allows 128, and gRPC queues any further call.
_MAX_STREAMS_PER_CHANNEL = 100
# gRPC treats a deadline that overflows its clock as expired.
MAX_TIMEOUT_SECONDS = 1e6
# The server sends something every 10 seconds on an endless stream.
SILENCE_S = 30.0


@dataclass
class _Channel:
    """A gRPC channel, and the calls that keep a stream open on it."""

    inner: Any
    stubs: dict[Method, Any] = field(default_factory=dict)
    streams: set[object] = field(default_factory=set)

    def stub(self, method: Method) -> Any:
        if method not in self.stubs:
            self.stubs[method] = getattr(self.inner, method.style)(method.path, _serialize, method.parse)
        return self.stubs[method]


class Pool:
    """The channels to the endpoints, opened on first use and replaced when the certificate files change.

    Streams that can stay open have channels of their own, as many as they need, so they never block another call.
    """

    def __init__(
        self,
        profile: Profile,
        timeout: float | None,
        open_channel: Callable[..., Any],
        current_loop: Callable[[], AbstractEventLoop | None] = lambda: None,
    ) -> None:
        self.endpoints, self.timeout = profile.endpoints, MAX_TIMEOUT_SECONDS if timeout is None else timeout
        self.resting_until = [0.0] * len(self.endpoints)
        self.metadata, self.access_key = _trace_context(), profile.access_key
        self._profile, self._open_channel = profile, open_channel
        self._contents = profile.read_files()
        self._credentials = profile.credentials(self._contents)
        self._check_at = time.monotonic() + _CERTIFICATE_CHECK_S
        self._turns = itertools.count(random.randrange(len(self.endpoints)))
        self._current_loop = current_loop
        self._channels: dict[tuple[AbstractEventLoop | None, int, _Use], list[_Channel]] = {}
        self.sessions: set[Any] = set()
        """The live sessions that are open."""
        self._lock = threading.Lock()
        self._closed = False

    def next_endpoint(self) -> int:
        """Takes the endpoints in turn."""
        now = time.monotonic()
        for _ in self.endpoints:
            at = next(self._turns) % len(self.endpoints)
            if self.resting_until[at] <= now:
                return at
        return random.randrange(len(self.endpoints))

    def acquire(self, at: int, call: Call[Any]) -> _Channel:
        """Returns a channel to endpoint number `at`. The caller removes the call from its `streams` afterwards."""
        use: _Use = "inline" if call.method.inline else "stream" if call.method.streams else "unary"
        with self._lock:
            if self._closed:
                raise ValueError("the client is closed")
            if time.monotonic() >= self._check_at:
                self._reload_certificates()
            channels = self._channels.setdefault((self._current_loop(), at, use), [])
            channel = next((each for each in channels if len(each.streams) < _MAX_STREAMS_PER_CHANNEL), None)
            if channel is None:
                channels.append(channel := self._open(self.endpoints[at], use))
            if use == "stream":
                channel.streams.add(call)
            return channel

    def close(self) -> list[Any]:
        """Closes the live sessions, and returns the channels for the caller to close."""
        for session in list(self.sessions):
            session.close()
        with self._lock:
            self._closed = True
            return [channel.inner for channels in self._channels.values() for channel in channels]

    def _open(self, endpoint: str, use: _Use) -> _Channel:
        """A channel of asyncio works only on the event loop that opened it, so those of closed loops are closed."""
        if self._current_loop() is None:
            support_gevent()
        for key in [key for key in self._channels if key[0] and key[0].is_closed()]:
            for channel in self._channels.pop(key):
                run_now(channel.inner.close())
        options = (*_CHANNEL_OPTIONS, *_USE_OPTIONS[use], *(_LOOPBACK_OPTIONS if _is_loopback(endpoint) else ()))
        return _Channel(self._open_channel(endpoint, self._credentials, options))

    def _reload_certificates(self) -> None:
        """Calls in flight keep their channel, which is freed when they end. A half-written renewal is retried."""
        self._check_at = time.monotonic() + _CERTIFICATE_CHECK_S
        with suppress(AnnalsError):
            contents = self._profile.read_files()
            if contents != self._contents:
                self._credentials, self._contents = self._profile.credentials(contents), contents
                self._channels = {}


class Attempts:
    """Drives one call across endpoints. The timeout limits the wait for each result, not the caller's own work."""

    def __init__(self, pool: Pool, call: Call[Any]) -> None:
        self._pool, self._call = pool, call
        self._timeout = min(pool.timeout if call.timeout is None else call.timeout, MAX_TIMEOUT_SECONDS)
        if call.endless:
            self._timeout = math.inf
        self._at = pool.next_endpoint()
        self._deadline, self._failures = time.monotonic() + self._timeout, 0
        self._progressed = False
        self._channel: _Channel | None = None
        self._not_before: dict[int, float] = {}
        self._cause: AnnalsError | None = None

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

    def send(self, access_key: str | None) -> Any:
        """Starts an attempt. Returns what the gRPC callable returns."""
        self._progressed = False
        self._channel = self._pool.acquire(self._at, self._call)
        stub, remaining = self._channel.stub(self._call.method), self._deadline - time.monotonic()
        metadata = self._pool.metadata()
        if access_key:
            metadata += (("authorization", f"Bearer {access_key}"),)
        timeout = None if self._call.endless else max(remaining, 0)
        return stub(self._call.request(), timeout=timeout, metadata=metadata or None)

    def release(self, sent: Any) -> None:
        """Ends an attempt. This takes no lock of the pool, because the garbage collector may call it."""
        sent.cancel()
        if self._channel:
            self._channel.streams.discard(self._call)

    def progressed(self) -> None:
        """Records that the caller has consumed a result and waits for the next."""
        self._deadline, self._failures = time.monotonic() + self._timeout, 0
        self._progressed = True

    def failed(self, failure: Exception | None) -> float:
        """Returns the pause before the next attempt, or raises.

        `None` is a stream that ended too early, and a `TimeoutError` one that stayed silent.
        """
        endpoint, count = self._pool.endpoints[self._at], len(self._pool.endpoints)
        if isinstance(failure, grpc.RpcError):
            error = from_rpc(failure, self._call.source(), endpoint)
        else:
            error = unreachable(endpoint, f"the stream was silent for {SILENCE_S:g} s" if failure else "stream ended")
        self._call.disconnected(error, self._progressed or _may_have_applied(error) or isinstance(error, Fault))
        if error.code == "DEADLINE_EXCEEDED" and self._progressed:
            return 0
        if self._pool.access_key and isinstance(failure, grpc.RpcError) and failure.code().name == "UNAUTHENTICATED":
            if not self._progressed:
                raise self._call.final(error) from None
            # The key expired or was revoked during a stream. The next attempt may have a new one.
            self._call.in_doubt = True
            return 0
        if self._call.recover(error):
            return 0
        self._call.in_doubt |= _may_have_applied(error) or (self._progressed and error.code == "ACCESS_STALE")
        if not (_is_transient(error) or (self._call.endless and error.code == "DEADLINE_EXCEEDED")):
            raise self._call.final(error) from None
        now = time.monotonic()
        self._pool.resting_until[self._at] = now + _REST_S
        self._not_before[self._at] = now + _requested_delay(error) * random.uniform(1, 1.5)
        self._at, self._failures = (self._at + 1) % count, self._failures + 1
        rounds, into_round = divmod(self._failures, count)
        pause = max(0 if into_round else _backoff(rounds), self._not_before.get(self._at, now) - now)
        hopeless = rounds > 0 and error.code in ("UNAUTHENTICATED", "BASIS_NOT_REACHED")
        if self._call.endless:
            hopeless &= error.code == "UNAUTHENTICATED" and not self._progressed
        if hopeless or now + pause + _BACKOFF_FIRST_S >= self._deadline:
            raise self._call.final(error) from None
        self._cause = error
        return pause

    def resume(self) -> None:
        """Raises the latest failure if its pause took so long that no time is left for another attempt."""
        if self._cause and time.monotonic() + _BACKOFF_FIRST_S >= self._deadline:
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


def _backoff(rounds: int) -> float:
    return random.uniform(0.5, 1) * min(_BACKOFF_FIRST_S * 2.0 ** min(rounds - 1, 8), _BACKOFF_MAX_S)


def _requested_delay(error: AnnalsError) -> float:
    """Returns the seconds that the server wants to be left alone. Older servers spell the detail with hyphens."""
    millis = error.details.get("retry_after_ms") or error.details.get("retry-after-ms", "")
    return float(millis) / 1000 if millis.isdecimal() else 0


def _is_transient(error: AnnalsError) -> bool:
    if "cancelled-by" in error.details:  # Stopped with `annals cancel`.
        return False
    return isinstance(error, Unavailable) or error.code in ("OVERLOADED", "CANCELLED", "UNAUTHENTICATED")


def _may_have_applied(error: AnnalsError) -> bool:
    if error.code == "UNREACHABLE":
        return not any(sign in error.message for sign in ("failed to connect", "DNS resolution", "errors resolving"))
    return error.code in ("UNKNOWN_OUTCOME", "DEADLINE_EXCEEDED", "CANCELLED")


def _serialize(message: Any) -> Any:
    return message.SerializeToString()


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
