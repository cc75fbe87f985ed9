"""The process under test."""

import json
import os
import queue
import re
import subprocess
import threading
from pathlib import Path
from typing import IO, Any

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

    def peak_memory_mib(self) -> int:
        """Returns the largest resident set that the runner has had."""
        status = Path(f"/proc/{self._process.pid}/status").read_text()
        return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) // 1024

    def stop(self) -> None:
        """Kills the runner."""
        self._process.kill()
        self._process.wait()

    def _start(self, variables: dict[str, str]) -> None:
        self.variables = variables
        environment = {name: value for name, value in os.environ.items() if not name.startswith("ANNALS_")} | variables
        self._process = subprocess.Popen(self._command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._requests: queue.Queue[dict[str, Any]] = queue.Queue()
        self._lines: queue.Queue[bytes] = queue.Queue()
        threading.Thread(target=_write, args=(self._requests, self._process.stdin), daemon=True).start()
        threading.Thread(target=_read, args=(self._process.stdout, self._lines), daemon=True).start()


def _write(requests: queue.Queue[dict[str, Any]], stream: IO[bytes]) -> None:
    while True:
        stream.write(json.dumps(requests.get()).encode() + b"\n")
        stream.flush()


def _read(stream: IO[bytes], lines: queue.Queue[bytes]) -> None:
    for line in stream:
        lines.put(line)
    lines.put(b"")
