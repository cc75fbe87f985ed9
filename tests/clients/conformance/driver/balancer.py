"""HAProxy in front of the peer servers, in the two modes of deploy/haproxy.cfg."""

import shutil
import socket
import time

from .servers import PEERS, ROOT, Servers

# Where tests/deploy/run unpacks it, if it is not installed.
UNPACKED = ROOT / "target/deploy/haproxy/usr"
HAPROXY = shutil.which("haproxy") or shutil.which(UNPACKED / "sbin/haproxy")
START_TIMEOUT_S = 60


def start(servers: Servers, mode: str) -> str:
    """Returns the address of a new balancer. `tcp` passes TLS through, and `http` terminates it to spread calls."""
    address, name = servers.reserve_address(), f"balancer-{mode}"
    front = back = ""
    if mode == "http":
        servers.cli("cert", "node", name)
        for stem in (f"node-{name}", "client-admin"):
            shutil.copy(servers.directory / f"pki/{stem}.key", servers.directory / f"pki/{stem}.pem.key")
        front = f"ssl alpn h2 crt pki/node-{name}.pem ca-file pki/ca.pem verify required"
        back = "ssl alpn h2 crt pki/client-admin.pem ca-file pki/ca.pem"
    lines = [
        "global",
        "maxconn 100",
        "listen annals",
        f"mode {mode}",
        f"bind {address} {front}",
        "balance roundrobin",
        "option redispatch 1",
        "timeout connect 1s",
        "timeout client 1h",
        "timeout server 1h",
        *(f"server {peer} {servers.addresses[peer]} {back}" for peer in PEERS),
    ]
    (servers.directory / f"{name}.cfg").write_text("\n".join(lines) + "\n")
    libraries = ":".join(map(str, [UNPACKED / "lib", *UNPACKED.glob("lib/*-linux-gnu")]))
    servers.spawn(name, ["env", f"LD_LIBRARY_PATH={libraries}", str(HAPROXY), "-db", "-f", f"{name}.cfg"])
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0:
                return address
        time.sleep(0.05)
    raise RuntimeError(f"HAProxy did not start: {(servers.directory / f'{name}.log').read_text()}")
