"""An HTTP/2 proxy in front of a peer server, which loses the responses to writes, fails their retries, or delays them.

Each client connection has its own connection to the server, so frames pass through without being decoded. A write is
recognized by a marker in its data, whichever method or shared stream carries it.
"""

import asyncio
import contextlib
import socket
import ssl
import threading
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from launcher import Servers

from .faulty import ACK, DATA, HEADERS, PREFACE_BYTES, SETTINGS, header_block

RST_STREAM, WINDOW_UPDATE = 3, 8
END_STREAM, END_HEADERS = 1, 4
INTERNAL_ERROR, CANCEL = (2).to_bytes(4), (8).to_bytes(4)
# Without a table, the server's header blocks do not depend on each other, so any of them can be dropped.
NO_HEADER_TABLE = (1).to_bytes(2) + bytes(4)
# Concurrent writes that arrive within this time fail together.
GATHER_S = 0.02


class Frame(NamedTuple):
    """A frame of HTTP/2."""

    kind: int
    flags: int
    stream: int
    payload: bytes = b""

    def encode(self) -> bytes:
        """Returns its bytes."""
        return len(self.payload).to_bytes(3) + bytes([self.kind, self.flags]) + self.stream.to_bytes(4) + self.payload


class Fault(NamedTuple):
    """How the proxy ends a call: with these gRPC trailers, with an HTTP error page, or else with a reset."""

    trailers: dict[bytes, bytes] | None = None
    page: int | None = None

    def frames(self, stream: int, has_headers: bool) -> list[Frame]:
        """Returns the end of a response. A page cannot replace one that has begun."""
        if self.trailers:
            start = {} if has_headers else {b":status": b"200", b"content-type": b"application/grpc"}
            return [Frame(HEADERS, END_HEADERS | END_STREAM, stream, header_block(start | self.trailers))]
        if not self.page or has_headers:
            return [Frame(RST_STREAM, 0, stream, INTERNAL_ERROR)]
        headers = header_block({b":status": b"%d" % self.page, b"content-type": b"text/html"})
        body = b"<html><body><h1>Error %d</h1></body></html>\n" % self.page
        return [Frame(HEADERS, END_HEADERS, stream, headers), Frame(DATA, END_STREAM, stream, body)]


@dataclass
class Plan:
    """What happens to the calls that contain `marker`."""

    marker: bytes
    first: Fault
    """Replaces the responses to the first attempts."""
    retry: Fault | None = None
    """Ends as many further attempts, which do not reach the server."""
    persists: bool = False
    """Whether `retry` ends all further attempts."""
    delays: bool = False
    """Whether the first attempts reach the server only at `Proxy.release`."""
    calls: list[Call] = field(default_factory=list)
    """The first attempts."""
    has_failed: bool = False
    retries: int = 0


@dataclass(eq=False)
class Call:
    """A stream that the proxy has taken over. Its client and its server no longer see each other's frames."""

    tunnel: Tunnel
    stream: int
    delayed: list[Frame] | None = None
    on_response: Callable[[], object] = lambda: None

    def fail(self, fault: Fault) -> None:
        """Ends the call for the client."""
        for frame in fault.frames(self.stream, self.stream in self.tunnel.responding):
            _send(self.tunnel.client, frame)


class Tunnel:
    """The connection of a client, and its connection to the server."""

    def __init__(self, client: asyncio.StreamWriter, server: asyncio.StreamWriter) -> None:
        self.client, self.server = client, server
        self.responding: set[int] = set()
        """The streams whose response headers the client has received."""
        self.taken: dict[int, Call] = {}

    async def forward_requests(self, source: asyncio.StreamReader, intercept: Callable[[Tunnel, Frame], None]) -> None:
        """Passes on the frames of the client, and offers its data to `intercept`."""
        self.server.write(await source.readexactly(PREFACE_BYTES))
        async for frame in _frames(source):
            if frame.kind == SETTINGS and not frame.flags & ACK:
                frame = frame._replace(payload=frame.payload + NO_HEADER_TABLE)
            if frame.kind == DATA and frame.stream not in self.taken:
                intercept(self, frame)
            if not (call := self.taken.get(frame.stream)):
                _send(self.server, frame)
            elif frame.kind == DATA and call.delayed is not None:
                call.delayed.append(frame)
            elif frame.kind == DATA:
                _send(self.server, frame)

    async def forward_responses(self, source: asyncio.StreamReader) -> None:
        """Passes on the frames of the server."""
        async for frame in _frames(source):
            if not (call := self.taken.get(frame.stream)):
                if frame.kind == HEADERS:
                    self.responding.add(frame.stream)
                _send(self.client, frame)
                continue
            if frame.kind == DATA and frame.payload:
                _send(self.server, Frame(WINDOW_UPDATE, 0, 0, len(frame.payload).to_bytes(4)))
            if frame.kind in (DATA, RST_STREAM) or (frame.kind == HEADERS and frame.flags & END_STREAM):
                call.on_response()
        self.client.close()


