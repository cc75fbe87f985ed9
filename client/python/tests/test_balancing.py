"""Both clients against scripted servers behind one endpoint, whose new connections reach them in turn."""

import asyncio
import itertools
import subprocess
import sys
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import pytest
from google.protobuf.wrappers_pb2 import UInt32Value
from runner_load import result
from test_protocol import status

import annalsdb
from annalsdb import _profile
from annalsdb._pool import Pool
from annalsdb._proto.query_pb2 import PullResponse
from annalsdb._routes import score
from annalsdb.testing import DevServer

FORK = """
import os, signal, sys, time, annalsdb
from annalsdb import _connections
_connections._ROUTE_PROBE_INTERVAL_S, _connections._PROBE_TIMEOUT_S = 0, 30
with annalsdb.connect(sys.argv[1], route_by_database=True) as client:
    db = client.database(sys.argv[2])
    for _ in range(3):
        db.entity("db/doc")
        connections = client._pool._connections[None].all
        while not (probes := [probe for each in list(connections) if (probe := each.probe) is not None]):
            time.sleep(0.0001)
        if not (child := os.fork()):
            signal.alarm(30)
            os._exit(0 if probes[0].done() and db.entity("db/doc") else 1)
        assert os.waitpid(child, 0)[1] == 0
"""


class Server:
    """Responds to a pull with its name."""

    def __init__(self, name: str) -> None:
        self.name, self.is_ready, self.sends_away, self.is_balanced = name, True, False, False
        handlers = {"grpc.health.v1.Health": ("Check", self._check), "annals.v1.QueryService": ("Pull", self._pull)}
        self.running = grpc.server(ThreadPoolExecutor(2))
        for service, (method, handler) in handlers.items():
            methods = {method: grpc.unary_unary_rpc_method_handler(handler)}
            self.running.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, methods)])
        self.address = f"127.0.0.1:{self.running.add_insecure_port('127.0.0.1:0')}"
        self.running.start()

    def _check(self, _: bytes, context: grpc.ServicerContext) -> bytes:
        self.is_balanced |= ("annals-balanced", "1") in context.invocation_metadata()
        context.send_initial_metadata([("annals-server", self.name), ("annals-servers", "3")])
        return UInt32Value(value=1 if self.is_ready else 2).SerializeToString()

    def _pull(self, _: bytes, context: grpc.ServicerContext) -> bytes:
        if self.sends_away:
            error = status("BASIS_NOT_REACHED", "unavailable", reconnect="true")
            context.set_trailing_metadata([("grpc-status-details-bin", error.SerializeToString())])
            context.abort(grpc.StatusCode.UNAVAILABLE, "scripted")
        return PullResponse(values=[{"string_value": self.name}]).SerializeToString()


class Cluster:
    """The servers, and one kind of client."""

    def __init__(self, profile: _profile.Profile, is_async: bool) -> None:
        self.servers = {name: Server(name) for name in "abc"}
        self._profile, self._is_async, self._turns = profile, is_async, itertools.cycle(self.servers.values())

    def run(self, check: Callable[[], Awaitable[None]], route_by_database: bool = False) -> None:
        """Runs a check with a new client."""

        async def main() -> None:
            try:
                await asyncio.wait_for(check(), 120)
            finally:
                await result(self._client.close())

        loop = asyncio.get_running_loop if self._is_async else lambda: None
        pool = Pool(self._profile, 60, self._open, loop, route_by_database=route_by_database)
        self._client = (annalsdb.AsyncClient if self._is_async else annalsdb.Client)(pool)
        asyncio.run(main())

    async def read(self, database: str = "db") -> str:
        """Returns the server that has responded."""
        await asyncio.sleep(0.005)
        return await result(self._client.database(database).pull("p", 1))

    async def until_reads_reach(self, servers: str) -> None:
        """Reads until just these servers respond."""
        while Counter([await self.read() for _ in range(20)]).keys() != set(servers):
            pass

    def _open(self, _: str, __: object, options: Any) -> Any:
        return (grpc.aio if self._is_async else grpc).insecure_channel(next(self._turns).address, options)


@pytest.fixture(params=["blocking", "asyncio"])
def cluster(request: pytest.FixtureRequest, annals_server: DevServer) -> Iterator[Cluster]:
    profile = _profile.find(annals_server.profile, None, endpoints=None, ca=None, cert=None, key=None)
    cluster = Cluster(profile, request.param == "asyncio")
    yield cluster
    for server in cluster.servers.values():
        server.running.stop(0).wait()


def test_a_busy_client_reads_from_all_ready_servers(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    async def check() -> None:
        await cluster.until_reads_reach("abc")
        assert all(server.is_balanced for server in cluster.servers.values())
        cluster.servers["a"].is_ready = False
        await cluster.until_reads_reach("bc")
        cluster.servers["a"].is_ready, cluster.servers["b"].is_ready = True, False
        await cluster.until_reads_reach("ac")

    monkeypatch.setattr("annalsdb._discovery._BUSY_PERIOD_S", 120)
    monkeypatch.setattr("annalsdb._connections._ROUTE_PROBE_INTERVAL_S", 0)
    cluster.run(check)


def test_a_read_that_is_sent_away_continues_on_a_new_connection(cluster: Cluster) -> None:
    async def check() -> None:
        assert await cluster.read() == "c"

    cluster.servers["a"].sends_away = cluster.servers["b"].sends_away = True
    cluster.run(check)


def test_reads_are_routed_by_database(cluster: Cluster) -> None:
    async def check() -> None:
        while {database: await cluster.read(database) for database in homes} != homes:
            pass

    homes = {f"db{n}": max("abc", key=lambda server: score(server, f"db{n}")) for n in range(20)}
    cluster.run(check, route_by_database=True)


def test_an_endpoint_can_have_the_scheme_of_grpc(annals_server: DevServer) -> None:
    (endpoint,) = _profile.read(annals_server.profile)["endpoints"]
    with annals_server.connect(endpoints=f"dns:///{endpoint}") as client:
        assert client.whoami().principal
    for wrong in ("dns:///host", "dns://resolver/host:1"):
        with pytest.raises(annalsdb.Incorrect, match="HOST:PORT"):
            annals_server.connect(endpoints=wrong)


def test_probes_end_before_a_fork(annals_server: DevServer, annals_db: annalsdb.Database) -> None:
    subprocess.run([sys.executable, "-c", FORK, annals_server.profile, annals_db.name], check=True, timeout=120)
