"""A gRPC server that fails every call with DATA_LOSS, because a healthy Annals server cannot be made to fault."""

import contextlib
import socket
import ssl
import threading
from base64 import b64encode
from pathlib import Path

HEADERS, SETTINGS, PING = 1, 4, 6
ACK, END_STREAM_AND_HEADERS = 1, 5
PREFACE_BYTES = 24
GRPC_DATA_LOSS = 15


def start(certificate: Path) -> str:
    """Serves on a loopback port until the driver exits, and returns the address."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    context.set_alpn_protocols(["h2"])
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            threading.Thread(target=_serve, args=(context, listener.accept()[0]), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


def _serve(context: ssl.SSLContext, plain: socket.socket) -> None:
    with contextlib.suppress(OSError), context.wrap_socket(plain, server_side=True) as connection:

        def send(kind: int, flags: int, stream: bytes, payload: bytes = b"") -> None:
            connection.sendall(len(payload).to_bytes(3) + bytes([kind, flags]) + stream + payload)

        incoming = connection.makefile("rb")
        incoming.read(PREFACE_BYTES)
        send(SETTINGS, 0, bytes(4))
        while len(head := incoming.read(9)) == 9:
            payload, kind, flags, stream = incoming.read(int.from_bytes(head[:3])), head[3], head[4], head[5:]
            if kind == HEADERS:
                send(HEADERS, END_STREAM_AND_HEADERS, stream, _response())
            elif kind in (SETTINGS, PING) and not flags & ACK:
                send(kind, ACK, stream, payload if kind == PING else b"")


def _response() -> bytes:
    """Returns the HPACK block of a response that has only trailers."""

    def field(number: int, body: bytes) -> bytes:
        return bytes([number << 3 | 2, len(body)]) + body

    info = field(1, b"DATA_LOSS") + field(2, b"annals") + field(3, field(1, b"anomaly") + field(2, b"fault"))
    detail = field(1, b"type.googleapis.com/google.rpc.ErrorInfo") + field(2, info)
    status = bytes([1 << 3, GRPC_DATA_LOSS]) + field(2, b"lost") + field(3, detail)
    headers = {
        b":status": b"200",
        b"content-type": b"application/grpc",
        b"grpc-status": b"%d" % GRPC_DATA_LOSS,
        b"grpc-message": b"lost",
        b"grpc-status-details-bin": b64encode(status).rstrip(b"="),
    }
    return b"".join(bytes([0, len(name)]) + name + bytes([len(value)]) + value for name, value in headers.items())
