"""A bucket behind a proxy, and the command line as its client."""

import os
import re
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from subprocess import PIPE, STDOUT

from launcher import ANNALS, TIMEOUT_SECONDS, Servers
from server import Faults, Request, proxy

NUMBERS = count()
# A writer warns before it resends a transaction, for example if a segment that it needs was collected.
WARNINGS = re.compile(r"^\S+ +WARN \S+ cannot confirm a commit: .*\n", re.MULTILINE)


class Healthy(Faults):
    """No failures, except that clients named `reader...` have no permission to write."""

    def choose(self, request: Request, number: int) -> str | None:
        return "denied" if request.is_write and request.client.startswith("reader") else None


class Hold(Healthy):
    """Holds the first request that matches, or only its response, until it is released. Its resends follow it."""

    def __init__(self, matches: Callable[[Request], bool], response_only: bool = False) -> None:
        super().__init__()
        self.matches, self.response_only = matches, response_only
        self.reached, self.released, self.is_applied = threading.Event(), threading.Event(), threading.Event()
        self.held: Request | None = None

    def choose(self, request: Request, number: int) -> str | None:
        with self.lock:
            if self.held is None and self.matches(request):
                self.held = request
        if self.is_resend(request):
            self.is_applied.wait(TIMEOUT_SECONDS)
        if not self.response_only:
            self.wait(request)
        return super().choose(request, number)

    def applied(self, request: Request) -> None:
        self.wait(request)
        if request is self.held:
            self.is_applied.set()

    def is_resend(self, request: Request) -> bool:
        if (held := self.held) is None or request is held:
            return False
        return (request.client, request.method, request.path) == (held.client, held.method, held.path)

    def release_and_wait(self) -> None:
        self.released.set()
        assert self.is_applied.wait(TIMEOUT_SECONDS)

    def wait(self, request: Request) -> None:
        if request is self.held:
            self.reached.set()
            self.released.wait(TIMEOUT_SECONDS)


@dataclass
class Bucket:
    endpoint: str
    url: str

    def environment(self, client: str) -> dict[str, str]:
        """The proxy recognizes a client by its access key. No process has a temporary directory."""
        return {
            "PATH": os.environ["PATH"],
            "TMPDIR": "/nonexistent",
            "AWS_ENDPOINT_URL": self.endpoint,
            "AWS_ACCESS_KEY_ID": client,
            "AWS_SECRET_ACCESS_KEY": "test",
            "AWS_REGION": "us-east-1",
        }

    def start(self, client: str, *arguments: str) -> subprocess.Popen[str]:
        """Starts a command, with `--store` unless it names the bucket's URL itself."""
        command = [ANNALS, *([] if self.url in arguments else ["--store", self.url]), *arguments]
        environment = self.environment(client)
        return subprocess.Popen(command, env=environment, stdin=PIPE, stdout=PIPE, stderr=STDOUT, text=True)

    def attempt(self, client: str, *arguments: str, text: str = "") -> tuple[int, str]:
        """The exit code and the output of a command."""
        return finish(self.start(client, *arguments), text)

    def run(self, client: str, *arguments: str, text: str = "") -> str:
        """The output of a command that must succeed."""
        code, output = self.attempt(client, *arguments, text=text)
        assert code == 0, f"{' '.join(arguments)}: exit code {code}: {output}"
        return output.strip()

    @contextmanager
    def cluster(self, directory: Path, nodes: int = 1) -> Iterator[Servers]:
        """Runs transactors and a peer server on this store. `restore` stages its upload in a temporary directory."""
        own = {"node": "index.retain_seconds = 1", "peer": 'cache.disk = "1GiB"'}
        with Servers(directory, self.environment("cluster") | {"TMPDIR": str(directory)}) as servers:
            servers.start_cluster(nodes, 1, lambda name: f'store = "{self.url}"\n{own[name[:4]]}')
            yield servers

    def create_object(self, name: str, content: bytes) -> int:
        """The status of a conditional write. The local server does not verify signatures."""
        headers = {"If-None-Match": "*", "Authorization": "AWS4-HMAC-SHA256 Credential=admin/20260101/us-east-1/s3/"}
        with closing(HTTPConnection(self.endpoint.removeprefix("http://"))) as connection:
            connection.request("PUT", f"{self.url.removeprefix('s3:/')}/{name}", content, headers)
            return connection.getresponse().status


def finish(process: subprocess.Popen[str], text: str | None = None) -> tuple[int, str]:
    with process:
        try:
            output = process.communicate(text, timeout=TIMEOUT_SECONDS)[0]
        finally:
            process.kill()
    return process.returncode, output


def next_line(process: subprocess.Popen[str], skipped: re.Pattern[str] | None = None) -> str:
    """The next line of output that does not match `skipped`. It is empty if the process has ended."""
    assert process.stdout
    return next((line for line in iter(process.stdout.readline, "") if not (skipped and skipped.match(line))), "")


@contextmanager
def bucket(faults: Faults) -> Iterator[Bucket]:
    """A new bucket."""
    name = f"bucket-{next(NUMBERS)}"
    with proxy(name, faults) as endpoint:
        yield Bucket(endpoint, f"s3://{name}/store")
