"""A runner that puts load on a fleet."""

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from .fleet import DATABASE, READ, WRITES, Fleet
from .hosts import Hosts
from .runner import Runner


class Application:
    """A runner with a hosts file of its own, and a context manager that kills it."""

    def __init__(self, command: list[str]) -> None:
        self._directory = tempfile.TemporaryDirectory(prefix="annals-hosts-")
        self.hosts = Hosts(Path(self._directory.name))
        self.runner = Runner(self.hosts.wrap(command))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.runner.stop()
        self._directory.cleanup()

    def call(self, op: str, **fields: object) -> Any:
        """Returns the result of a request, which must succeed."""
        self.runner.send({"op": op, "db": DATABASE, "args": [], **fields})
        response = self.runner.receive()
        assert "ok" in response, f"{op} failed: {response}"
        return response["ok"]

    def connect(
        self, fleet: Fleet, endpoints: list[str], routed: bool = False, timeout_ms: int = 60_000, level: str = ""
    ) -> None:
        """Stops all earlier clients, and sets the arguments of new ones."""
        profile = str(fleet.profile_for(endpoints))
        options = {"read_level": level} if level else {}
        self.call("connect", profile=profile, timeout_ms=timeout_ms, route_by_database=routed, **options)

    def load(self, tasks: int, clients: int = 1, databases: Sequence[str] = (DATABASE,), query: str = READ) -> None:
        """Starts clients that each run `tasks` queries at a time."""
        self.call("load", dbs=list(databases), query=query, clients=clients, tasks=tasks)

    def finished(self) -> int:
        """Returns the number of reads of the load that have succeeded."""
        return int(self.call("load_counts", stop=False).get("ok", 0))

    def stop_load(self) -> dict[str, int]:
        """Returns the number of failed reads by their code."""
        return {code: count for code, count in self.call("load_counts", stop=True).items() if code != "ok" and count}

    def watch(self, clients: int) -> None:
        """Starts clients that each subscribe to `WRITES`."""
        self.call("watch", query=WRITES, clients=clients)

    def wrong_watchers(self, writes: int) -> list[dict[str, Any]]:
        """Returns the counts of the subscribers that have not received exactly this many rows, once each."""
        expected = {"rows": writes, "added": writes, "removed": 0, "error": None}
        return [counts for counts in self.call("watch_counts") if counts != expected]
