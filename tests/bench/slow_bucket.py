"""Runs a command next to an in-memory S3 server on loopback that delays every response.

    python3 tests/bench/slow_bucket.py MILLISECONDS COMMAND...

The command gets the endpoint and dummy credentials in its environment. The server implements only what a cluster
uses, to leave the CPU to the benchmark.
"""

import asyncio
import os
import re
import sys
from collections import Counter
from contextlib import closing, suppress
from datetime import UTC, datetime
from email.utils import format_datetime
from functools import partial
from urllib.parse import parse_qs, unquote

STARTED = datetime.now(UTC)
objects: dict[str, bytes] = {}
requests = Counter[str]()


def listing(bucket: str, prefix: str) -> bytes:
    entries = (
        f"<Contents><Key>{path.removeprefix(bucket)}</Key><Size>{len(objects[path])}</Size>"
        f"<LastModified>{STARTED.isoformat()}</LastModified></Contents>"
        for path in sorted(path for path in objects if path.startswith(bucket + prefix))
    )
    return f"<ListBucketResult>{''.join(entries)}</ListBucketResult>".encode()


def delete(bucket: str, body: bytes) -> bytes:
    keys = re.findall(r"<Key>(.*?)</Key>", body.decode())
    for key in keys:
        objects.pop(bucket + key, None)
    return f"<DeleteResult>{''.join(f'<Deleted><Key>{key}</Key></Deleted>' for key in keys)}</DeleteResult>".encode()


def execute(method: str, target: str, headers: dict[str, str], body: bytes) -> tuple[int, bytes]:
    path, _, query = target.partition("?")
    path, bucket = unquote(path), path.rstrip("/") + "/"
    if "list-type" in query:
        return 200, listing(bucket, parse_qs(query).get("prefix", [""])[0])
    if method == "POST":
        return 200, delete(bucket, body)
    if method == "PUT":
        if "if-none-match" in headers and path in objects:
            return 412, b"<Error><Code>PreconditionFailed</Code></Error>"
        objects[path] = body
        return 200, b""
    return (200, objects[path]) if path in objects else (404, b"<Error><Code>NoSuchKey</Code></Error>")


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay: float) -> None:
    with closing(writer), suppress(asyncio.CancelledError, asyncio.IncompleteReadError, ConnectionError):
        while True:
            first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
            method, target, _ = first.split()
            headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
            body = await reader.readexactly(int(headers.get("content-length", 0)))
            await asyncio.sleep(delay)
            requests[method] += 1
            status, body = execute(method, target, headers, body)
            head = f'HTTP/1.1 {status} -\r\nETag: "0"\r\nLast-Modified: {format_datetime(STARTED, usegmt=True)}\r\n'
            if status == 200 and "range" in headers:
                # The store requests no range other than the first byte.
                head, body = head.replace("200", "206", 1) + f"Content-Range: bytes 0-0/{len(body)}\r\n", body[:1]
            writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + (b"" if method == "HEAD" else body))


async def main(delay: float, command: list[str]) -> int:
    server = await asyncio.start_server(partial(serve, delay=delay), "127.0.0.1", 0, backlog=4096)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}",
        "AWS_ACCESS_KEY_ID": "test",
        "AWS_SECRET_ACCESS_KEY": "test",
    }
    code = await (await asyncio.create_subprocess_exec(*command, env=environment)).wait()
    print(f"bucket: {dict(requests)}, {sum(map(len, objects.values())) >> 20} MiB", file=sys.stderr)
    return code


if __name__ == "__main__":
    sys.exit(asyncio.run(main(float(sys.argv[1]) / 1000, sys.argv[2:])))
