"""Runs `annals` and other servers on loopback. It needs only the standard library."""

import json
import os
import re
import signal
import socket
import ssl
import subprocess
import sys
import threading
import time
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

ROOT = Path(__file__).resolve().parents[2]
ANNALS = os.environ.get("ANNALS") or str(ROOT / "target/debug/annals")
# Variables such as ANNALS_ENDPOINTS must not redirect a test to another cluster.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")}
# The limit of every wait. It only keeps a broken test from hanging.
TIMEOUT_SECONDS = 180.0
IS_LINUX = sys.platform == "linux"

Variables = Mapping[str, str]
_reserved: list[socket.socket] = []


class Process:
    """A server, and a context manager that kills it. Its standard error is appended to `log`."""

    def __init__(
        self, command: Sequence[str | Path], log: Path, env: Variables = ENVIRONMENT, cwd: Path | None = None
    ) -> None:
        self.log, self._output = log, log.with_suffix(".out")
        with log.open("ab") as errors, self._output.open("wb") as output:
            self._child = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=output, stderr=errors, env=env, cwd=cwd
            )
        self.pid = self._child.pid

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.end()

    def wait_for(self, what: str, condition: Callable[[], object]) -> None:
        """Like the function `wait_for`, but fails at once if the process exits."""

        def is_met() -> object:
            has_exited = self._child.poll() is not None
            is_true = condition()
            assert is_true or not has_exited, f"exited before {what}:\n{self.log.read_text()}"
            return is_true

        wait_for(f"{what} (see {self.log})", is_met)

    def await_line(self, marker: str) -> str:
        """Returns the standard output, once it has a complete line that contains `marker`."""
        self.wait_for(f"it prints '{marker}'", lambda: b"\n" in self._output.read_bytes().partition(marker.encode())[2])
        return self._output.read_text()

    def await_port(self, address: str) -> None:
        host, _, port = address.rpartition(":")

        def listens() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((host, int(port))) == 0

        self.wait_for(f"it listens on {address}", listens)

    def end(self, number: int = signal.SIGKILL) -> int:
        """Sends a signal, and returns the exit code."""
        with self._child:
            try:
                self._child.send_signal(number)
                return self._child.wait(TIMEOUT_SECONDS)
            finally:
                self._child.kill()

    def stop(self) -> None:
        """Expects a clean exit after SIGTERM."""
        assert self.end(signal.SIGTERM) == 0, self.log.read_text()


class Servers:
    """`annals dev` or a cluster, with all files in `directory`, and a context manager that kills them.

    `env` is the environment of the servers and of the commands.
    """

    def __init__(self, directory: Path, env: Variables = ENVIRONMENT, binary: str = ANNALS) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self.directory, self.env, self.binary = directory, dict(env), binary
        self.profile, self.ca = directory / "profile.toml", directory / "pki/ca.pem"
        self.processes: dict[str, Process] = {}
        self.addresses: dict[str, str] = {}  # Of the members of a cluster: node-1, peer-1 and so on.

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        while self.processes:
            self.processes.popitem()[1].end()

    def start_dev(self, *flags: str, name: str = "dev") -> str:
        """Starts `annals dev`, and returns its banner."""
        defaults = {"--data": str(self.directory), "--listen": "127.0.0.1:0"}
        added = [f"{flag}={value}" for flag, value in defaults.items() if flag not in flags]
        return self.spawn(name, self.binary, "dev", *added, *flags).await_line("Press Ctrl-C")

    def start_cluster(self, nodes: int, peers: int, settings: Callable[[str], str] = lambda _: "") -> None:
        """Starts transactors and peer servers. `settings` returns further TOML lines for the member of that name."""
        node_addresses = {f"node-{number}": reserve_address() for number in range(1, nodes + 1)}
        peer_addresses = {f"peer-{number}": reserve_address() for number in range(1, peers + 1)}
        self.addresses = node_addresses | peer_addresses
        transactors = f"transactors = {json.dumps([*node_addresses.values()])}"
        members = ", ".join(f'{{ id = {name[-1]}, addr = "{address}" }}' for name, address in node_addresses.items())
        self.annals("cert", "ca", "--cluster", "test")
        self.annals("cert", "client", "admin", "--role", "admin")
        for name, address in self.addresses.items():
            self.annals("cert", "node", name)
            own = f'id = "{name}"\n{transactors}'
            if name in node_addresses:
                own = f'node_id = {name[-1]}\ndata_dir = "{name}"\nbootstrap = true\nmembers = [{members}]'
            config = f'cluster_id = "test"\nlisten = "{address}"\n{own}\n{settings(name)}\n[tls]\n{tls(f"node-{name}")}'
            (self.directory / f"{name}.toml").write_text(config)
        endpoints = json.dumps([*peer_addresses.values()])
        self.profile.write_text(f"endpoints = {endpoints}\n{transactors}\n{tls('client-admin')}")
        self.restart()

    def restart(self) -> None:
        """Starts the members of the cluster that are not running, and waits until they are ready."""
        stopped = [name for name in self.addresses if name not in self.processes]
        for name in stopped:
            role = "transactor" if name.startswith("node") else "peer-server"
            self.spawn(name, self.binary, role, "--config", f"{name}.toml", "--stop-with-input")
        for name in stopped:
            self.processes[name].await_line("ready at ")

    def spawn(self, name: str, *command: str | Path) -> Process:
        """Starts a process that ends with the others."""
        self.processes[name] = Process(command, self.directory / f"{name}.log", self.env, self.directory)
        return self.processes[name]

    def kill(self, name: str, number: int = signal.SIGKILL) -> None:
        """Ends the process of that name, or the `leader`."""
        if name == "leader":
            name = f"node-{json.loads(self.annals('status', '--format', 'json'))['leader_id']}"
        self.processes.pop(name).end(number)

    def stop(self) -> None:
        """Expects a clean exit of every process, the newest first."""
        while self.processes:
            self.processes.popitem()[1].stop()

    def run(self, *arguments: str | Path, input: str = "", **variables: str) -> subprocess.CompletedProcess[bytes]:
        """Runs a command with the profile of these servers."""
        env = self.env | {"ANNALS_PROFILE": str(self.profile)} | variables
        return run(self.binary, *arguments, input=input, env=env, cwd=self.directory)

    def annals(self, *arguments: str | Path, input: str = "", **variables: str) -> str:
        """The standard output of a command that must succeed."""
        return output_of(self.run(*arguments, input=input, **variables))

    def saved_profile(self) -> dict[str, Any]:
        return tomllib.loads(self.profile.read_text())

    def endpoints(self) -> list[str]:
        """The addresses of the peer servers."""
        return list(self.saved_profile()["endpoints"])

    def tls_for_mock(self) -> ssl.SSLContext:
        """A server context whose certificate the clients of these servers trust."""
        certificate = self.directory / "pki/node-mock.pem"
        if not certificate.exists():
            self.annals("cert", "node", "mock")
        return server_tls(certificate, certificate.with_suffix(".key"))


