"""A local S3 server that fails intermittently."""

import logging
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPResponse
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from moto.server import ThreadedMotoServer

# What goes wrong, each once in so many requests.
EVERY = {"refused": 17, "answer lost": 23, "body cut": 29, "slow": 31}


class Faults:
    """Decides which request fails how, and counts."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.seen = Counter[str]()
        self.expired = False

    def next(self) -> str | None:
        with self.lock:
            self.seen["requests"] += 1
            number = self.seen["requests"]
            fault = next((fault for fault, every in EVERY.items() if number % every == 0), None)
            if fault:
                self.seen[fault] += 1
            return fault


def handler(port: int, faults: Faults) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def pass_on(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            if faults.expired:
                faults.seen["expired"] += 1
                self.refuse(400, b"<Error><Code>ExpiredToken</Code></Error>")
                return
            fault = faults.next()
            if fault == "refused":
                self.refuse(503, b"")
                return
            if fault == "slow":
                time.sleep(0.3)
            server = HTTPConnection("127.0.0.1", port)
            server.request(self.command, self.path, body, dict(self.headers))
            answer = server.getresponse()
            self.answer(answer, answer.read(), fault)
            server.close()

        def refuse(self, status: int, body: bytes) -> None:
            self.send_response(status)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(b"" if self.command == "HEAD" else body)

        def answer(self, answer: HTTPResponse, body: bytes, fault: str | None) -> None:
            if fault == "answer lost":
                self.close_connection = True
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


@contextmanager
def faulty_s3(bucket: str) -> Iterator[tuple[str, Faults]]:
    """Runs the server; its URL, and what it did."""
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    inner = ThreadedMotoServer(ip_address="127.0.0.1", port=0, verbose=False)
    inner.start()
    port = inner.get_host_and_port()[1]
    made = HTTPConnection("127.0.0.1", port)
    made.request("PUT", f"/{bucket}")
    assert made.getresponse().status == 200
    faults = Faults()
    outer = ThreadingHTTPServer(("127.0.0.1", 0), handler(port, faults))
    threading.Thread(target=outer.serve_forever, daemon=True).start()
    try:
        yield f"http://127.0.0.1:{outer.server_port}", faults
    finally:
        outer.shutdown()
        inner.stop()
