"""Three transactors and two peer servers on loopback, with the volumes, probes and logs that an operator sees."""

import http.client
import json
import os
import re
import shutil
import signal
import ssl
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from launcher import ANNALS, Servers, reserve_address, tls

MEMBERS = ["node-1", "node-2", "node-3"]
PEERS = ["peer-1", "peer-2"]
SERVERS = MEMBERS + PEERS
DATABASE = "shop"
REQUEST_TIMEOUT_SECONDS = 10
# An index job starts about every 30 writes, and its predecessor soon becomes garbage. Heartbeats suit a busy host.
MEMBER_SETTINGS = ["index.threshold_bytes = 3000", "index.retain_seconds = 4", "raft.heartbeat_ms = 200"]
# What a server logs for each condition that calls for a runbook. Unlike a probe, the log also shows a short one.
ALARMS = {
    "diverged": "has diverged|has applied other",
    "store_conflict": "another copy of this cluster",
    "data_loss": "data loss",
}


class RequestError(Exception):
    """A request without a successful response. A write may have been committed."""


class Deployment(Servers):
    """Configured servers at new addresses, which are not started. `pki` is created if it does not exist."""

    def __init__(self, directory: Path, pki: Path, store: Path | None) -> None:
        super().__init__(directory)
        self.store = store
        self.addresses = {name: reserve_address() for name in SERVERS}
        self._health = {name: reserve_address() for name in SERVERS}
        self._log_offsets = dict.fromkeys(SERVERS, 0)
        if not pki.exists():
            self.annals("cert", "ca", "--cluster", "test", "--dir", pki)
            self.annals("cert", "client", "admin", "--role", "admin", "--dir", pki)
            for name in SERVERS:
                self.annals("cert", "node", name, "--dir", pki)
        (directory / "pki").symlink_to(pki)
        for name in SERVERS:
            (directory / f"{name}.toml").write_text(self._config(name))
        self.profile.write_text(
            f"endpoints = {self._list(PEERS)}\ntransactors = {self._list(MEMBERS)}\n{tls('client-admin')}"
        )
        self._tls = ssl.create_default_context(cafile=self.ca)
        self._tls.load_cert_chain(pki / "client-admin.pem", pki / "client-admin.key")

    def _config(self, name: str) -> str:
        lines = ['cluster_id = "test"', f'listen = "{self.addresses[name]}"', f'health_listen = "{self._health[name]}"']
        if self.store:
            lines.append(f'store = "{self.store.as_uri()}"')
        if name in MEMBERS:
            members = ", ".join(f'{{ id = {each[-1]}, addr = "{self.addresses[each]}" }}' for each in MEMBERS)
            lines += [f"node_id = {name[-1]}", f'data_dir = "{name}"', "bootstrap = true", f"members = [{members}]"]
            lines += MEMBER_SETTINGS
        else:
            lines += [f'id = "{name}"', f"transactors = {self._list(MEMBERS)}"]
        return "\n".join([*lines, "[tls]", tls(f"node-{name}")])

    def _list(self, names: list[str]) -> str:
        return json.dumps([self.addresses[name] for name in names])

    def start(self, names: Iterable[str]) -> None:
        """Like a service manager, it does not wait until they are ready."""
        for name in names:
            assert name not in self.processes, f"{name} is running"
            role = "transactor" if name in MEMBERS else "peer-server"
            self.spawn(name, ANNALS, role, "--config", f"{name}.toml", "--stop-with-input")

    def crash(self, names: Iterable[str]) -> None:
        """Kills these servers at the same moment."""
        running = [name for name in names if name in self.processes]
        for name in running:
            with suppress(ProcessLookupError):
                os.kill(self.processes[name].pid, signal.SIGKILL)
        for name in running:
            self.kill(name)

    @contextmanager
    def paused(self, name: str) -> Iterator[None]:
        pid = self.processes[name].pid
        os.kill(pid, signal.SIGSTOP)
        try:
            assert os.WIFSTOPPED(os.waitpid(pid, os.WUNTRACED)[1]), f"{name} has exited"
            yield
        finally:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)

    def volume(self, name: str) -> Path:
        return self.directory / name

    def replace_volume(self, name: str, source: Path | None) -> None:
        """Gives a stopped member a copy of `source`, or an empty volume."""
        assert name not in self.processes, f"{name} is running"
        shutil.rmtree(self.volume(name), ignore_errors=True)
        self.volume(name).mkdir()
        if source:
            copy_files(source, self.volume(name))

    def await_ready(self, names: Iterable[str]) -> None:
        for name in names:
            self._await_ready(name)

    def _await_ready(self, name: str) -> None:
        self.processes[name].wait_for(f"{name} is ready", lambda: self.is_ready(name))

    def is_ready(self, name: str) -> bool:
        return self._probe(name, "/readyz")[0] == 200

    def conditions(self, names: Iterable[str] = MEMBERS) -> set[str]:
        """The conditions that the alerts would see on any of these servers."""
        metrics = "".join(self._probe(name, "/metrics")[1] for name in names)
        return set(re.findall(r'^annals_condition\{condition="(\w+)"\} 1', metrics, re.MULTILINE))

    def _probe(self, name: str, path: str) -> tuple[int, str]:
        try:
            with closing(http.client.HTTPConnection(self._health[name], timeout=REQUEST_TIMEOUT_SECONDS)) as connection:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read().decode()
        except OSError, http.client.HTTPException:
            return 0, ""

    def recent_log(self, name: str) -> str:
        """What a server has logged since the last call of `take_alarms`."""
        log = self.directory / f"{name}.log"
        return log.read_bytes()[self._log_offsets[name] :].decode(errors="replace") if log.exists() else ""

    def take_alarms(self) -> set[str]:
        """The keys of `ALARMS` that any server has logged since the last call."""
        logs = {name: self.recent_log(name) for name in SERVERS}
        for name, log in logs.items():
            self._log_offsets[name] += len(log.encode())
        return {alarm for alarm, pattern in ALARMS.items() if any(re.search(pattern, log) for log in logs.values())}

    def request(self, peer: str, operation: str, **parameters: object) -> Any:
        """Sends an operation of the HTTP API to one peer server, without retries. Reads are linearizable."""
        connection = http.client.HTTPSConnection(
            self.addresses[peer], timeout=REQUEST_TIMEOUT_SECONDS, context=self._tls
        )
        try:
            with closing(connection):
                headers = {"content-type": "application/json"}
                connection.request("POST", f"/v1/databases/{DATABASE}/{operation}", json.dumps(parameters), headers)
                response = connection.getresponse()
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise RequestError(f"{peer}: {error!r}") from error
        if response.status != 200:
            raise RequestError(f"{peer}: {body.decode()}")
        return json.loads(body)


def files(directory: Path) -> list[Path]:
    """The files under a directory that a server may be changing."""
    return [Path(parent, name) for parent, _, names in os.walk(directory) for name in names]


def copy_files(source: Path, target: Path) -> None:
    """Copies a directory, without the large file `reserve` and those that are deleted meanwhile."""
    for file in files(source):
        copy = target / file.relative_to(source)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.name != "reserve":
            with suppress(FileNotFoundError):
                shutil.copy2(file, copy)
