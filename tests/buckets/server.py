"""Moto's S3 behind a proxy that injects failures and logs requests."""

import re
import threading
import time
from collections import Counter
from contextlib import AbstractContextManager
from dataclasses import dataclass
from urllib.parse import unquote

from moto.server import create_backend_app
from werkzeug.test import Client, TestResponse

from launcher import Handler, serve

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
# Calling it in this process takes less than half the time of a request to Moto's own server.
MOTO = Client(create_backend_app("s3"), use_cookies=False)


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
    """Moto, as one proxy uses it.

    Moto is too slow for fifty clients, so this repeats the response to a GET until a write can have changed it. All
    writes must therefore pass through this proxy.
    """

    def __init__(self) -> None:
        self.cache: dict[str, TestResponse] = {}

    def call(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> TestResponse:
        is_cached = method == "GET" and "range" not in map(str.lower, headers)
        if is_cached and (known := self.cache.get(path)):
            return known
        with ONE_AT_A_TIME:
            if is_cached and (known := self.cache.get(path)):
                return known
            if method not in ("GET", "HEAD"):
                # A PUT changes its object and the listings. A deletion can name any object in its body.
                kept = [other for other in self.cache if method == "PUT" and other != path and "?" not in other]
                self.cache = {other: self.cache[other] for other in kept}
            response = MOTO.open(path, method=method, data=body, headers=headers, buffered=True)
            if is_cached:
                self.cache[path] = response
            return response


def handler(upstream: Upstream, faults: Faults) -> type[Handler]:
    class Proxy(Handler):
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
            answer = upstream.call(self.command, self.path, body, dict(self.headers))
            request.status = answer.status_code
            faults.applied(request)
            request.ended = time.monotonic()
            self.answer(answer, fault)

        def refuse(self, status: int, code: str) -> None:
            self.respond(status, f"<Error><Code>{code}</Code></Error>".encode())

        def answer(self, answer: TestResponse, fault: str | None) -> None:
            if fault == "answer lost":
                self.close_connection = True
                return
            if fault == "error after effect":
                self.refuse(500, "InternalError")
                return
            body = answer.data
            self.send_response(answer.status_code)
            for name, value in answer.headers:
                if name.lower() not in ("connection", "transfer-encoding", "content-length", "date", "server"):
                    self.send_header(name, value)
            length = answer.headers.get("content-length") if self.command == "HEAD" else str(len(body))
            self.send_header("content-length", length or "0")
            self.end_headers()
            if fault == "body cut":
                body, self.close_connection = body[: len(body) // 2], True
            self.wfile.write(body)

        do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = pass_on

    return Proxy


def proxy(bucket: str, faults: Faults) -> AbstractContextManager[str]:
    """Creates the bucket, runs a proxy, and yields its URL."""
    upstream = Upstream()
    assert upstream.call("PUT", f"/{bucket}", b"", {}).status_code == 200
    return serve(handler(upstream, faults))