class Proxy:
    """Serves a loopback port until the driver exits."""

    def __init__(self, servers: Servers) -> None:
        profile, directory = servers.saved_profile(), servers.profile.parent
        self._endpoint = servers.endpoints()[0]
        self._server_tls = ssl.create_default_context(cafile=directory / profile["ca"])
        self._server_tls.load_cert_chain(directory / profile["cert"], directory / profile["key"])
        self._server_tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        client_tls, listener = servers.tls_for_mock(), socket.create_server(("127.0.0.1", 0))
        for context in (client_tls, self._server_tls):
            context.set_alpn_protocols(["h2"])
        self.address = f"127.0.0.1:{listener.getsockname()[1]}"
        self.plan: Plan | None = None
        self._tunnels: set[asyncio.Task[None]] = set()
        self._loop = asyncio.new_event_loop()
        self._listener = self._loop.run_until_complete(asyncio.start_server(self._serve, sock=listener, ssl=client_tls))
        threading.Thread(target=self._loop.run_forever, daemon=True).start()

    def release(self, timeout_s: float) -> None:
        """Sends the delayed attempts of the plan, and waits until the server has responded to each."""

        async def deliver(call: Call) -> None:
            responded = asyncio.Event()
            call.on_response, frames, call.delayed = responded.set, call.delayed, None
            for frame in frames or ():
                _send(call.tunnel.server, frame)
            await responded.wait()

        for call in self.plan.calls if self.plan else ():
            asyncio.run_coroutine_threadsafe(deliver(call), self._loop).result(timeout_s)

    def finish(self) -> None:
        """Ends the plan, and cancels its first attempts on the server."""
        plan, self.plan = self.plan, None
        for call in plan.calls if plan else ():
            self._loop.call_soon_threadsafe(_send, call.tunnel.server, Frame(RST_STREAM, 0, call.stream, CANCEL))

    async def _serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        host, _, port = self._endpoint.rpartition(":")
        with contextlib.suppress(OSError, EOFError), contextlib.closing(client):
            responses, server = await asyncio.open_connection(host, int(port), ssl=self._server_tls)
            for writer in (client, server):
                writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            tunnel = Tunnel(client, server)
            self._tunnels.add(asyncio.create_task(tunnel.forward_responses(responses)))
            await tunnel.forward_requests(requests, self._intercept)
            # A delayed attempt outlives the connection of its client.
            if not any(call.delayed for call in tunnel.taken.values()):
                server.close()

    def _intercept(self, tunnel: Tunnel, frame: Frame) -> None:
        plan, call = self.plan, Call(tunnel, frame.stream)
        if not plan or plan.marker not in frame.payload:
            return
        if not plan.has_failed:
            tunnel.taken[frame.stream] = call
            plan.calls.append(call)
            call.on_response = lambda: self._loop.call_later(GATHER_S, _fail_first_attempts, plan)
            if plan.delays:
                call.delayed = []
                call.on_response()
        elif plan.retry and (plan.persists or plan.retries < len(plan.calls)):
            tunnel.taken[frame.stream], call.delayed = call, []
            plan.retries += 1
            call.fail(plan.retry)
            _send(tunnel.server, Frame(RST_STREAM, 0, frame.stream, CANCEL))
            _send(tunnel.client, Frame(WINDOW_UPDATE, 0, 0, len(frame.payload).to_bytes(4)))


def _fail_first_attempts(plan: Plan) -> None:
    if not plan.has_failed:
        plan.has_failed = True
        for call in plan.calls:
            call.fail(plan.first)


async def _frames(source: asyncio.StreamReader) -> AsyncIterator[Frame]:
    with contextlib.suppress(OSError, EOFError):
        while head := await source.readexactly(9):
            payload = await source.readexactly(int.from_bytes(head[:3]))
            yield Frame(head[3], head[4], int.from_bytes(head[5:]), payload)


def _send(target: asyncio.StreamWriter, frame: Frame) -> None:
    if not target.is_closing():
        target.write(frame.encode())
