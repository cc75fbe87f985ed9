"""One name for all peer servers, which are added and killed while clients of the command line write and read.

`ANNALS_DNS_SECONDS=30 tests/deploy/run -s -k dns` makes each phase last that long, and prints its figures.
"""

import os
import re
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path

from containers import container
from launcher import command, wait_for
from pods import Cluster, Pod, fetch, needs_pods
from shop import transact

pytestmark = needs_pods

# The name that `Cluster` gives to all pods with "-peer-" in theirs.
NAME = "annals-peer.db.svc.cluster.local"
SECONDS = float(os.environ.get("ANNALS_DNS_SECONDS", "0"))
CLIENTS = 3
PROBES = 7072
SCHEMA = """[{:db/ident :row/client :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
             {:db/ident :row/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]"""
# With the entity, a write that was done twice shows.
ROWS = "[:find ?n ?e :in $ ?client :where [?e :row/client ?client] [?e :row/number ?n]]"


def server(cluster: Cluster, name: str, role: str, certificate: str, **settings: str) -> Pod:
    settings |= {"cluster_id": "dns", "listen": "0.0.0.0:7071", "health_listen": f"0.0.0.0:{PROBES}"}
    settings |= {
        "tls__ca": "/pki/ca.pem",
        "tls__cert": f"/pki/{certificate}.pem",
        "tls__key": f"/pki/{certificate}.key",
    }
    environment = {f"ANNALS_{key.upper()}": value for key, value in settings.items()}
    volumes = ["pki:/pki:ro", f"{name}:/data"]
    pod = container(cluster, name, {"command": [role], "environment": environment, "volumes": volumes})
    pod.serve()
    return pod


def client(cluster: Cluster, name: str) -> Pod:
    """It knows the one name, and no transactor."""
    profile = {"ENDPOINTS": f"{NAME}:7071", "CA": "/pki/ca.pem"}
    profile |= {"CERT": "/pki/client-me.pem", "KEY": "/pki/client-me.key"}
    environment = {f"ANNALS_{key}": value for key, value in profile.items()}
    return container(cluster, name, {"environment": environment, "volumes": ["pki:/pki:ro"]})


def numbers(csv: str) -> list[int]:
    header, *rows = csv.splitlines()
    assert header == "?n,?e", csv
    return sorted(int(row.split(",")[0]) for row in rows)


def queries(peer: Pod) -> int:
    """How many it has answered; none while it does not listen."""
    text = fetch(f"{peer.address}:{PROBES}", "/metrics")[1]
    return sum(map(int, re.findall(r'^annals_calls_total\{method="[^"]*Query",status="OK"\} (\d+)$', text, re.M)))


class Load:
    """Clients that each add a row and then read all of theirs, every call by a new process."""

    def __init__(self, pool: ThreadPoolExecutor, pods: list[Pod]) -> None:
        self.over = threading.Event()
        self.seconds: list[float] = []
        self.clients: list[Future[None]] = [pool.submit(self.run, pod, at) for at, pod in enumerate(pods)]

    def run(self, pod: Pod, own: int) -> None:
        written, query = 0, ["query", "rows", ROWS, "--arg", str(own), "--format", "csv"]
        while not self.over.is_set():
            written += 1
            began = time.monotonic()
            transact(pod, "rows", f"[{{:row/client {own} :row/number {written}}}]")
            between = time.monotonic()
            said = pod.execute(*query)
            self.seconds += [between - began, time.monotonic() - between]
            assert numbers(said) == list(range(1, written + 1)), said

    def spreads_over(self, peers: list[Pod], phase: str) -> None:
        """Goes on until each of the peer servers has answered its share, or half of it."""
        began, calls, before = time.monotonic(), len(self.seconds), [queries(peer) for peer in peers]
        answered: list[int] = []

        def spread() -> bool:
            for each in self.clients:
                if each.done():
                    each.result()  # raises what ended it
            time.sleep(0.2)
            answered[:] = [queries(peer) - earlier for peer, earlier in zip(peers, before, strict=True)]
            return time.monotonic() > began + SECONDS and min(answered) >= max(5, sum(answered) / len(peers) / 2)

        wait_for(f"calls spread over {len(peers)} peer servers", spread, SECONDS + 60)
        took = sorted(self.seconds[calls:]) or [0]
        print(f"{phase}: {len(took)} calls in {time.monotonic() - began:.1f} s, queries answered {answered},", end=" ")
        print(f"p99 {took[len(took) * 99 // 100]:.3f} s, longest {took[-1]:.3f} s")


class Peers:
    """The peer servers in the name. Those that were killed stay in it until they are forgotten."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.alive: list[Pod] = []
        self.dead: list[Pod] = []

    def add(self, count: int) -> None:
        """They are in the name before they listen."""
        for _ in range(count):
            name = f"dns-peer-{self.cluster.count}"
            self.alive.append(server(self.cluster, name, "peer-server", "node-peer", transactors="dns-member:7071"))

    def kill(self, *, silently: bool) -> None:
        """From now on its address refuses connections, or does not answer at all."""
        peer = self.alive.pop(0)
        self.dead.append(peer)
        if silently:
            command("ip", "-n", peer.name, "link", "set", "eth0", "down")
        peer.processes[0].kill()

    def forget(self) -> None:
        while self.dead:
            self.dead.pop().stop()


def come_and_go(peers: Peers, load: Load) -> None:
    load.spreads_over(peers.alive, "1 peer server")
    peers.add(1)
    load.spreads_over(peers.alive, "2")
    peers.add(2)
    load.spreads_over(peers.alive, "4")
    peers.kill(silently=False)
    peers.kill(silently=False)
    load.spreads_over(peers.alive, "2, for two were killed")
    peers.kill(silently=True)
    load.spreads_over(peers.alive, "1, for a machine is gone")
    peers.forget()
    peers.add(3)
    load.spreads_over(peers.alive, "4 again")


def test_calls_spread_over_the_addresses_of_a_name_and_none_fails(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        cert = container(cluster, "dns-cert", {"volumes": ["pki:/data"]})
        nodes = ("node node-1 --host dns-member", f"node peer --host {NAME}")
        for words in ("ca --cluster dns", *nodes, "client me --role admin"):
            cert.execute("cert", *words.split(), "--dir", "/data")
        settings = {"node_id": "1", "data_dir": "/data", "bootstrap": "true", "advertise": "dns-member:7071"}
        server(cluster, "dns-member", "transactor", "node-node-1", **settings)
        clients = [client(cluster, f"dns-client-{number}") for number in range(CLIENTS)]
        peers = Peers(cluster)
        peers.add(1)
        wait_for("the first peer server is ready", lambda: "ready at" in peers.alive[0].log("main"))
        clients[0].execute("db", "create", "rows")
        transact(clients[0], "rows", SCHEMA)
        with ThreadPoolExecutor(CLIENTS) as pool:
            load = Load(pool, clients)
            try:
                come_and_go(peers, load)
            finally:
                load.over.set()
        for each in load.clients:
            each.result()
        print(f"{len(load.seconds)} calls")
