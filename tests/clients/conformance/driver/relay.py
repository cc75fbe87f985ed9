"""A TCP relay in front of the peer servers, which breaks, freezes or slows down connections."""

import queue
import socket
import threading
import time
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
        self._frozen: set[socket.socket] = set()
        self._request_bytes = 0
        self._delay_s, self._bytes_per_s = 0.0, float("inf")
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

    def freeze(self) -> None:
        """Discards everything on the open connections, as a balancer does whose server is paused. New ones work."""
        with self._changed:
            self._frozen.update(self._sockets)

    def slow_down(self, round_trip_s: float, bytes_per_s: float) -> None:
        """Delays all data, and limits the rate of each direction of each connection."""
        self._delay_s, self._bytes_per_s = round_trip_s / 2, bytes_per_s

    def await_requests(self, request_bytes: int, timeout_s: float) -> bool:
        """Returns whether the clients have sent so many bytes within the timeout."""
        with self._changed:
            return self._changed.wait_for(lambda: self._request_bytes >= request_bytes, timeout_s)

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
        in_flight: queue.Queue[tuple[float, bytes]] = queue.Queue()
        threading.Thread(target=self._deliver, args=(in_flight, target), daemon=True).start()
        with suppress(OSError):
            while data := source.recv(BUFFER_BYTES):
                if data := self._allowed(source, data, endpoint) if endpoint else self._counted(data):
                    in_flight.put((time.monotonic() + self._delay_s, data))
        in_flight.put((0, b""))

    def _deliver(self, in_flight: queue.Queue[tuple[float, bytes]], target: socket.socket) -> None:
        with suppress(OSError):
            for due, data in iter(in_flight.get, (0, b"")):
                time.sleep(max(due - time.monotonic(), 0) + len(data) / self._bytes_per_s)
                if target not in self._frozen:
                    target.sendall(data)
        if target not in self._frozen:
            _shut_down(target)

    def _counted(self, data: bytes) -> bytes:
        with self._changed:
            self._request_bytes += len(data)
            self._changed.notify_all()
        return data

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
