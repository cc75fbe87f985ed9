"""Sends the concurrent short reads of a connection on one `Multiplex` stream, which saves a gRPC call for each.

A read can be repeated, so one that the stream cannot finish is sent separately. Each still holds a lease of the
connection, so probes and failover apply to it.
"""

import asyncio
import math
import os
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import grpc

from annalsdb._proto.multiplex_pb2 import MultiplexedOutcome, MultiplexRequest, MultiplexResponse
from annalsdb._proto.query_pb2 import ReadChunkResponse
from annalsdb._proto.status_pb2 import Status

_MULTIPLEX = "/annals.v1.MultiplexService/Multiplex"
# With fewer calls in flight, the handoffs of a stream cost as much as separate calls.
CROWDED_CALLS = 4
# This many short reads among crowded calls open a stream, if they start between two checks.
_BUSY_READS = 8
# A stream takes reads for this long, so that load stays balanced.
_LIFETIME_S = 2.0
# The wait after a server or a proxy has not accepted a stream.
_REJECTED_PAUSE_S = 10.0
# A message may have 256 KiB.
_MAX_BATCH_READS, _MAX_REQUEST_BYTES, _MAX_TRACEPARENT_LENGTH = 96, 2048, 100
_MAX_RESPONSE_BYTES = 64 << 10
# A query that takes the server longer is worth balancing separately.
_MAX_ELAPSED_US = 2000
_MAX_SHORT_READS = 1024
# The longest wait for streams to end, before a fork or when a client is closed.
END_TIMEOUT_S = 1.0
_CODES = {code.value[0]: code for code in grpc.StatusCode}


class Request(NamedTuple):
    """A unary read."""

    path: str
    message: bytes
    headers: dict[str, str]
    timeout: float


class ReadError(grpc.RpcError):
    """The error that a read would have as a separate gRPC call."""

    def __init__(self, code: grpc.StatusCode, details: str, status: bytes = b"") -> None:
        self._code, self._details, self._status = code, details, status

    def code(self) -> grpc.StatusCode:
        return self._code

    def details(self) -> str:
        return self._details

    def trailing_metadata(self) -> Any:
        return (("grpc-status-details-bin", self._status),) if self._status else ()


type Outcome = bytes | ReadError | None
"""A response, an error, or `None` for a read that must be sent separately."""


class ShortReads:
    """The queries and pull patterns whose latest run among crowded calls was short."""

    def __init__(self) -> None:
        self.texts: set[str] = set()

    def record(self, text: str, response: Any) -> None:
        """Records the first response of a run."""
        is_slow = isinstance(response, ReadChunkResponse) and (
            not response.HasField("trailer") or response.trailer.elapsed_us > _MAX_ELAPSED_US
        )
        if is_slow or len(text) > _MAX_REQUEST_BYTES or response.ByteSize() > _MAX_RESPONSE_BYTES:
            self.texts.discard(text)
            return
        if len(self.texts) >= _MAX_SHORT_READS:
            self.texts.clear()
        self.texts.add(text)


