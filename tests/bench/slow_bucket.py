"""Runs a command next to an S3 server on loopback that delays every response.

    python3 tests/bench/slow_bucket.py MILLISECONDS COMMAND...

The command gets the endpoint and dummy credentials in its environment. The server implements only what a cluster
uses, to leave the CPU to the benchmark, and keeps the objects in a temporary file.

`GET /-/delay/MILLISECONDS` changes the delay. `GET /-/counts` returns what was done with segments since the last call.
"""

import asyncio
import json
import os
import re
import sys
import tempfile
import time
from bisect import bisect_left, insort
from collections import Counter
from contextlib import closing, suppress
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import format_datetime
from urllib.parse import parse_qs, unquote

STARTED = datetime.now(UTC)
HEADERS = f'ETag: "0"\r\nLast-Modified: {format_datetime(STARTED, usegmt=True)}\r\n'


@dataclass
class Counts:
    """The requests for segments."""

    requests: int = 0
    # The longest chain of requests in which each began after the previous one had ended.
    round_trips: int = 0
    read_bytes: int = 0
    written_bytes: int = 0
    # Without repetitions of the same request.
    distinct: set[tuple[str, str, bool]] = field(default_factory=set)


class Bucket:
    def __init__(self, file: int, delay: float) -> None:
        self.file, self.end, self.delay = file, 0, delay
        self.objects: dict[str, tuple[int, int]] = {}  # The size and the offset of each.
        self.paths: list[str] = []  # Sorted, so that a listing does not block all other requests.
        self.methods, self.counts, self.in_flight = Counter[str](), Counts(), 0

    def listing(self, bucket: str, prefix: str) -> bytes:
        first, end = (bisect_left(self.paths, bucket + prefix + last) for last in ("", chr(sys.maxunicode)))
        entries = (
            f"<Contents><Key>{path.removeprefix(bucket)}</Key><Size>{self.objects[path][0]}</Size>"
            f"<LastModified>{STARTED.isoformat()}</LastModified></Contents>"
            for path in self.paths[first:end]
        )
        return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()

    def delete(self, bucket: str, body: bytes) -> bytes:
        keys = re.findall(r"<Key>(.*?)</Key>", body.decode())
        for key in keys:
            if self.objects.pop(bucket + key, None):
                del self.paths[bisect_left(self.paths, bucket + key)]
        deleted = "".join(f"<Deleted><Key>{key}</Key></Deleted>" for key in keys)
        return f"<DeleteResult>{deleted}</DeleteResult>".encode()

    def execute(self, method: str, target: str, headers: dict[str, str], body: bytes) -> tuple[int, str, bytes]:
        """Returns the status, further headers and the body."""
        path, _, query = target.partition("?")
        path, bucket = unquote(path), path.rstrip("/") + "/"
        if "list-type" in query:
            return 200, "", self.listing(bucket, parse_qs(query).get("prefix", [""])[0])
        if method == "POST":
            return 200, "", self.delete(bucket, body)
        if method == "PUT":
            if "if-none-match" in headers and path in self.objects:
                return 412, "", b"<Error><Code>PreconditionFailed</Code></Error>"
            if path not in self.objects:
                insort(self.paths, path)
            self.objects[path] = (len(body), self.end)
            self.end += os.pwrite(self.file, body, self.end)
            return 200, "", b""
        if path not in self.objects:
            return 404, "", b"<Error><Code>NoSuchKey</Code></Error>"
        size, offset = self.objects[path]
        if "range" in headers:
            # The store requests no range other than the first byte.
            return 206, f"Content-Range: bytes 0-0/{size}\r\n", os.pread(self.file, 1, offset)
        return 200, "", os.pread(self.file, size, offset)

    def control(self, target: str) -> bytes:
        if target.startswith("/-/delay/"):
            self.delay = float(target.rpartition("/")[2]) / 1000
            return b"{}"
        counts, self.counts = self.counts, Counts()
        stored = {"stored_bytes": sum(size for size, _ in self.objects.values()), "in_flight": self.in_flight}
        return json.dumps(vars(counts) | {"distinct": len(counts.distinct)} | stored).encode()

    async def respond(self, method: str, target: str, headers: dict[str, str], body: bytes) -> tuple[int, str, bytes]:
        if target.startswith("/-/"):
            return 200, "", self.control(target)
        counts, due = self.counts, time.monotonic() + self.delay
        place_in_chain = counts.round_trips + 1
        self.methods[method] += 1
        status, more, response = self.execute(method, target, headers, body)
        self.in_flight += 1
        await asyncio.sleep(due - time.monotonic())
        self.in_flight -= 1
        if "/seg/" in target:
            counts.requests += 1
            counts.round_trips = max(counts.round_trips, place_in_chain)
            counts.read_bytes += len(response)
            counts.written_bytes += len(body)
            counts.distinct.add((method, target, "range" in headers))
        return status, more, response

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(asyncio.CancelledError, asyncio.IncompleteReadError, ConnectionError):
            while True:
                first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
                method, target, _ = first.split()
                headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
                body = await reader.readexactly(int(headers.get("content-length", 0)))
                status, more, body = await self.respond(method, target, headers, body)
                head = f"HTTP/1.1 {status} -\r\n{HEADERS}{more}Content-Length: {len(body)}\r\n\r\n"
                writer.write(head.encode() + (b"" if method == "HEAD" else body))


async def main(delay: float, command: list[str]) -> int:
    with tempfile.TemporaryFile() as file:
        bucket = Bucket(file.fileno(), delay)
        server = await asyncio.start_server(bucket.serve, "127.0.0.1", 0, backlog=4096, limit=1 << 20)
        environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}",
            "AWS_ACCESS_KEY_ID": "test",
            "AWS_SECRET_ACCESS_KEY": "test",
        }
        code = await (await asyncio.create_subprocess_exec(*command, env=environment)).wait()
    mebibytes = sum(size for size, _ in bucket.objects.values()) >> 20
    print(f"bucket: {dict(bucket.methods)}, {mebibytes} MiB", file=sys.stderr)
    return code


if __name__ == "__main__":
    sys.exit(asyncio.run(main(float(sys.argv[1]) / 1000, sys.argv[2:])))