class Handler(BaseHTTPRequestHandler):
    """A handler of HTTP/1.1 that does not log."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self, status: int, body: bytes = b"", headers: Variables | None = None) -> None:
        self.send_response(status)
        for name, value in {**(headers or {}), "content-length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(b"" if self.command == "HEAD" else body)

    def log_message(self, format: str, *args: object) -> None:
        pass


class _HttpServer(ThreadingHTTPServer):
    request_queue_size = 4096  # Fifty clients of a bucket each request up to 64 log entries at once.

    def handle_error(self, request: Any, client_address: Any) -> None:
        # Clients are killed on purpose.
        if not isinstance(sys.exception(), ConnectionError):
            super().handle_error(request, client_address)


@contextmanager
def serve(handler: type[Handler], context: ssl.SSLContext | None = None, host: str = "127.0.0.1") -> Iterator[str]:
    """Runs an HTTP server on a free port, and yields its URL."""
    with _HttpServer((host, 0), handler) as server:
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield f"{'https' if context else 'http'}://{host}:{server.server_port}"
        finally:
            server.shutdown()


def server_tls(certificate: Path, key: Path | None = None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context


def run(
    *command: str | Path,
    input: str = "",
    env: Variables = ENVIRONMENT,
    cwd: Path | None = None,
    seconds: float | None = TIMEOUT_SECONDS,
) -> subprocess.CompletedProcess[bytes]:
    return subprocess.run(command, input=input.encode(), env=env, cwd=cwd, capture_output=True, timeout=seconds)


def output_of(done: subprocess.CompletedProcess[bytes]) -> str:
    """The standard output of a command that must have succeeded."""
    assert done.returncode == 0, f"{done.args}: exit code {done.returncode}: {(done.stdout + done.stderr).decode()}"
    return done.stdout.decode()


def command(*words: str | Path, **options: Any) -> str:
    return output_of(run(*words, **options))


def wait_for[T](what: str, condition: Callable[[], T | None], seconds: float = TIMEOUT_SECONDS) -> T:
    """Polls for a change that no event announces, and returns the first true value of `condition`."""
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out after {seconds:.0f} s waiting until {what}"
        time.sleep(0.05)
    return value


def reserve_address() -> str:
    """Returns a loopback address that refuses connections until a server listens on it.

    On Linux, the port stays bound, so the kernel does not assign it to another process while the server is down. On
    other systems, that would also lock out the server.
    """
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    if IS_LINUX:
        _reserved.append(holder.dup())
    with holder:
        return f"127.0.0.1:{holder.getsockname()[1]}"


def peak_memory_bytes(pid: int) -> int:
    """The largest resident size that a process has had. Only Linux reports it."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) * 1024


def tls(name: str) -> str:
    """Returns the TOML lines that select the certificate `name`."""
    return f'ca = "pki/ca.pem"\ncert = "pki/{name}.pem"\nkey = "pki/{name}.key"\n'
