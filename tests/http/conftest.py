"""The fixtures that all tests share, and the summary line that `tests/run` counts."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from cluster import Server


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """One process with default settings and the database `sample`, which tests must not change."""
    with Server(tmp_path_factory.mktemp("server"), "--memory", "--sample") as running:
        yield running


@pytest.fixture(scope="session")
def shared_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    with Server(tmp_path_factory.mktemp("cluster"), "--peers", "2") as running:
        yield running


@pytest.fixture
def cluster(shared_cluster: Server) -> Server:
    """One transactor and two peer servers, shared by the session. Peer servers that were killed are restarted."""
    for peer in shared_cluster.peers:
        if not peer.is_running:
            peer.restart()
    return shared_cluster


@pytest.fixture
def start(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[..., Server]]:
    """`start(*flags)` runs `annals dev` with these flags until the test ends."""
    with ExitStack() as stack:
        yield lambda *flags: stack.enter_context(Server(tmp_path_factory.mktemp("dev"), *flags))


@pytest.fixture
def database(server: Server) -> str:
    """The name of a new, empty database in `server`."""
    return server.create_database()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    count = {kind: len(terminalreporter.stats.get(kind, [])) for kind in ("passed", "failed", "error")}
    for report in terminalreporter.stats.get("skipped", []):
        print(f"SKIPPED {report.nodeid}: {report.longrepr[2] if isinstance(report.longrepr, tuple) else ''}")
    print(f"\ntest result: {count['passed']} passed; {count['failed'] + count['error']} failed")
