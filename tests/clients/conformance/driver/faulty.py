"""A gRPC server that fails every call with DATA_LOSS, because a healthy Annals server cannot be made to fault.

It takes a call whose first message is empty for a health check, and rejects that like a proxy that does not route it.
"""

import asyncio
import contextlib
import socket
import ssl
import threading
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from functools import partial
from itertools import repeat

DATA, HEADERS, SETTINGS, PING = 0, 1, 4, 6
ACK, END_STREAM_AND_HEADERS = 1, 5
PREFACE_BYTES = 24
# The setting MAX_CONCURRENT_STREAMS, with the value that many proxies have.
STREAM_LIMIT = (3).to_bytes(2) + (100).to_bytes(4)
EMPTY_MESSAGE = bytes(5)
GRPC_CANCELLED, GRPC_UNIMPLEMENTED = 1, 12
GRPC_RESOURCE_EXHAUSTED, GRPC_DATA_LOSS = 8, 15
GRPC_UNAVAILABLE = 14
GRPC_DENIALS = {"POLICY_DENIED": 7, "UNAUTHENTICATED": 16}
# Far above the first backoff of any client.
DELAY_MS = 600

Respond = Callable[[bytes], None]


def start(context: ssl.SSLContext, detail: str | None, hold: int = 0) -> str:
    """Serves on a loopback port until the driver exits, and returns the address.

    With `detail`, the first call fails with OVERLOADED and a delay under that name, and a premature retry with
    TOO_EARLY. With `cancelled-by`, it fails with CANCELLED instead, and with a code of `GRPC_DENIALS` with that code.
    With ACCESS_STALE, every call fails with that code. No call gets a response until `hold` calls are open at once.
    """
    responses, held = _responses(detail), list[Respond]()
    context.set_alpn_protocols(["h2"])
    listener = socket.create_server(("127.0.0.1", 0))

    def on_call(respond: Respond) -> None:
        nonlocal hold
        held.append(respond)
        while held and len(held) >= hold:
            hold = 0
            held.pop()(next(responses))

    async def serve() -> None:
        await (await asyncio.start_server(partial(_serve, on_call), sock=listener, ssl=context)).serve_forever()

    threading.Thread(target=asyncio.run, args=[serve()], daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


async def _serve(on_call: Callable[[Respond], None], incoming: asyncio.StreamReader, out: asyncio.StreamWriter) -> None:
    def send(kind: int, flags: int, stream: bytes, payload: bytes = b"") -> None:
        if not out.is_closing():
            out.write(len(payload).to_bytes(3) + bytes([kind, flags]) + stream + payload)

    opened: set[bytes] = set()
    with contextlib.suppress(OSError, EOFError), contextlib.closing(out):
        await incoming.readexactly(PREFACE_BYTES)
        send(SETTINGS, 0, bytes(4), STREAM_LIMIT)
        while head := await incoming.readexactly(9):
            payload, kind, flags = await incoming.readexactly(int.from_bytes(head[:3])), head[3], head[4]
            stream = head[5:]
            respond = partial(send, HEADERS, END_STREAM_AND_HEADERS, stream)
            if kind == HEADERS:
                opened.add(stream)
            elif kind == DATA and stream in opened:
                opened.remove(stream)
                if payload == EMPTY_MESSAGE:
                    respond(_only_trailers(_trailers(GRPC_UNIMPLEMENTED)))
                else:
                    on_call(respond)
            elif kind in (SETTINGS, PING) and not flags & ACK:
                send(kind, ACK, stream, payload if kind == PING else b"")


def _responses(detail: str | None) -> Iterator[bytes]:
    if detail == "cancelled-by":
        yield _response(GRPC_CANCELLED, "CANCELLED", {"anomaly": "interrupted", detail: "an admin"})
    elif detail == "ACCESS_STALE":
        yield from repeat(_response(GRPC_UNAVAILABLE, detail, {"anomaly": "unavailable", "reconnect": "true"}))
    elif detail in GRPC_DENIALS:
        yield _response(GRPC_DENIALS[detail], detail, {"anomaly": "forbidden"})
    elif detail:
        refused = time.monotonic()
        yield _response(GRPC_RESOURCE_EXHAUSTED, "OVERLOADED", {"anomaly": "busy", detail: str(DELAY_MS)})
        if time.monotonic() - refused < DELAY_MS / 1000:
            yield _response(GRPC_DATA_LOSS, "TOO_EARLY", {"anomaly": "fault"})
    yield from repeat(_response(GRPC_DATA_LOSS, "DATA_LOSS", {"anomaly": "fault", "request_id": "5eed0001"}))


def _response(grpc_status: int, code: str, details: dict[str, str]) -> bytes:
    return _only_trailers(error_trailers(grpc_status, code, details))


def error_trailers(grpc_status: int, code: str, details: dict[str, str]) -> dict[bytes, bytes]:
    """Returns the trailers of an error of Annals."""

    def field(number: int, body: bytes) -> bytes:
        return bytes([number << 3 | 2]) + _varint(len(body)) + body

    entries = b"".join(field(3, field(1, name.encode()) + field(2, value.encode())) for name, value in details.items())
    info = field(1, code.encode()) + field(2, b"annals") + entries
    detail = field(1, b"type.googleapis.com/google.rpc.ErrorInfo") + field(2, info)
    status = bytes([1 << 3, grpc_status]) + field(2, b"failed") + field(3, detail)
    return _trailers(grpc_status) | {b"grpc-status-details-bin": b64encode(status).rstrip(b"=")}


def _trailers(grpc_status: int) -> dict[bytes, bytes]:
    return {b"grpc-status": b"%d" % grpc_status, b"grpc-message": b"failed"}


def _only_trailers(trailers: dict[bytes, bytes]) -> bytes:
    return header_block({b":status": b"200", b"content-type": b"application/grpc", **trailers})


def header_block(headers: dict[bytes, bytes]) -> bytes:
    """Returns an HPACK block that uses no table."""

    def string(text: bytes) -> bytes:
        return (bytes([len(text)]) if len(text) < 127 else b"\x7f" + _varint(len(text) - 127)) + text

    return b"".join(b"\0" + string(name) + string(value) for name, value in headers.items())


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
