"""Servers with a web listener, and HTTP requests to them without a client library in between."""

import http.client
import itertools
import json as jsonlib
import signal
import ssl
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self
from urllib.parse import urlencode, urlsplit

from launcher import TIMEOUT_SECONDS, Servers, reserve_address, wait_for

# The key pair that every server accepts as a writer.
PAIR_KEY, PAIR_SECRET = "key", "secret"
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


@dataclass
class Peer:
    """A peer server. `kill`, `stop` and `restart` need one that is a process of `servers`."""

    servers: Servers
    name: str
    main: Endpoint
    web: Endpoint

    @property
    def is_running(self) -> bool:
        return self.name in self.servers.processes

    @property
    def pid(self) -> int:
        return self.servers.processes[self.name].pid

    def kill(self, number: int = signal.SIGKILL) -> None:
        """Sends a signal, and waits for the process to exit."""
        if self.is_running:
            self.servers.kill(self.name, number)

    def stop(self) -> None:
        """Drains the server, and waits for it to exit."""
        self.kill(signal.SIGTERM)

    def restart(self) -> None:
        """Kills the server if it runs, starts it at the same addresses, and waits until it is ready."""
        self.kill()
        self.servers.restart()

    def metric(self, name: str, **labels: str) -> float:
        """The sum of the series of a metric that have these labels."""
        lines = self.main.get("/metrics").text.splitlines()
        series = [line for line in lines if line.startswith((f"{name}{{", f"{name} "))]
        return sum(float(line.split()[-1]) for line in series if all(f'{k}="{v}"' in line for k, v in labels.items()))


class Server(Servers):
    """`web` (plain HTTP) and `main` (TLS) are listeners of the first of its `peers`. They present the admin `key`."""

    banner: str

    @classmethod
    @contextmanager
    def dev(cls, directory: Path, *flags: str) -> Iterator[Self]:
        """Runs `annals dev`, and stops it cleanly."""
        with cls(directory) as server:
            server.banner = server.start_dev("--web=127.0.0.1:0", f"--auth={PAIR_KEY},{PAIR_SECRET}", *flags)
            server._connect([("dev", url) for url in jsonlib.loads((directory / "web.json").read_text())["urls"]])
            yield server
            server.stop()

    @classmethod
    @contextmanager
    def cluster(cls, directory: Path, settings: str = "") -> Iterator[Self]:
        """Runs one transactor, and two peer servers with these TOML lines."""
        web = {name: reserve_address() for name in ("peer-1", "peer-2")}
        settings += f'\nauth.pairs = ["{PAIR_KEY},{PAIR_SECRET}"]\ndatabases = ["*"]'
        with cls(directory) as server:
            server.start_cluster(1, 2, lambda name: f'web.listen = "{web[name]}"\n{settings}' if name in web else "")
            server._connect([(name, f"http://{address}") for name, address in web.items()])
            yield server

    def _connect(self, listeners: list[tuple[str, str]]) -> None:
        """`listeners` has the process and the web URL of each peer server."""
        saved = self.saved_profile()
        self.admin_certificate = (self.directory / saved["cert"], self.directory / saved["key"])
        self.peers = [
            Peer(self, name, Endpoint.of(f"https://{address}", self.ca), Endpoint.of(url, self.ca))
            for address, (name, url) in zip(saved["endpoints"], listeners, strict=True)
        ]
        self.key = self.create_key("--role", "admin")
        for peer in self.peers:
            peer.main, peer.web = peer.main.with_key(self.key), peer.web.with_key(self.key)
        self.main, self.web = self.peers[0].main, self.peers[0].web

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
        mains = [peer.main.with_key(key) for peer in self.peers if peer.is_running]
        wait_for("the key is accepted", lambda: all(main.get("/metrics").status != 401 for main in mains))
        return key

    def log(self) -> str:
        """All that the servers have logged."""
        return "".join(file.read_text() for file in sorted(self.directory.glob("*.log")))
