"""A local S3 server behind a proxy that injects failures and logs requests."""

import logging
import re
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

from moto.server import ThreadedMotoServer

# What goes wrong, each once in so many requests.
EVERY = {"refused": 17, "answer lost": 23, "body cut": 29, "slow": 31}

# The faults that fail a request without applying it: the status, and S3's error code.
REJECTIONS = {
    "refused": (503, "SlowDown"),
    "conflict": (409, "ConditionalRequestConflict"),
    "denied": (403, "AccessDenied"),
    "expired": (400, "ExpiredToken"),
}

# Moto tests `If-None-Match` and then stores the object without a lock, so two requests can both create one name. The
# proxy therefore passes on one request at a time.
ONE_AT_A_TIME = threading.Lock()


@dataclass
class Request:
    """An entry of the proxy's log."""

    client: str  # The id of the access key.
    method: str
    path: str
    is_conditional: bool
    started: float
    ended: float = float("inf")
    status: int | None = None

    @property
    def is_write(self) -> bool:
        return self.method not in ("GET", "HEAD")


class Faults:
    """Decides which request fails how, and counts. Subclasses override `choose`."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.seen = Counter[str]()
        self.log: list[Request] = []
        self.expired = False

    def next(self, request: Request) -> str | None:
        with self.lock:
            self.log.append(request)
            self.seen["requests"] += 1
            number = self.seen["requests"]
        fault = "expired" if self.expired else self.choose(request, number)
        if fault:
            with self.lock:
                self.seen[fault] += 1
        return fault

    def choose(self, request: Request, number: int) -> str | None:
        """The fault of a request, if any. The request is held until this returns."""
        return next((fault for fault, every in EVERY.items() if number % every == 0), None)

    def applied(self, request: Request) -> None:
        """Called when the server has executed a request. The response is held until this returns."""


class Upstream:
    """The server, as one proxy uses it.

    Moto is too slow for fifty clients, so `caches` repeats the response to a GET until a write can have changed it. All
    writes must then pass through this proxy.
    """

    def __init__(self, port: int, caches: bool) -> None:
        self.port, self.caches = port, caches
        self.cache: dict[str, tuple[HTTPResponse, bytes]] = {}

    def call(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> tuple[HTTPResponse, bytes]:
        is_cached = self.caches and method == "GET" and "range" not in map(str.lower, headers)
        if is_cached and (known := self.cache.get(path)):
            return known
        with ONE_AT_A_TIME, closing(HTTPConnection("127.0.0.1", self.port, timeout=60)) as server:
            if is_cached and (known := self.cache.get(path)):
                return known
            if method not in ("GET", "HEAD"):
                # A PUT changes its object and the listings. A deletion can name any object in its body.
                kept = [other for other in self.cache if method == "PUT" and other != path and "?" not in other]
                self.cache = {other: self.cache[other] for other in kept}
            server.request(method, path, body, headers)
            answer = server.getresponse()
            response = answer, answer.read()
            if is_cached:
                self.cache[path] = response
            return response


def handler(upstream: Upstream, faults: Faults) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def pass_on(self) -> None:
            length = int(self.headers.get("content-length", 0))
            body = self.rfile.read(length)
            if len(body) < length:
                self.close_connection = True
                return
            key = re.search(r"Credential=([^/]+)/", self.headers.get("authorization", ""))
            is_conditional = self.command == "PUT" and "if-none-match" in self.headers
            request = Request(key[1] if key else "", self.command, unquote(self.path), is_conditional, time.monotonic())
            fault = faults.next(request)
            if fault in REJECTIONS:
                request.ended = time.monotonic()
                self.refuse(*REJECTIONS[fault])
                return
            if fault == "slow":
                time.sleep(0.3)
            if fault == "condition ignored":
                del self.headers["if-none-match"]
            answer, content = upstream.call(self.command, self.path, body, dict(self.headers))
            request.status = answer.status
            faults.applied(request)
            request.ended = time.monotonic()
            self.answer(answer, content, fault)

        def refuse(self, status: int, code: str) -> None:
            body = f"<Error><Code>{code}</Code></Error>".encode()
            self.send_response(status)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        def answer(self, answer: HTTPResponse, body: bytes, fault: str | None) -> None:
            if fault == "answer lost":
                self.close_connection = True
                return
            if fault == "error after effect":
                self.refuse(500, "InternalError")
                return
            self.send_response(answer.status)
            for name, value in answer.getheaders():
                if name.lower() not in ("connection", "transfer-encoding", "content-length", "date", "server"):
                    self.send_header(name, value)
            length = answer.getheader("content-length") if self.command == "HEAD" else str(len(body))
            self.send_header("content-length", length or "0")
            self.end_headers()
            if fault == "body cut":
                body, self.close_connection = body[: len(body) // 2], True
            self.wfile.write(body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = pass_on

        def log_message(self, format: str, *args: object) -> None:
            pass

    return Handler


class Proxy(ThreadingHTTPServer):
    request_queue_size = 512

    def handle_error(self, request: object, client_address: object) -> None:
        # Clients are killed on purpose.
        if not isinstance(sys.exc_info()[1], ConnectionError):
            logging.exception("the proxy failed")


@contextmanager
def s3() -> Iterator[int]:
    """Runs the server, and yields its port."""
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    server = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    server.start()
    try:
        yield server.get_host_and_port()[1]
    finally:
        server.stop()


@contextmanager
def proxy(port: int, bucket: str, faults: Faults, caches: bool = False) -> Iterator[str]:
    """Creates the bucket in the server at `port` unless it exists, runs a proxy, and yields its URL."""
    made = HTTPConnection("127.0.0.1", port)
    made.request("PUT", f"/{bucket}")
    assert made.getresponse().status == 200
    with Proxy(("127.0.0.1", 0), handler(Upstream(port, caches), faults)) as server:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextmanager
def faulty_s3(bucket: str) -> Iterator[tuple[str, Faults]]:
    """Runs the server; its URL, and what it did."""
    faults = Faults()
    with s3() as port, proxy(port, bucket, faults) as url:
        yield url, faults
