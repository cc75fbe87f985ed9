"""A gRPC server that fails every call with DATA_LOSS, because a healthy Annals server cannot be made to fault."""

import contextlib
import socket
import ssl
import threading
import time
from base64 import b64encode
from collections.abc import Iterator
from itertools import repeat

HEADERS, SETTINGS, PING = 1, 4, 6
ACK, END_STREAM_AND_HEADERS = 1, 5
PREFACE_BYTES = 24
GRPC_CANCELLED = 1
GRPC_RESOURCE_EXHAUSTED, GRPC_DATA_LOSS = 8, 15
GRPC_UNAVAILABLE = 14
GRPC_DENIALS = {"POLICY_DENIED": 7, "UNAUTHENTICATED": 16}
# Far above the first backoff of any client.
DELAY_MS = 600


def start(context: ssl.SSLContext, detail: str | None) -> str:
    """Serves on a loopback port until the driver exits, and returns the address.

    With `detail`, the first call fails with OVERLOADED and a delay under that name, and a premature retry with
    TOO_EARLY. With `cancelled-by`, it fails with CANCELLED instead, and with a code of `GRPC_DENIALS` with that code.
    With ACCESS_STALE, every call fails with that code.
    """
    responses = _responses(detail)
    context.set_alpn_protocols(["h2"])
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            threading.Thread(target=_serve, args=(context, listener.accept()[0], responses), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


def _serve(context: ssl.SSLContext, plain: socket.socket, responses: Iterator[bytes]) -> None:
    with contextlib.suppress(OSError), context.wrap_socket(plain, server_side=True) as connection:

        def send(kind: int, flags: int, stream: bytes, payload: bytes = b"") -> None:
            connection.sendall(len(payload).to_bytes(3) + bytes([kind, flags]) + stream + payload)

        incoming = connection.makefile("rb")
        incoming.read(PREFACE_BYTES)
        send(SETTINGS, 0, bytes(4))
        while len(head := incoming.read(9)) == 9:
            payload, kind, flags, stream = incoming.read(int.from_bytes(head[:3])), head[3], head[4], head[5:]
            if kind == HEADERS:
                send(HEADERS, END_STREAM_AND_HEADERS, stream, next(responses))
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
    """Returns the HPACK block of a response that has only trailers."""

    def field(number: int, body: bytes) -> bytes:
        return bytes([number << 3 | 2]) + _varint(len(body)) + body

    def string(text: bytes) -> bytes:
        return (bytes([len(text)]) if len(text) < 127 else b"\x7f" + _varint(len(text) - 127)) + text

    entries = b"".join(field(3, field(1, name.encode()) + field(2, value.encode())) for name, value in details.items())
    info = field(1, code.encode()) + field(2, b"annals") + entries
    detail = field(1, b"type.googleapis.com/google.rpc.ErrorInfo") + field(2, info)
    status = bytes([1 << 3, grpc_status]) + field(2, b"failed") + field(3, detail)
    headers = {
        b":status": b"200",
        b"content-type": b"application/grpc",
        b"grpc-status": b"%d" % grpc_status,
        b"grpc-message": b"failed",
        b"grpc-status-details-bin": b64encode(status).rstrip(b"="),
    }
    return b"".join(b"\0" + string(name) + string(value) for name, value in headers.items())


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)
