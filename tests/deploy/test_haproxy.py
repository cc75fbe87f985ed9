"""deploy/haproxy.cfg follows a peer server to a new address. The DNS server is a mock on loopback."""

import socket
from contextlib import suppress
from pathlib import Path

from launcher import ANNALS, ROOT, Process, command
from name_server import name_server
from plugin import program
from pods import needs_pods

pytestmark = needs_pods


def addresses(stats: Path) -> list[str]:
    """The address that HAProxy has for each server; none while it starts."""
    with suppress(OSError), socket.socket(socket.AF_UNIX) as channel:
        channel.connect(str(stats))
        channel.sendall(b"show servers state\n")
        return [line.split()[4] for line in channel.makefile() if " peer-" in line]
    return []


def test_a_peer_server_is_found_at_its_new_address(tmp_path: Path) -> None:
    haproxy, address = program("haproxy"), "127.0.0.2"
    command("ip", "link", "set", "lo", "up")
    for words in ("ca --cluster test", "node balancer", "client balancer"):
        command(ANNALS, "cert", *words.split(), "--dir", str(tmp_path))
    for name in ("node-balancer", "client-balancer"):
        (tmp_path / f"{name}.key").rename(tmp_path / f"{name}.pem.key")
    text = (ROOT / "deploy/haproxy.cfg").read_text().replace("/etc/annals", str(tmp_path))
    stats, config = tmp_path / "stats", tmp_path / "haproxy.cfg"
    with name_server("127.0.0.1", 0, lambda: address) as port:
        text = text.replace("parse-resolv-conf", f"nameserver mock 127.0.0.1:{port}")
        config.write_text(f"global\n    stats socket {stats}\n    maxconn 100\n\n{text}")
        with Process([haproxy, "-db", "-f", config], tmp_path / "haproxy.log") as process:
            process.wait_for("the names are resolved", lambda: addresses(stats) == 4 * [address])
            address = "127.0.0.3"
            process.wait_for("the names are resolved again", lambda: addresses(stats) == 4 * [address])
