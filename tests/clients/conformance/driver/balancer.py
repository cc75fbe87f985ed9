"""HAProxy in front of the peer servers, in the two modes of deploy/haproxy.cfg."""

import re
import shutil

from launcher import ROOT, Servers, reserve_address


def start(servers: Servers, mode: str, endpoints: list[str]) -> str:
    """Returns the address of a new balancer. `tcp` passes TLS through, and `http` terminates it to spread calls."""
    address, name = reserve_address(), f"balancer-{mode}"
    if not (servers.directory / "pki/node-balancer.pem").exists():
        servers.annals("cert", "node", "balancer")
        servers.annals("access", "cert", "revoke", "pki/node-balancer.pem")
        shutil.copy(servers.directory / "pki/node-balancer.key", servers.directory / "pki/node-balancer.pem.key")
    replacements = {"/etc/annals": "pki", {"tcp": "bind :7071", "http": "bind :7072"}[mode]: f"bind {address}"}
    # The health checks of the other mode would cost many TLS handshakes.
    parts = (ROOT / "deploy/haproxy.cfg").read_text().split("\n\n")
    text = "\n\n".join(part for part in parts if f"mode {mode}" in part or "    mode " not in part) + "\n"
    for old, new in replacements.items():
        assert old in text, f"deploy/haproxy.cfg does not contain '{old}'"
        text = text.replace(old, new)
    lines = "".join(f"    server peer-{n} {endpoint}\n" for n, endpoint in enumerate(endpoints, 1))
    text, sections = re.subn(r"(    server peer-\d peer-\d:7071 resolvers dns\n)+", lines, text)
    assert sections, "deploy/haproxy.cfg does not list the peer servers"
    (servers.directory / f"{name}.cfg").write_text(f"global\n    maxconn 500\n\n{text}")
    if name in servers.processes:
        servers.kill(name)
    servers.spawn(name, "haproxy", "-db", "-f", f"{name}.cfg").await_port(address)
    return address


def credential(servers: Servers) -> str:
    """Returns the lines of a profile with the key of an admin, because no certificate passes a balancer of calls."""
    file = servers.directory / "balanced.key"
    if not file.exists():
        file.write_text(servers.annals("access", "key", "create", "balanced", "--role", "admin").strip())
    return f'ca = "pki/ca.pem"\naccess_key = "{file.read_text()}"\n'
