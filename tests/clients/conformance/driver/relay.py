"""A TCP relay in front of the peer servers, which breaks connections at a chosen point of their responses."""

import socket
import threading
from contextlib import suppress

BUFFER_BYTES = 1 << 16


class Relay:
    """Passes each connection to the next endpoint that accepts it. It serves a loopback port until the driver exits."""

    def __init__(self, endpoints: list[str]) -> None:
        self._endpoints = list(endpoints)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._changed = threading.Condition()
        self._sockets: list[socket.socket] = []
        self._allowed_bytes: int | None = None
        self._stalled: str | None = None
        threading.Thread(target=self._accept, daemon=True).start()

    def limit(self, response_bytes: int) -> None:
        """Discards what the servers send after so many more bytes, until the next `cut`."""
        with self._changed:
            self._allowed_bytes = response_bytes

    def await_limit(self, timeout_s: float) -> str | None:
        """Returns the endpoint whose response exceeded the limit, or `None` after the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: self._stalled, timeout_s)

    def cut(self, next_limit: int | None = None) -> None:
        """Closes every connection, and replaces the limit."""
        with self._changed:
            for connection in self._sockets:
                _shut_down(connection)
            self._sockets, self._allowed_bytes, self._stalled = [], next_limit, None

    def _accept(self) -> None:
        while True:
            client = self._listener.accept()[0]
            self._endpoints.append(self._endpoints.pop(0))
            if not any(self._connect(client, endpoint) for endpoint in self._endpoints):
                client.close()

    def _connect(self, client: socket.socket, endpoint: str) -> bool:
        host, _, port = endpoint.rpartition(":")
        try:
            server = socket.create_connection((host, int(port)))
        except OSError:
            return False
        with self._changed:
            self._sockets += [client, server]
        for direction in ((client, server, None), (server, client, endpoint)):
            direction[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._copy, args=direction, daemon=True).start()
        return True

    def _copy(self, source: socket.socket, target: socket.socket, endpoint: str | None) -> None:
        with suppress(OSError):
            while data := source.recv(BUFFER_BYTES):
                target.sendall(self._allowed(source, data, endpoint) if endpoint else data)
        _shut_down(target)

    def _allowed(self, source: socket.socket, data: bytes, endpoint: str) -> bytes:
        with self._changed:
            if self._allowed_bytes is None or source not in self._sockets:
                return data
            allowed = data[: self._allowed_bytes]
            self._allowed_bytes -= len(allowed)
            if len(allowed) < len(data) and not self._stalled:
                self._stalled = endpoint
                self._changed.notify_all()
            return allowed


def _shut_down(connection: socket.socket) -> None:
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
