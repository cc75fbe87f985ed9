"""A small client of Datomic's protocol, and a balancer that sends every request to the next peer server."""

import hashlib
import hmac
import itertools
import threading
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

import transit
from cluster import PAIR_KEY, PAIR_SECRET, Endpoint, Peer, Response, Server
from launcher import Handler, serve
from transit import Keyword, kw

SIGNED_HEADERS = "content-type;host;x-amz-content-sha256;x-amz-date;x-amz-target"

Map = dict[str, Any]


def signed_headers(
    body: bytes, content_type: str, host: str, key: str, secret: str, when: datetime | None = None
) -> dict[str, str]:
    """The headers that Datomic's client sends."""
    date = (when or datetime.now(UTC)).strftime("%Y%m%dT%H%M%SZ")
    body_hash = hashlib.sha256(body).hexdigest()
    headers = {"content-type": content_type, "host": host, "x-amz-content-sha256": body_hash, "x-amz-date": date}
    lines = "".join(f"{name}:{value}\n" for name, value in headers.items())
    request = f"POST\n/\n\n{lines}\n{SIGNED_HEADERS}\n{body_hash}"
    scope = f"{date[:8]}/none/peer-server/aws4_request"
    text = f"AWS4-HMAC-SHA256\n{date}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
    digest = f"AWS4{secret}".encode()
    for part in [*scope.split("/"), text]:
        digest = hmac.digest(digest, part.encode(), "sha256")
    credential = key.replace("/", "\\") + "/" + scope
    parts = f"Credential={credential}, SignedHeaders={SIGNED_HEADERS}, Signature={digest.hex()}"
    return {**headers, "authorization": f"AWS4-HMAC-SHA256 {parts}"}


def keyed(entries: Mapping[str, Any]) -> dict[Keyword, Any]:
    """A map with keywords as keys. An underscore represents a hyphen."""
    return {kw(name.replace("_", "-")): value for name, value in entries.items()}


def named(entries: Mapping[Keyword, Any]) -> Map:
    return {key.name: value for key, value in entries.items()}


class Anomaly(Exception):
    """An error response."""

    def __init__(self, status: int, data: Map) -> None:
        super().__init__(status, data)
        self.status, self.data = status, data
        self.category, self.error = (
            data[key].name.split("/")[1] for key in ("cognitect.anomalies/category", "db/error")
        )
        self.message = data["cognitect.anomalies/message"]


def decoded(response: Response) -> Map:
    """The map in a response. Raises `Anomaly` for an error."""
    prefix, encoding = response.headers["content-type"].split("+")
    assert prefix == "application/transit" and encoding in ("json", "msgpack"), response
    data = named(transit.loads(response.body, encoding))
    assert ("cognitect.anomalies/category" in data) == (response.status != 200), response
    if response.status != 200:
        raise Anomaly(response.status, data)
    return data


@dataclass(frozen=True)
class Client:
    """Signs with `pair`. Without one, it presents the credential of the endpoint."""

    endpoint: Endpoint
    encoding: str = "msgpack"
    pair: tuple[str, str] | None = (PAIR_KEY, PAIR_SECRET)

    def call(self, op: str, context: Mapping[str, Any] | None = None, **arguments: Any) -> Map:
        """Sends an operation with the keys of a connection or a database value."""
        body = transit.dumps(keyed({**(context or {}), **arguments, "op": kw(op)}), self.encoding)
        content_type = f"application/transit+{self.encoding}"
        headers = {"content-type": content_type}
        if self.pair:
            headers = signed_headers(body, content_type, self.endpoint.host, *self.pair)
        return decoded(self.endpoint.post("/", body, headers=headers))

    def db(self, name: str) -> Map:
        """Connects, and returns the current database value."""
        resolved = self.call("datomic.catalog/resolve-db", db_name=name)
        return self.call("status", database_id=resolved["database-id"])

    def transact(self, db: Map, data: Any) -> Map:
        return self.call("transact", db, tx_id=uuid.uuid4(), tx_data=data)

    def next(self, chunk: Map) -> Map:
        return self.call("next", next_token=chunk["next-token"], offset=chunk["next-offset"], chunk=chunk["chunk"])

    def chunks(self, op: str, context: Map, **arguments: Any) -> list[Any]:
        """The `:data` of every chunk."""
        chunk = self.call(op, context, **arguments)
        found = [chunk["data"]]
        while "next-offset" in chunk:
            chunk = self.next(chunk)
            found.append(chunk["data"])
        return found

    def q(self, query: Any, db: Map, *inputs: Any) -> list[Any]:
        chunks = self.chunks("q", db, query=query, args=[keyed(db), *inputs], limit=-1)
        return [row for chunk in chunks for row in chunk]


@contextmanager
def round_robin(server: Server, before: Callable[[str, Peer], None] | None = None) -> Iterator[Endpoint]:
    """A TLS proxy that sends each request to the next peer server that is running, on a new connection.

    `before` is called with the operation of a request and the peer server that got the previous one.
    """
    turns, lock, previous = itertools.cycle(server.peers), threading.Lock(), server.peers[0]

    class Balancer(Handler):
        def do_POST(self) -> None:
            nonlocal previous
            body = self.rfile.read(int(self.headers["content-length"]))
            # Like many balancers, it replaces the host.
            headers = {name: value for name, value in self.headers.items() if name.lower() != "host"}
            with lock:
                if before:
                    before(self.headers.get("x-nano-op", "").split("/")[-1], previous)
                previous = next(peer for peer in turns if peer.is_running)
                response = previous.main.with_key(None).post("/", body, headers=headers)
            names = [name for name in ("content-type", "www-authenticate") if name in response.headers]
            self.respond(response.status, response.body, {name: response.headers[name] for name in names})

    with serve(Balancer, server.tls_for_mock()) as url:
        yield Endpoint.of(url, server.ca)
