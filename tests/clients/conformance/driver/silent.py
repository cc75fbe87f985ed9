"""Servers with which no client completes a handshake. Each serves a loopback port until the driver exits."""

import socket
import ssl
import threading
from contextlib import suppress

from launcher import Servers, server_tls

_sockets: list[socket.socket] = []


def start(servers: Servers, stage: str) -> str:
    """Returns the address of a server that is silent from a stage on: `tcp`, `tls` or `http2`.

    With `untrusted`, it instead presents the certificate of another CA.
    """
    listener = socket.create_server(("127.0.0.1", 0), backlog=0 if stage == "tcp" else 512)
    _sockets.append(listener)
    if stage == "tcp":
        # A listener whose queue is full drops further connection requests, as a firewall does.
        _sockets.append(socket.create_connection(listener.getsockname()))
    elif stage != "tls":
        context = servers.tls_for_mock()
        if stage == "untrusted":
            stem = servers.directory / issue_untrusted(servers, "node")
            context = server_tls(stem.with_suffix(".pem"), stem.with_suffix(".key"))
        context.set_alpn_protocols(["h2"])
        threading.Thread(target=_accept, args=(listener, context), daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


def issue_untrusted(servers: Servers, kind: str) -> str:
    """Returns the path, without a suffix, of a `node` or `client` certificate of another CA."""
    if not (servers.directory / "other-pki").exists():
        for words in ("ca --cluster other", "node other", "client other --role admin"):
            servers.annals("cert", *words.split(), "--dir", "other-pki")
    return f"other-pki/{kind}-other"


def _accept(listener: socket.socket, context: ssl.SSLContext) -> None:
    def handshake(plain: socket.socket) -> None:
        with suppress(OSError):
            _sockets.append(context.wrap_socket(plain, server_side=True))

    while True:
        threading.Thread(target=handshake, args=[listener.accept()[0]], daemon=True).start()
