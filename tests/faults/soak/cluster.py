"""The servers and the continuous backup, and their settings."""

import json
import signal
import urllib.request
from pathlib import Path

from launcher import ANNALS, Process, Servers, tls, wait_for
from soak.disks import Disks
from soak.network import Network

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
PORT, HEALTH_PORT = 7070, 7080
_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Cluster(Servers):
    memory_limit, cache_bytes = MEMORY_LIMIT, CACHE_BYTES

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.backup = directory / BACKUP
        self.network, self.disks = Network(NODES + PEERS, directory), Disks(NODES, directory)
        self.addresses = {name: f"{self.network.address(name)}:{PORT}" for name in NODES + PEERS}
        self.paused: set[str] = set()
        self._health = {name: f"{self.network.address(name)}:{HEALTH_PORT}" for name in NODES + PEERS}

    def start(self) -> None:
        """Like `start_cluster`, but with each server on its own host."""
        self.annals("cert", "ca", "--cluster", "test")
        self.annals("cert", "client", "admin", "--role", "admin")
        for name in NODES + PEERS:
            self.annals("cert", "node", name, "--host", self.network.address(name))
            (self.directory / f"{name}.toml").write_text(self._config(name))
        servers = f"endpoints = {self._address_list(PEERS)}\ntransactors = {self._address_list(NODES)}"
        self.profile.write_text(f"{servers}\n{tls('client-admin')}")
        self.recover()

    def _config(self, name: str) -> str:
        lines = [
            'cluster_id = "test"',
            f'listen = "{self.addresses[name]}"',
            f'health_listen = "{self._health[name]}"',
            f"memory.limit = {self.memory_limit}",
            f"cache.memory = {self.cache_bytes}",
        ]
        if name in NODES:
            members = ", ".join(f'{{ id = {each[-1]}, addr = "{self.addresses[each]}" }}' for each in NODES)
            lines += [f"node_id = {name[-1]}", f'data_dir = "{name}"', "bootstrap = true", f"members = [{members}]"]
            lines += [f"index.threshold_bytes = {INDEX_THRESHOLD_BYTES}", f"index.retain_seconds = {RETAIN_SECONDS}"]
        else:
            lines += [f'id = "{name}"', f"transactors = {self._address_list(NODES)}"]
        return "\n".join([*lines, "[tls]", tls(f"node-{name}")])

    def _address_list(self, names: list[str]) -> str:
        return json.dumps([self.addresses[name] for name in names])

    def spawn(self, name: str, *command: str | Path) -> Process:
        host = self.network.enter(name) if name in self.addresses else []
        disk = self.disks.preload(name) if name in NODES else []
        return super().spawn(name, *host, *disk, *command)

    def start_backup(self) -> None:
        self.spawn(BACKUP, ANNALS, "follow", "cluster", self.backup, "--every", "2s", "--profile", self.profile)

    def recover(self) -> None:
        """Starts the servers that are down, and waits until all are ready."""
        self.restart()
        wait_for("all servers are ready", lambda: all(map(self.is_ready, self._health)))

    def is_ready(self, name: str) -> bool:
        return bool(self._get(name, "readyz"))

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
        can_respond = name in self._health and name not in self.paused
        lines = self._get(name, "metrics").splitlines() if can_respond else []
        pairs = (line.rpartition(" ") for line in lines if line.startswith("annals_"))
        return {series.removeprefix("annals_"): float(value) for series, _, value in pairs}

    def _get(self, name: str, path: str) -> str:
        try:
            with _HTTP.open(f"http://{self._health[name]}/{path}", timeout=5) as response:
                return str(response.read().decode()) or "ok"
        except OSError:
            return ""
