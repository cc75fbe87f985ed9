"""The servers that cases run against: one development process, or a cluster whose processes can be killed."""

import json
import os
import socket
import subprocess
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
ANNALS = os.environ.get("ANNALS") or str(ROOT / "target/debug/annals")
NODES = ("node-1", "node-2", "node-3")
PEERS = ("peer-1", "peer-2")


class Servers:
    """Processes that keep their files in `directory`, with the CA in `pki`."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.profile = directory / "profile.toml"
        self.target: str | None = None
        """What the runner connects to instead of `profile`, if it runs the engine itself."""
        self.addresses: dict[str, str] = {}
        self._processes: dict[str, subprocess.Popen[str]] = {}
        self._reserved: list[socket.socket] = []
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")}

    def reserve_address(self) -> str:
        """Returns a loopback address that refuses connections until one of these servers listens on it.

        The port stays bound, so the kernel does not assign it to another process while a server is down.
        """
        holder = socket.socket()
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        self._reserved.append(holder)
        return f"127.0.0.1:{holder.getsockname()[1]}"

    def start_dev(self) -> None:
        """Starts `annals dev --memory`."""
        self.spawn("dev", [ANNALS, "dev", "--memory", "--listen", "127.0.0.1:0", "--data", "."])
        self._await_ready("dev")

    def start_open(self) -> Path:
        """Starts another development server, without authentication. Returns a profile that has no credential."""
        self.spawn("open", [ANNALS, "dev", "--memory", "--no-auth", "--listen", "127.0.0.1:0", "--data", "open"])
        self._await_ready("open")
        saved = tomllib.loads((self.directory / "open/profile.toml").read_text())
        profile = self.directory / "open/anonymous.toml"
        profile.write_text("".join(f"{name} = {json.dumps(saved[name])}\n" for name in ("endpoints", "ca")))
        return profile

    def endpoints(self) -> list[str]:
        """Returns the addresses of the peer servers."""
        return list(tomllib.loads(self.profile.read_text())["endpoints"])

    def certificate_for_mock(self) -> Path:
        """Returns a server certificate that clients trust. Its key is next to it."""
        certificate = self.directory / "pki/node-faulty.pem"
        if not certificate.exists():
            self.cli("cert", "node", "faulty")
        return certificate

    def profile_for_peer(self) -> Path:
        """Returns a profile with a node certificate."""
        self.cli("cert", "node", "embedded")
        transactors = json.dumps(tomllib.loads(self.profile.read_text())["transactors"])
        profile = self.directory / "embedded.toml"
        profile.write_text(f"endpoints = []\ntransactors = {transactors}\n{tls('node-embedded')}")
        return profile

    def start_cluster(self) -> None:
        """Starts three transactors and two peer servers."""
        self.addresses = addresses = {name: self.reserve_address() for name in NODES + PEERS}
        transactors = json.dumps([addresses[name] for name in NODES])
        members = ", ".join(f'{{ id = {name[-1]}, addr = "{addresses[name]}" }}' for name in NODES)
        self.cli("cert", "ca", "--cluster", "clients")
        self.cli("cert", "client", "admin")
        for name, address in addresses.items():
            self.cli("cert", "node", name)
            own = f'id = "{name}"\ntransactors = {transactors}'
            if name in NODES:
                own = f'node_id = {name[-1]}\ndata_dir = "{name}"\nbootstrap = true\nmembers = [{members}]'
            config = f'cluster_id = "clients"\nlisten = "{address}"\n{own}\n[tls]\n{tls(f"node-{name}")}'
            (self.directory / f"{name}.toml").write_text(config)
        endpoints = json.dumps([addresses[name] for name in PEERS])
        self.profile.write_text(f"endpoints = {endpoints}\ntransactors = {transactors}\n{tls('client-admin')}")
        self.restart()

    def restart(self) -> None:
        """Starts the members of the cluster that are not running, and waits until they are ready."""
        stopped = [name for name in self.addresses if name not in self._processes]
        for name in stopped:
            command = "transactor" if name in NODES else "peer-server"
            self.spawn(name, [ANNALS, command, "--config", f"{name}.toml", "--stop-with-input"])
        for name in stopped:
            self._await_ready(name)

    def kill(self, name: str) -> None:
        """Kills the process of that name, or the `leader`, with SIGKILL."""
        if name == "leader":
            name = f"node-{json.loads(self.cli('status', '--format', 'json'))['leader_id']}"
        with self._processes.pop(name) as process:
            process.kill()

    def stop(self) -> None:
        """Kills every process."""
        for name in list(self._processes):
            self.kill(name)

    def cli(self, *arguments: str, **variables: str) -> str:
        """Runs an `annals` command against these servers and returns its output."""
        environment = {**self._environment, "ANNALS_PROFILE": str(self.profile), **variables}
        done = subprocess.run([ANNALS, *arguments], cwd=self.directory, env=environment, capture_output=True, text=True)
        if done.returncode:
            raise RuntimeError(f"annals {' '.join(arguments)} failed: {done.stderr}")
        return done.stdout

    def spawn(self, name: str, command: list[str]) -> None:
        """Starts a process, which runs until `kill` or `stop`."""
        with (self.directory / f"{name}.log").open("a") as log:
            self._processes[name] = subprocess.Popen(
                command,
                cwd=self.directory,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )

    def _await_ready(self, name: str) -> None:
        if not any("ready" in line for line in self._processes[name].stdout or ()):
            raise RuntimeError(f"{name} did not start: {(self.directory / f'{name}.log').read_text()}")


def tls(name: str) -> str:
    """Returns the TOML lines that select the certificate `name`."""
    return f'ca = "pki/ca.pem"\ncert = "pki/{name}.pem"\nkey = "pki/{name}.key"\n'
