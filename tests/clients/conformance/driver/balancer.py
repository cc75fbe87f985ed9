"""HAProxy in front of the peer servers, in the two modes of deploy/haproxy.cfg."""

import shutil

from launcher import Servers, reserve_address


def start(servers: Servers, mode: str) -> str:
    """Returns the address of a new balancer. `tcp` passes TLS through, and `http` terminates it to spread calls."""
    address, name = reserve_address(), f"balancer-{mode}"
    front = back = ""
    if mode == "http":
        servers.annals("cert", "node", name)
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
        *(f"server peer-{peer} {endpoint} {back}" for peer, endpoint in enumerate(servers.endpoints())),
    ]
    (servers.directory / f"{name}.cfg").write_text("\n".join(lines) + "\n")
    servers.spawn(name, "haproxy", "-db", "-f", f"{name}.cfg").await_port(address)
    return address
