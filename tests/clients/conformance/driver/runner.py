"""The process under test."""

import json
import queue
import subprocess
import threading
from typing import IO, Any

from launcher import ENVIRONMENT

RESPONSE_TIMEOUT_S = 300
EXIT_TIMEOUT_S = 20


class RunnerLost(Exception):
    """The runner exited or stopped responding."""


class Runner:
    """Sends requests to a runner. Responses are collected as they arrive, so any number may be outstanding."""

    def __init__(self, command: list[str]) -> None:
        self._command = command
        self._start({})

    def restart(self, variables: dict[str, str]) -> None:
        """Replaces the process by one that has these `ANNALS_` variables and no others."""
        self.stop()
        self._start(variables)

    def send(self, request: dict[str, Any]) -> None:
        """Queues a request without waiting for its response."""
        self._requests.put(request)

    def receive(self) -> dict[str, Any]:
        """Returns the oldest outstanding response."""
        try:
            return dict(json.loads(line := self._lines.get(timeout=RESPONSE_TIMEOUT_S)))
        except queue.Empty:
            raise RunnerLost(f"the runner did not respond within {RESPONSE_TIMEOUT_S} s") from None
        except ValueError:
            raise RunnerLost(f"the runner printed {line!r}" if line else "the runner exited") from None

    def await_exit(self) -> None:
        """Ends the input, and expects a clean exit."""
        self._requests.put(None)
        try:
            code = self.process.wait(EXIT_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            raise RunnerLost(f"the runner did not exit within {EXIT_TIMEOUT_S} s of closing its client") from None
        if code != 0:
            raise RunnerLost(f"the runner exited with the code {code}")

    def stop(self) -> None:
        """Kills the runner."""
        self.process.kill()
        self.process.wait()

    def _start(self, variables: dict[str, str]) -> None:
        self.variables = variables
        environment = ENVIRONMENT | variables
        self.process = subprocess.Popen(self._command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._requests: queue.Queue[dict[str, Any] | None] = queue.Queue()
        self._lines: queue.Queue[bytes] = queue.Queue()
        threading.Thread(target=_write, args=(self._requests, self.process.stdin), daemon=True).start()
        threading.Thread(target=_read, args=(self.process.stdout, self._lines), daemon=True).start()


def _write(requests: queue.Queue[dict[str, Any] | None], stream: IO[bytes]) -> None:
    for request in iter(requests.get, None):
        stream.write(json.dumps(request).encode() + b"\n")
        stream.flush()
    stream.close()


def _read(stream: IO[bytes], lines: queue.Queue[bytes]) -> None:
    for line in stream:
        lines.put(line)
    lines.put(b"")
