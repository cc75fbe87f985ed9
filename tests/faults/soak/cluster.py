"""The servers and the continuous backup, and their settings."""

import json
import signal
import urllib.request
from pathlib import Path

from launcher import ANNALS, Servers, reserve_address, wait_for

MIB = 2**20
# The chart gives each container 2Gi, and a server takes the limit of its cgroup as `memory.limit`.
MEMORY_LIMIT = 2048 * MIB
# The default, a quarter of the limit, would still be filling at the end, and would never evict a segment.
CACHE_BYTES = 32 * MIB
INDEX_THRESHOLD_BYTES = 128 * 1024
RETAIN_SECONDS = 20
NODES = ["node-1", "node-2", "node-3"]
PEERS = ["peer-1", "peer-2"]
BACKUP = "backup"
_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Cluster(Servers):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.backup = directory / BACKUP
        self._health = {name: reserve_address() for name in NODES + PEERS}

    def start(self) -> None:
        self.start_cluster(len(NODES), len(PEERS), self._settings)
        self.recover()

    def _settings(self, name: str) -> str:
        lines = [
            f'health_listen = "{self._health[name]}"',
            f"memory.limit = {MEMORY_LIMIT}",
            f"cache.memory = {CACHE_BYTES}",
        ]
        if name in NODES:
            lines += [f"index.threshold_bytes = {INDEX_THRESHOLD_BYTES}", f"index.retain_seconds = {RETAIN_SECONDS}"]
        return "\n".join(lines)

    def start_backup(self) -> None:
        self.spawn(BACKUP, ANNALS, "follow", "cluster", self.backup, "--every", "2s", "--profile", self.profile)

    def recover(self) -> None:
        """Starts the servers that are down, and waits until all are ready."""
        self.restart()
        wait_for("all servers are ready", lambda: all(self._get(name, "readyz") for name in self._health))

    def restart_gracefully(self, name: str) -> int:
        """Returns the exit code."""
        code = self.processes.pop(name).end(signal.SIGTERM)
        self.recover()
        return code

    def make_leader(self, name: str) -> None:
        if self.leader() != name:
            self.annals("cluster", "transfer", name[-1])

    def leader(self) -> str:
        number = wait_for("there is a leader", lambda: json.loads(self.annals("status", "--format=json"))["leader_id"])
        return f"node-{number}"

    def metrics(self, name: str) -> dict[str, float]:
        """The values by name and labels, or nothing if the server does not respond."""
        lines = self._get(name, "metrics").splitlines() if name in self._health else []
        pairs = (line.rpartition(" ") for line in lines if line.startswith("annals_"))
        return {series.removeprefix("annals_"): float(value) for series, _, value in pairs}

    def _get(self, name: str, path: str) -> str:
        try:
            with _HTTP.open(f"http://{self._health[name]}/{path}", timeout=5) as response:
                return str(response.read().decode()) or "ok"
        except OSError:
            return ""
