"""The fixtures that all tests share."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from cluster import Server


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """One process with default settings and the database `sample`, which tests must not change."""
    with Server.dev(tmp_path_factory.mktemp("server"), "--memory", "--sample") as running:
        yield running


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with Server.cluster(tmp_path_factory.mktemp("cluster")) as running:
        yield running


@pytest.fixture
def cluster(shared_cluster: Server) -> Server:
    """One transactor and two peer servers, shared by the session. Peer servers that were killed are restarted."""
    shared_cluster.restart()
    return shared_cluster


@pytest.fixture
def start(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Server]]:
    """`start(*flags)` runs `annals dev` with these flags until the test ends."""
    with ExitStack() as stack:
        yield lambda *flags: stack.enter_context(Server.dev(tmp_path_factory.mktemp("dev"), *flags))


@pytest.fixture
def database(server: Server) -> str:
    """The name of a new, empty database in `server`."""
    return server.create_database()
