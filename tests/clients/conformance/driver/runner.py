"""The process under test."""

import json
import queue
import subprocess
import threading
from typing import IO, Any

from launcher import ENVIRONMENT

RESPONSE_TIMEOUT_S = 300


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

    def stop(self) -> None:
        """Kills the runner."""
        self.process.kill()
        self.process.wait()

    def _start(self, variables: dict[str, str]) -> None:
        self.variables = variables
        environment = ENVIRONMENT | variables
        self.process = subprocess.Popen(self._command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._requests: queue.Queue[dict[str, Any]] = queue.Queue()
        self._lines: queue.Queue[bytes] = queue.Queue()
        threading.Thread(target=_write, args=(self._requests, self.process.stdin), daemon=True).start()
        threading.Thread(target=_read, args=(self.process.stdout, self._lines), daemon=True).start()


def _write(requests: queue.Queue[dict[str, Any]], stream: IO[bytes]) -> None:
    while True:
        stream.write(json.dumps(requests.get()).encode() + b"\n")
        stream.flush()


def _read(stream: IO[bytes], lines: queue.Queue[bytes]) -> None:
    for line in stream:
        lines.put(line)
    lines.put(b"")
