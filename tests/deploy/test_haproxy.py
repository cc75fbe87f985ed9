"""deploy/haproxy.cfg follows a peer server to a new address. The DNS server is a mock on loopback."""

import os
import shutil
import socket
import socketserver
import struct
import subprocess
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from chart import ROOT
from pods import command, wait_for

UNPACKED = ROOT / "target/deploy/haproxy/usr"
HAPROXY = shutil.which("haproxy") or shutil.which(UNPACKED / "sbin/haproxy")

pytestmark = [
    pytest.mark.skipif("ANNALS_PODS" not in os.environ, reason="this machine gives no namespaces"),
    pytest.mark.skipif(not HAPROXY, reason="HAProxy is missing"),
]


class Resolver(socketserver.BaseRequestHandler):
    """Resolves every name to `address`."""

    address = "127.0.0.2"

    def handle(self) -> None:
        query, channel = self.request
        question = query[12 : query.index(0, 12) + 5]
        is_ipv4 = question[-4:-2] == b"\0\1"
        header = query[:2] + struct.pack("!5H", 0x8180, 1, is_ipv4, 0, 0)
        record = struct.pack("!3HIH", 0xC00C, 1, 1, 1, 4) + socket.inet_aton(self.address)
        channel.sendto(header + question + (record if is_ipv4 else b""), self.client_address)


@pytest.fixture
def dns_port() -> Iterator[int]:
    command("ip", "link", "set", "lo", "up")
    with socketserver.UDPServer(("127.0.0.1", 0), Resolver) as server:
        threading.Thread(target=server.serve_forever).start()
        yield server.server_address[1]
        server.shutdown()


def addresses(stats: Path) -> list[str]:
    """The address that HAProxy has for each server; none while it starts."""
    with suppress(OSError), socket.socket(socket.AF_UNIX) as channel:
        channel.connect(str(stats))
        channel.sendall(b"show servers state\n")
        return [line.split()[4] for line in channel.makefile() if " peer-" in line]
    return []


def test_a_peer_server_is_found_at_its_new_address(tmp_path: Path, dns_port: int) -> None:
    annals = os.environ.get("ANNALS", str(ROOT / "target/debug/annals"))
    for words in ("ca --cluster test", "node balancer", "client balancer"):
        command(annals, "cert", *words.split(), "--dir", str(tmp_path))
    for name in ("node-balancer", "client-balancer"):
        (tmp_path / f"{name}.key").rename(tmp_path / f"{name}.pem.key")
    text = (ROOT / "deploy/haproxy.cfg").read_text().replace("/etc/annals", str(tmp_path))
    text = text.replace("parse-resolv-conf", f"nameserver mock 127.0.0.1:{dns_port}")
    stats = tmp_path / "stats"
    (tmp_path / "haproxy.cfg").write_text(f"global\n    stats socket {stats}\n    maxconn 100\n\n{text}")
    environment = {"LD_LIBRARY_PATH": ":".join(map(str, UNPACKED.glob("lib/*-linux-gnu")))}
    with subprocess.Popen([str(HAPROXY), "-db", "-f", tmp_path / "haproxy.cfg"], env=environment) as process:
        try:
            wait_for("the names are resolved", lambda: addresses(stats) == 4 * ["127.0.0.2"])
            Resolver.address = "127.0.0.3"
            wait_for("the names are resolved again", lambda: addresses(stats) == 4 * ["127.0.0.3"])
        finally:
            process.kill()
