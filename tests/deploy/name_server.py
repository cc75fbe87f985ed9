"""A mock of a DNS server."""

import socket
import socketserver
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def name_server(host: str, port: int, address: Callable[[], str]) -> Iterator[int]:
    """Resolves every name to the current IPv4 `address`, and yields its port."""

    class Resolver(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            query, channel = self.request
            question = query[12 : query.index(0, 12) + 5]
            is_ipv4 = question[-4:-2] == b"\0\1"
            header = query[:2] + struct.pack("!5H", 0x8180, 1, is_ipv4, 0, 0)
            record = struct.pack("!3HIH", 0xC00C, 1, 1, 1, 4) + socket.inet_aton(address())
            channel.sendto(header + question + (record if is_ipv4 else b""), self.client_address)

    with socketserver.UDPServer((host, port), Resolver) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield server.server_address[1]
        server.shutdown()
