"""The process under test."""

import json
import queue
import re
import subprocess
import threading
from pathlib import Path
from typing import Any

RESPONSE_TIMEOUT_S = 300


class RunnerLost(Exception):
    """The runner exited or stopped responding."""


class Runner:
    """Sends requests to a runner. Responses are collected as they arrive, so any number may be outstanding."""

    def __init__(self, command: list[str]) -> None:
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._requests: queue.Queue[dict[str, Any]] = queue.Queue()
        self._lines: queue.Queue[bytes] = queue.Queue()
        threading.Thread(target=self._write, daemon=True).start()
        threading.Thread(target=self._read, daemon=True).start()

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

    def _write(self) -> None:
        assert self._process.stdin
        while True:
            self._process.stdin.write(json.dumps(self._requests.get()).encode() + b"\n")
            self._process.stdin.flush()

    def _read(self) -> None:
        for line in self._process.stdout or ():
            self._lines.put(line)
        self._lines.put(b"")
