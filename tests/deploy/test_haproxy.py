"""deploy/haproxy.cfg follows a peer server that moves, drains or freezes, and gives no client any rights.

The servers are on loopback. Those that move or fail are mocks.
"""

import socket
import ssl
import subprocess
import threading
from contextlib import closing, suppress
from http.client import HTTPSConnection
from pathlib import Path

import pytest

from launcher import (
    ANNALS,
    ROOT,
    TIMEOUT_SECONDS,
    Handler,
    Process,
    Servers,
    command,
    reserve_address,
    serve,
    server_tls,
    tls,
    wait_for,
)
from name_server import name_server
from plugin import program
from pods import needs_pods

pytestmark = needs_pods

ADDRESS, STATE = 4, 5
RUNNING, STOPPING = "2", "3"
# Two in each of three sections.
SERVERS = 6
DOCUMENTS = """
[{:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :doc/of? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}]
[{:doc/tenant "acme"} {:doc/tenant "globex"}]"""


def column(directory: Path, number: int) -> list[str]:
    """A column of the state that HAProxy has for each server; none while it starts."""
    with suppress(OSError), socket.socket(socket.AF_UNIX) as channel:
        channel.connect(str(directory / "stats"))
        channel.sendall(b"show servers state\n")
        return [line.split()[number] for line in channel.makefile() if " peer-" in line]
    return []


def issue_certificates(directory: Path) -> None:
    command("ip", "link", "set", "lo", "up")
    for words in ("ca --cluster test", "node balancer"):
        command(ANNALS, "cert", *words.split(), "--dir", str(directory))
    (directory / "node-balancer.key").rename(directory / "node-balancer.pem.key")


def haproxy(directory: Path, replacements: dict[str, str]) -> Process:
    text = (ROOT / "deploy/haproxy.cfg").read_text().replace("/etc/annals", str(directory))
    for old, new in replacements.items():
        text = text.replace(old, new)
    config = directory / "haproxy.cfg"
    config.write_text(f"global\n    stats socket {directory / 'stats'}\n    maxconn 100\n\n{text}")
    return Process([program("haproxy"), "-db", "-f", config], directory / "haproxy.log")


def test_a_peer_server_is_found_at_its_new_address(tmp_path: Path) -> None:
    address = "127.0.0.2"
    issue_certificates(tmp_path)
    with (
        name_server("127.0.0.1", 0, lambda: address) as port,
        haproxy(tmp_path, {"parse-resolv-conf": f"nameserver mock 127.0.0.1:{port}"}) as process,
    ):
        process.wait_for("the names are resolved", lambda: column(tmp_path, ADDRESS) == SERVERS * [address])
        address = "127.0.0.3"
        process.wait_for("the names are resolved again", lambda: column(tmp_path, ADDRESS) == SERVERS * [address])


@pytest.mark.parametrize("bind", [":7071", ":7072"])
@pytest.mark.parametrize("freezes", [False, True])
def test_a_request_outlives_a_drain_but_not_a_frozen_server(tmp_path: Path, bind: str, freezes: bool) -> None:
    received, released = threading.Event(), threading.Event()

    class Peer(Handler):
        """After its first request, it is frozen or not ready."""

        def do_GET(self) -> None:
            if self.path != "/readyz":
                received.set()
            if received.is_set() and (freezes or self.path != "/readyz"):
                released.wait()
            self.respond(503 if self.path == "/readyz" and received.is_set() else 200)

    issue_certificates(tmp_path)
    context = ssl.create_default_context(cafile=tmp_path / "ca.pem")
    binds = {each: reserve_address() for each in (":7071", ":7072")}
    with serve(Peer, server_tls(tmp_path / "node-balancer.pem", tmp_path / "node-balancer.pem.key")) as url:
        servers = {f"peer-{n}:7071 resolvers dns": url.removeprefix("https://") for n in (1, 2)}
        with (
            haproxy(tmp_path, servers | {f"bind {old}": f"bind {new}" for old, new in binds.items()}) as process,
            closing(HTTPSConnection(binds[bind], context=context, timeout=TIMEOUT_SECONDS)) as client,
        ):
            try:
                process.wait_for("it has started", lambda: column(tmp_path, STATE) == SERVERS * [RUNNING])
                client.request("GET", "/wait")
                if freezes:
                    with suppress(ConnectionError):
                        assert client.getresponse().status >= 500
                    assert received.is_set()
                else:
                    process.wait_for("the servers drain", lambda: column(tmp_path, STATE) == SERVERS * [STOPPING])
                    released.set()
                    assert client.getresponse().status == 200
            finally:
                released.set()


def test_each_client_of_the_balancer_has_only_its_own_rights(tmp_path: Path) -> None:
    command("ip", "link", "set", "lo", "up")
    with Servers(tmp_path) as servers:
        servers.start_cluster(1, 1)
        servers.annals("db", "create", "docs")
        servers.annals("transact", "docs", input=DOCUMENTS)
        reader = ["--role", "reader", "--database", "docs"]
        policy = ["--read-policy", '(doc/of? ?e "acme")']
        key = servers.annals("access", "key", "create", "acme", *reader, *policy).strip()
        servers.annals("cert", "client", "bob", *reader)
        servers.annals("access", "grant", "create", "bob", "--principal", "cert:bob", *reader, *policy)
        servers.annals("cert", "node", "balancer")
        servers.annals("access", "cert", "revoke", "pki/node-balancer.pem")
        pki = tmp_path / "pki"
        (pki / "node-balancer.key").rename(pki / "node-balancer.pem.key")

        def tenants(address: str, credential: str) -> str:
            (tmp_path / "client.toml").write_text(f'endpoints = ["{address}"]\n{credential}')
            query = [ANNALS, "--profile", "client.toml", "query", "docs", "[:find [?t ...] :where [_ :doc/tenant ?t]]"]
            done = subprocess.run(query, cwd=tmp_path, capture_output=True, text=True, check=False)
            return (done.stdout or done.stderr).strip()

        connections, calls = reserve_address(), reserve_address()
        replacements = {f"peer-{n}:7071 resolvers dns": servers.addresses["peer-1"] for n in (1, 2)}
        replacements |= {"bind :7071": f"bind {connections}", "bind :7072": f"bind {calls}"}
        bearer = f'ca = "pki/ca.pem"\naccess_key = "{key}"'
        with haproxy(pki, replacements) as process:
            process.wait_for("it has started", lambda: column(pki, STATE) == SERVERS * [RUNNING])
            assert tenants(connections, tls("client-bob")) == tenants(calls, bearer) == '["acme"]'
            assert "UNAUTHENTICATED" in tenants(calls, tls("client-bob"))
            servers.annals("access", "key", "revoke", "acme")
            wait_for("the key is rejected", lambda: "UNAUTHENTICATED" in tenants(calls, bearer))
