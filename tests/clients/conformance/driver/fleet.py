"""A cluster whose peer servers can be added, slowed down and cut off, and the routes by which clients reach them."""

import http.client
import itertools
import json
import math
import random
import re
import shutil
from functools import cached_property, partial
from pathlib import Path

from launcher import Servers, reserve_address, tls

from . import balancer, gates, hosts
from .gates import Gate

ROUTES = ("list", "name", "layer-4", "http2")
DATABASE = "shop"
# Its result is one row, which uses one read of a gate's capacity.
READ = "[:find ?text :where [:page :db/doc ?text]]"
# Its result has a row for each `Fleet.write`.
WRITES = "[:find ?n :where [_ :write/n ?n]]"


class Fleet(Servers):
    """One transactor and up to `size` peer servers behind gates. The first reaches the transactor through `link`."""

    def __init__(self, directory: Path, size: int) -> None:
        super().__init__(directory)
        self._transactor = reserve_address()
        self._peers = [reserve_address() for _ in range(size)]
        self._metrics = [reserve_address() for _ in range(size)]
        self._profiles = itertools.count()
        self.link = Gate(self._transactor)
        self.gates = [Gate(address) for address in self._peers]
        self.balanced: list[Gate] = []
        """The gates among which the layer 4 balancer chooses at random."""
        self._layer_4 = gates.listen(lambda: random.choice(self.balanced or self.gates))
        self._http2: str | None = None
        self.count = 0
        """The number of peer servers that run."""
        self.writes = 0

    def start(self, count: int, transactor_settings: str = "") -> None:
        """Starts the transactor and at least two peer servers, and creates `DATABASE`."""
        self.annals("cert", "ca", "--cluster", "test")
        self.annals("cert", "client", "admin", "--role", "admin")
        self.annals("cert", "node", "member", *(f"--host={host}" for host in ("localhost", "127.0.0.1", *hosts.NAMES)))
        members = f'members = [{{ id = 1, addr = "{self._transactor}" }}]'
        own = f'node_id = 1\ndata_dir = "node-1"\nbootstrap = true\n{members}\n{transactor_settings}'
        self._configure("node-1", self._transactor, own)
        self.configure_peers("")
        self.profile.write_text(f'endpoints = ["{self._peers[1]}"]\n{tls("client-admin")}')
        self.scale(count)
        self.create(DATABASE)

    def configure_peers(self, settings: str) -> None:
        """Sets further TOML lines for the peer servers that start from now on."""
        for index, (address, metrics) in enumerate(zip(self._peers, self._metrics, strict=True)):
            name, transactor = f"peer-{index + 1}", self._transactor if index else self.link.address
            own = f'id = "{name}"\ntransactors = ["{transactor}"]\nhealth_listen = "{metrics}"\n{settings}'
            self._configure(name, address, own)

    def scale(self, count: int) -> None:
        """Starts or kills peer servers, so that the first `count` run and the layer 4 balancer has them all."""
        for index in range(count, self.count):
            self.kill(f"peer-{index + 1}")
        peers = {f"peer-{index + 1}": self._peers[index] for index in range(count)}
        self.addresses = {"node-1": self._transactor, **peers}
        self.restart()
        self.count, self.balanced = count, self.gates[:count]

    def reset(self, count: int, reads_per_s: float = math.inf) -> None:
        """Ends all faults and HAProxy, and leaves `count` peer servers of this capacity."""
        if "balancer-http" in self.processes:
            self.kill("balancer-http")
        if self.link.is_cut:
            self.kill("peer-1")
        self.link.is_cut, self.link.delay_s = False, 0
        self.scale(max(count, self.count))
        self.scale(count)
        for gate in self.gates:
            gate.reads_per_s = reads_per_s

    def endpoints_of(self, route: str, count: int | None = None) -> list[str]:
        """Returns the endpoints of one of `ROUTES`. A list and HAProxy have `count` servers, even if fewer run."""
        addresses = [gate.address for gate in self.gates[: count or self.count]]
        if route == "name":
            return [f"{hosts.name(self.count)}:{self._shared_port}"]
        if route == "http2":
            self._http2 = balancer.start(self, "http", addresses)
            return [self._http2]
        return {"list": addresses, "layer-4": [self._layer_4]}[route]

    def profile_for(self, endpoints: list[str]) -> Path:
        """Returns a new profile."""
        profile = self.directory / f"profile-{next(self._profiles)}.toml"
        credential = balancer.credential(self) if self._http2 in endpoints else tls("client-admin")
        profile.write_text(f"endpoints = {json.dumps(endpoints)}\n{credential}")
        return profile

    def create(self, database: str) -> None:
        """Creates a database for `READ` and `WRITES`."""
        page = f'{{:db/ident :page :db/doc "{random.randbytes(gates.READ_BYTES // 2).hex()}"}}'
        number = "{:db/ident :write/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}"
        self.annals("db", "create", database)
        self.annals("transact", database, input=f"[{page} {number}]")

    def write(self) -> None:
        """Commits a transaction to `DATABASE` through the second peer server."""
        self.annals("transact", DATABASE, input=f"[{{:write/n {self.writes}}}]")
        self.writes += 1

    def metric(self, pattern: str) -> list[float]:
        """Returns for each running peer server the sum of the series whose name and labels match."""
        texts = map(_scrape, self._metrics[: self.count])
        return [sum(map(float, re.findall(rf"(?m)^(?:{pattern}) (\S+)", text))) for text in texts]

    def reads(self) -> list[float]:
        """Returns the number of rows that each peer server has sent, which is one for each `READ`."""
        return self.metric("annals_query_rows_total")

    def streams(self) -> list[float]:
        """Returns the number of live streams of each peer server."""
        return self.metric("annals_live_streams")

    @cached_property
    def _shared_port(self) -> int:
        """The port on which each gate also listens at its addresses of the hosts file."""
        port = int(reserve_address().rpartition(":")[2])
        for index in range(len(self.gates)):
            for count in range(1, len(self.gates) + 1):
                gates.listen(partial(self.gates.__getitem__, index), hosts.address(count, index), port)
        return port

    def _configure(self, name: str, address: str, own: str) -> None:
        config = f'cluster_id = "test"\nlisten = "{address}"\n{own}\n[tls]\n{tls("node-member")}'
        (self.directory / f"{name}.toml").write_text(config)


def obstacle(route: str) -> str | None:
    """Returns why this host cannot provide a route."""
    if route == "name" and not hosts.is_supported():
        return hosts.REMEDY
    return "install haproxy" if route == "http2" and not shutil.which("haproxy") else None


def _scrape(address: str) -> str:
    connection = http.client.HTTPConnection(address, timeout=60)
    try:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode()
    finally:
        connection.close()
