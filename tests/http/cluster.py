"""Runs `annals dev` on loopback, and sends HTTP requests to it without a client library in between."""

import http.client
import itertools
import json as jsonlib
import os
import select
import shutil
import signal
import socket
import ssl
import subprocess
import time
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self, TypeVar
from urllib.parse import urlencode, urlsplit

import pytest

ROOT = Path(__file__).resolve().parents[2]
ANNALS = os.environ.get("ANNALS", str(ROOT / "target/debug/annals"))
# The key pair that every server accepts as a writer.
PAIR_KEY, PAIR_SECRET = "key", "secret"
# The limit of every wait. It only keeps a broken test from hanging.
TIMEOUT_SECONDS = 120.0
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")}

T = TypeVar("T")
_numbers = itertools.count(1)


@dataclass(frozen=True)
class Response:
    status: int
    headers: http.client.HTTPMessage  # Names are case-insensitive, and a missing header is None.
    body: bytes

    @property
    def text(self) -> str:
        return self.body.decode()

    @property
    def json(self) -> Any:
        return jsonlib.loads(self.body)

    def __repr__(self) -> str:
        return f"Response({self.status}, {self.headers.items()}, {self.body[:2000]!r})"


@dataclass(frozen=True)
class Endpoint:
    """A listener, and the credential that requests to it present."""

    host: str
    port: int
    ca: Path | None = None  # None for plain HTTP.
    key: str | None = None  # Sent as a bearer token, unless the request has its own `authorization`.
    certificate: tuple[Path, Path] | None = None  # A client certificate and its private key.

    @classmethod
    def of(cls, url: str, ca: Path | None = None) -> Self:
        parts = urlsplit(url)
        assert parts.hostname and parts.port, url
        return cls(parts.hostname, parts.port, ca if parts.scheme == "https" else None)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.port}"

    @property
    def url(self) -> str:
        return f"{'https' if self.ca else 'http'}://{self.address}"

    def with_key(self, key: str | None) -> Self:
        return replace(self, key=key)

    def with_certificate(self, certificate: tuple[Path, Path]) -> Self:
        return replace(self, key=None, certificate=certificate)

    def connect(self) -> http.client.HTTPConnection:
        """A new HTTP/1.1 connection, without ALPN. Its `sock` takes raw bytes. The caller closes it."""
        if self.ca is None:
            connection = http.client.HTTPConnection(self.host, self.port, timeout=TIMEOUT_SECONDS)
        else:
            context = ssl.create_default_context(cafile=self.ca)
            if self.certificate:
                context.load_cert_chain(*self.certificate)
            connection = http.client.HTTPSConnection(self.host, self.port, timeout=TIMEOUT_SECONDS, context=context)
        connection.connect()
        return connection

    @contextmanager
    def stream(
        self,
        method: str,
        path: str,
        body: str | bytes | Iterable[bytes] | None = None,
        *,
        json: Any = None,
        params: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Iterator[http.client.HTTPResponse]:
        """Sends a request on a new connection, and yields the response with its body unread.

        An iterable body is sent in chunks. `json` is a body with its content type. A parameter that is not a string
        is written as JSON.
        """
        sent = {"authorization": f"Bearer {self.key}"} if self.key else {}
        if json is not None:
            body, sent["content-type"] = jsonlib.dumps(json), "application/json"
        sent |= {name.lower(): value for name, value in (headers or {}).items()}
        if params:
            path += "?" + urlencode({k: v if isinstance(v, str) else jsonlib.dumps(v) for k, v in params.items()})
        with closing(self.connect()) as connection:
            connection.request(method, path, body.encode() if isinstance(body, str) else body, sent)
            with connection.getresponse() as response:
                yield response

    def request(
        self, method: str, path: str, body: str | bytes | Iterable[bytes] | None = None, **options: Any
    ) -> Response:
        """Like `stream`, but reads the whole body. An aborted transfer raises `http.client.IncompleteRead`."""
        with self.stream(method, path, body, **options) as response:
            return Response(response.status, response.headers, response.read())

    def get(self, path: str, **options: Any) -> Response:
        return self.request("GET", path, **options)

    def post(self, path: str, body: str | bytes | Iterable[bytes] | None = None, **options: Any) -> Response:
        return self.request("POST", path, body, **options)


class Peer:
    """A peer server. `kill`, `stop` and `restart` need one with its own process, as under `--peers 2`."""

    def __init__(self, main: Endpoint, web: Endpoint, pid: int, log: Path) -> None:
        self.main, self.web, self.pid = main, web, pid
        self.is_running = True
        self._log = log
        self._arguments = _words(pid, "cmdline")[1:]
        self._environment = dict(word.split("=", 1) for word in _words(pid, "environ"))
        self._process: subprocess.Popen[bytes] | None = None

    def kill(self, number: int = signal.SIGKILL) -> None:
        """Sends a signal, and waits for the process to exit."""
        assert self._arguments[0] == "peer-server", "this peer server does not have its own process"
        if not self.is_running:
            return
        descriptor = os.pidfd_open(self.pid)
        signal.pidfd_send_signal(descriptor, number)
        exited = select.select([descriptor], [], [], TIMEOUT_SECONDS)[0]
        os.close(descriptor)
        assert exited, "the peer server did not exit"
        self.is_running = False
        self.close()

    def stop(self) -> None:
        """Drains the server, and waits for it to exit."""
        self.kill(signal.SIGTERM)

    def restart(self) -> None:
        """Kills the server if it runs, starts it at the same addresses, and waits until it is ready."""
        self.kill()
        addresses = ["--set", f"listen={self.main.address}", "--set", f"web.listen={self.web.address}"]
        self._process = spawn([*self._arguments, *addresses], self._log, self._environment)
        self.pid, self.is_running = self._process.pid, True
        read_until(self._process, "ready at ", self._log)

    def close(self) -> None:
        """Ends the process that `restart` started."""
        if self._process:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def metric(self, name: str, **labels: str) -> float:
        """The sum of the series of a metric that have these labels."""
        lines = self.main.get("/metrics").text.splitlines()
        series = [line for line in lines if line.startswith((f"{name}{{", f"{name} "))]
        return sum(float(line.split()[-1]) for line in series if all(f'{k}="{v}"' in line for k, v in labels.items()))

    def peak_memory_bytes(self) -> int:
        """The largest resident size that the process has had."""
        return int(Path(f"/proc/{self.pid}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024


class Server:
    """A running `annals dev`, and a context manager that stops it.

    `web` (plain HTTP) and `main` (TLS) are the listeners of the first of its `peers`. They present `key`, an admin's.
    """

    def __init__(self, directory: Path, *flags: str) -> None:
        self.data = directory / "data"
        self.ca, self.profile = self.data / "pki/ca.pem", self.data / "profile.toml"
        self.admin_certificate = (self.data / "pki/client.pem", self.data / "pki/client.key")
        self.peers: list[Peer] = []
        self._log = directory / "dev.log"
        defaults = {"--listen": "127.0.0.1:0", "--web": "127.0.0.1:0", "--auth": f"{PAIR_KEY},{PAIR_SECRET}"}
        added = [word for flag, value in defaults.items() if flag not in flags for word in (flag, value)]
        self.process = spawn(["dev", "--data", str(self.data), *added, *flags], self._log)
        try:
            self.banner = read_until(self.process, "Press Ctrl-C", self._log)
            self._find_peers()
            self.key = self.create_key("--role", "admin")
        except BaseException:
            self.stop()
            raise
        for peer in self.peers:
            peer.main, peer.web = peer.main.with_key(self.key), peer.web.with_key(self.key)
        self.main, self.web = self.peers[0].main, self.peers[0].web

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        for peer in self.peers:
            peer.close()
        if self.process.returncode is None:
            self.process.terminate()
            try:
                self.process.communicate(timeout=TIMEOUT_SECONDS)
            finally:
                self.process.kill()

    def run(
        self, *arguments: str | Path, input: str | None = None, env: Mapping[str, str] | None = None
    ) -> subprocess.CompletedProcess[bytes]:
        """Runs the command line with the admin certificate, or with the ANNALS_ACCESS_KEY in `env`."""
        return subprocess.run(
            [ANNALS, "--profile", self.profile, *arguments],
            input=(input or "").encode(),
            env={**ENVIRONMENT, **(env or {})},
            capture_output=True,
            timeout=TIMEOUT_SECONDS,
        )

    def annals(self, *arguments: str | Path, input: str | None = None, env: Mapping[str, str] | None = None) -> str:
        """Like `run`, but the command must succeed. Returns its standard output."""
        done = self.run(*arguments, input=input, env=env)
        assert done.returncode == 0, f"annals {arguments}: {done.stderr.decode()}"
        return done.stdout.decode()

    def create_database(self, *transactions: str, name: str | None = None) -> str:
        """Creates a database, commits EDN transactions to it, and returns its name."""
        name = name or f"test-{next(_numbers)}"
        self.annals("db", "create", name)
        if transactions:
            self.transact(name, "\n".join(transactions))
        return name

    def transact(self, database: str, edn: str) -> None:
        """Commits one or more EDN transactions through gRPC."""
        self.annals("transact", database, input=edn)

    def create_key(self, *flags: str, name: str | None = None) -> str:
        """Creates an access key, and returns it once every peer server accepts it.

        The flags are those of `annals access key create`: --role, --database, --claim, --read-policy and so on.
        """
        key = self.annals("access", "key", "create", name or f"test-{next(_numbers)}", *flags).strip()
        for peer in self.peers:
            if peer.is_running:
                self._await_key(peer, key)
        return key

    def log(self) -> str:
        """All that the servers have logged."""
        return "".join(file.read_text() for file in [self._log, *sorted(self.data.glob("*.log"))])

    def _await_key(self, peer: Peer, key: str) -> None:
        until(lambda: peer.main.with_key(key).get("/metrics").status != 401, "the key is accepted")

    def _find_peers(self) -> None:
        endpoints = tomllib.loads(self.profile.read_text())["endpoints"]
        urls = jsonlib.loads((self.data / "web.json").read_text())["urls"]
        lists = Path(f"/proc/{self.process.pid}/task").glob("*/children")
        children = [int(pid) for file in lists for pid in _read_if_present(file).split()]
        for number, (address, url) in enumerate(zip(endpoints, urls, strict=True), 1):
            config = str(self.data / f"peer-{number}.toml")
            pid = next((pid for pid in children if config in _words(pid, "cmdline")), self.process.pid)
            main, web = Endpoint.of(f"https://{address}", self.ca), Endpoint.of(url, self.ca)
            self.peers.append(Peer(main, web, pid, self.data / f"peer-{number}.log"))


def spawn(arguments: list[str], log: Path, env: Mapping[str, str] = ENVIRONMENT) -> subprocess.Popen[bytes]:
    """Starts `annals`, with its standard error appended to `log`."""
    with log.open("ab") as errors:
        pipe = subprocess.PIPE
        return subprocess.Popen([ANNALS, *arguments], stdin=pipe, stdout=pipe, stderr=errors, env=env, bufsize=0)


def read_until(process: subprocess.Popen[bytes], marker: str, log: Path) -> str:
    """Returns the output of a process from `spawn`, once it has a complete line that contains `marker`."""
    assert process.stdout
    output = b""
    while b"\n" not in output.partition(marker.encode())[2]:
        assert select.select([process.stdout], [], [], TIMEOUT_SECONDS)[0], f"no '{marker}' yet:\n{log.read_text()}"
        part = process.stdout.read(65536)
        assert part, f"the process exited before it printed '{marker}':\n{log.read_text()}"
        output += part
    return output.decode()


def until(condition: Callable[[], T | None], what: str) -> T:
    """Polls for a change that no event announces, and returns the first true value of `condition`."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.02)
    return value


def free_port() -> int:
    """A loopback port for a program that cannot choose and report its own."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def program(name: str) -> str:
    """The path of a program. Skips the test if it is missing."""
    return shutil.which(name) or pytest.skip(f"{name} is missing")


def _words(pid: int, file: str) -> list[str]:
    return os.fsdecode(Path(f"/proc/{pid}/{file}").read_bytes()).split("\0")[:-1]


def _read_if_present(file: Path) -> str:
    """Reads a file of a thread, which may have ended."""
    try:
        return file.read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""