class SharedStream(ABC):
    """One `Multiplex` call. It takes reads from the server's first response until it is retired."""

    call: Any

    def __init__(self, authorization: str | None, changed: threading.Event | asyncio.Event) -> None:
        self.authorization, self.opened_at = authorization, time.monotonic()
        self.confirmed = self.retired = self.ended = self._is_cancelled = False
        self._changed = changed
        """Wakes the sender."""
        self._lock = threading.Lock()
        self._waiting: dict[int, Callable[[Outcome], object]] = {}
        self._unsent, self._number = MultiplexRequest(), 0

    @abstractmethod
    def read(self, request: Request) -> Any:
        """Returns the response, or `None` if the read must be sent separately. With asyncio, await the result."""

    def retire(self) -> None:
        """Ends the stream after its last outcome."""
        self.retired = True
        self._changed.set()

    def cancel(self) -> None:
        """Cancels the stream and its reads."""
        self._is_cancelled = True
        with suppress(RuntimeError):  # The loop is closed.
            self.call.cancel()

    def _start(self, channel: Any, requests: Any) -> None:
        stub = channel.stream_stream(_MULTIPLEX, MultiplexRequest.SerializeToString, MultiplexResponse.FromString)
        self.call = stub(requests, metadata=(("authorization", self.authorization),) if self.authorization else None)

    def _add(self, request: Request, deliver: Callable[[Outcome], object]) -> int:
        """Queues a read. Returns its number, or 0 if the stream does not take it."""
        with self._lock:
            if self.retired or len(self._unsent.calls) >= _MAX_BATCH_READS:
                return 0
            number = self._number = self._number + 1
            self._waiting[number] = deliver
            self._unsent.calls.add(
                number=number,
                method=request.path,
                request=request.message,
                timeout_ms=math.ceil(request.timeout * 1000),
                traceparent=request.headers.get("traceparent"),
            )
        if not self._changed.is_set():
            self._changed.set()
        return number

    def _cancel(self, number: int) -> None:
        """Cancels a read, unless it has an outcome."""
        if number in self._waiting:
            with self._lock:
                self._waiting.pop(number, None)
                self._unsent.cancelled.append(number)
            self._changed.set()

    def _take(self) -> tuple[list[MultiplexRequest], bool]:
        """Returns what there is to send, and whether the stream continues after it."""
        self._changed.clear()
        with self._lock:
            request, self._unsent = self._unsent, MultiplexRequest()
            has_content = not self.ended and (request.calls or request.cancelled)
            return [request] if has_content else [], not self.retired or bool(self._waiting)

    def _receive(self, response: MultiplexResponse) -> None:
        self.confirmed = True
        with self._lock:
            receivers = [(self._waiting.pop(outcome.number, None), outcome) for outcome in response.outcomes]
        for deliver, outcome in receivers:
            if deliver:
                deliver(self._decode(outcome))
        if self.retired:
            self._changed.set()

    def _decode(self, outcome: MultiplexedOutcome) -> Outcome:
        if not outcome.status:
            return outcome.responses[0] if outcome.responses else None  # It was declined or too large.
        status = Status.FromString(outcome.status)
        code = _CODES.get(status.code, grpc.StatusCode.UNKNOWN)
        if code in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.RESOURCE_EXHAUSTED):
            self.retired = True  # A balancer may know a better server.
        return ReadError(code, status.message, outcome.status)

    def _end(self) -> None:
        """Unless the stream was cancelled, the remaining reads are sent separately, which also reports the cause."""
        with self._lock:
            self.retired = self.ended = True
            waiting, self._waiting = self._waiting, {}
        self._changed.set()
        for deliver in waiting.values():
            deliver(ReadError(grpc.StatusCode.CANCELLED, "Cancelled") if self._is_cancelled else None)
        self.call.cancel()


class BlockingStream(SharedStream):
    """The stream of threads or greenlets."""

    def __init__(self, channel: Any, authorization: str | None) -> None:
        changed = threading.Event()
        super().__init__(authorization, changed)
        self._start(channel, self._requests(changed))
        self.finished = threading.Event()
        _blocking_streams.add(self)
        threading.Thread(target=self._receive_all, name="annals-multiplex", daemon=True).start()

    def read(self, request: Request) -> bytes | None:
        def deliver(received: Outcome) -> None:
            outcomes.append(received)
            pending.release()

        outcomes: list[Outcome] = []
        pending = threading.Lock()  # A lock is several times cheaper than an event or a future.
        pending.acquire()
        if not (number := self._add(request, deliver)):
            return None
        try:
            outcome = outcomes[0] if pending.acquire(timeout=request.timeout) else _timed_out()
        finally:
            self._cancel(number)
        if isinstance(outcome, ReadError):
            raise outcome
        return outcome

    def _requests(self, changed: threading.Event) -> Iterator[MultiplexRequest]:
        continues = True
        while continues:
            changed.wait()
            requests, continues = self._take()
            yield from requests

    def _receive_all(self) -> None:
        try:
            with suppress(grpc.RpcError):
                for response in self.call:
                    self._receive(response)
        finally:
            self._end()
            _blocking_streams.discard(self)
            self.finished.set()


_blocking_streams: set[BlockingStream] = set()


def _end_before_fork() -> None:
    """A stream outlives its reads, and gRPC does not support a fork while one of its threads waits for a call."""
    streams, deadline = _blocking_streams.copy(), time.monotonic() + END_TIMEOUT_S
    for stream in streams:
        stream.retire()
    for stream in streams:
        stream.finished.wait(max(deadline - time.monotonic(), 0))


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_end_before_fork, after_in_child=_blocking_streams.clear)


class AsyncStream(SharedStream):
    """The stream of the tasks of one event loop."""

    def __init__(self, channel: Any, authorization: str | None) -> None:
        changed, self._loop = asyncio.Event(), asyncio.get_running_loop()
        super().__init__(authorization, changed)
        self._start(channel, None)
        self.tasks = [self._loop.create_task(each) for each in (self._send_all(changed), self._receive_all())]

    async def read(self, request: Request) -> bytes | None:
        def deliver(received: Outcome) -> None:
            if self._is_cancelled:
                future.cancel()  # As gRPC does with the calls of a channel that is closed.
            elif not future.done():
                future.set_result(received)

        future: asyncio.Future[Outcome] = self._loop.create_future()
        if not (number := self._add(request, deliver)):
            return None
        timer = self._loop.call_later(request.timeout, lambda: deliver(_timed_out()))
        try:
            outcome = await future
        finally:
            timer.cancel()
            self._cancel(number)
        if isinstance(outcome, ReadError):
            raise outcome
        return outcome

    async def _send_all(self, changed: asyncio.Event) -> None:
        continues = True
        with suppress(Exception):  # The stream has ended. The type of the error depends on the version of gRPC.
            while continues:
                await changed.wait()
                requests, continues = self._take()
                for request in requests:
                    await self.call.write(request)
            await self.call.done_writing()

    async def _receive_all(self) -> None:
        try:
            with suppress(grpc.RpcError):
                async for response in self.call:
                    self._receive(response)
        finally:
            with suppress(RuntimeError):  # The loop is closed.
                self._end()


class Multiplexer:
    """Decides when the reads of a connection share a stream. No read waits for one to open."""

    def __init__(self, channel: Any, is_async: bool) -> None:
        self._channel, self._is_async = channel, is_async
        self.stream: SharedStream | None = None
        self._retired: list[SharedStream] = []
        self._lock = threading.Lock()
        self._reads = 0
        """The short reads among crowded calls since the last check."""
        self._paused_until = 0.0

    def stream_for(self, request: Request, is_crowded: bool) -> SharedStream | None:
        """Counts a short read, and returns the stream for it."""
        headers = request.headers
        is_large = len(headers.get("traceparent", "")) > _MAX_TRACEPARENT_LENGTH
        if is_large or len(request.message) > _MAX_REQUEST_BYTES or headers.keys() - {"authorization", "traceparent"}:
            return None
        self._reads += is_crowded
        if self.stream is None and self._reads >= _BUSY_READS and time.monotonic() >= self._paused_until:
            self._open(headers.get("authorization"))
        stream = self.stream
        return stream if stream and stream.confirmed and stream.authorization == headers.get("authorization") else None

    def check(self, now: float) -> None:
        """Retires a stream that is old or little used."""
        stream, reads, self._reads = self.stream, self._reads, 0
        if stream and (stream.retired or not reads or now - stream.opened_at >= _LIFETIME_S):
            if reads and not stream.confirmed:
                self._paused_until = now + _REJECTED_PAUSE_S
            stream.retire()
            self.stream, self._retired = None, [each for each in (*self._retired, stream) if not each.ended]

    def cancel(self) -> None:
        """Cancels the streams. Some versions of grpc.aio do not when their channel is closed."""
        for stream in filter(None, (self.stream, *self._retired)):
            stream.cancel()

    def tasks(self) -> list[asyncio.Task[None]]:
        """Returns the tasks of the streams."""
        return [task for each in (self.stream, *self._retired) if isinstance(each, AsyncStream) for task in each.tasks]

    def _open(self, authorization: str | None) -> None:
        # If the channel is closed, the separate call reports it.
        with self._lock, suppress(ValueError, grpc.aio.UsageError):
            if self.stream is None:
                self.stream = (AsyncStream if self._is_async else BlockingStream)(self._channel, authorization)


def _timed_out() -> ReadError:
    return ReadError(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
