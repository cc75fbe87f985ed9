"""The workload, and the model against which servers and disks are checked.

Each write is one transaction with a unique *marker*. A disk has a write if that marker, or that of a later write, is in
the bytes of its Raft log, so the model does not depend on what a server reports about itself.
"""

import json
import re
import threading
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from deployment import PEERS, Deployment, RequestError, files

MARKER = re.compile(r"write-[0-9a-f]{32}")
WRITE_INTERVAL_SECONDS = 0.1
# A client reads this many of the latest transactions from the other peer server, after every such number of writes.
READ_EVERY = 5

# The marker of each t. A transaction that is not from the workload has an empty one.
Log = dict[int, str]


class Ledger:
    """The transactions that the current history must have, and those that any server has shown."""

    def __init__(self) -> None:
        self._acknowledged: Log = {}
        self._observed: Log = {}
        self._lock = threading.Lock()

    def acknowledged(self) -> Log:
        with self._lock:
            return dict(self._acknowledged)

    def last_t(self) -> int:
        return max(self.acknowledged(), default=0)

    def acknowledge(self, source: str, writes: Log) -> None:
        self.observe(source, writes)
        with self._lock:
            self._acknowledged |= writes

    def observe(self, source: str, log: Log) -> None:
        """Fails if any earlier source had another transaction at the same t."""
        with self._lock:
            for t, marker in log.items():
                known = self._observed.setdefault(t, marker)
                assert known == marker, f"servers disagree about t {t}: {source} has '{marker}', another had '{known}'"

    def writes_on(self, volume: Path) -> Log:
        """The acknowledged writes that a member's volume has."""
        markers: set[str] = set()
        for file in files(volume / "raft"):
            with suppress(FileNotFoundError):
                markers.update(MARKER.findall(file.read_bytes().decode("latin-1")))
        acknowledged = self.acknowledged()
        last = max((t for t, marker in acknowledged.items() if marker in markers), default=0)
        return {t: marker for t, marker in acknowledged.items() if t <= last}

    def rewind(self, kept: Log) -> None:
        """Starts a history that continues after the writes `kept`. No request may be in flight."""
        last = max(kept, default=0)
        with self._lock:
            self._acknowledged = dict(kept)
            self._observed = {t: marker for t, marker in self._observed.items() if t <= last}


class Clients:
    """One thread for each peer server of `deployment`, which writes to it and reads from the other."""

    def __init__(self, deployment: Deployment, ledger: Ledger) -> None:
        self.deployment, self._ledger = deployment, ledger
        self._in_flight = {peer: threading.Lock() for peer in PEERS}
        self._stopped = threading.Event()
        self._failures: list[Exception] = []
        self._threads = [threading.Thread(target=self._run, args=pair, daemon=True) for pair in (PEERS, PEERS[::-1])]
        for thread in self._threads:
            thread.start()

    def _run(self, peer: str, other: str) -> None:
        try:
            while not self._stopped.wait(WRITE_INTERVAL_SECONDS):
                with self._in_flight[peer], suppress(RequestError):
                    written = write(self.deployment, peer)
                    self._ledger.acknowledge(peer, written)
                    if (t := max(written)) % READ_EVERY == 0:
                        self._ledger.observe(other, read_log(self.deployment, other, t - READ_EVERY + 1))
        except Exception as error:
            self._failures.append(error)

    def check(self) -> None:
        """Raises the first failure of a thread."""
        if self._failures:
            raise self._failures[0]

    @contextmanager
    def idle(self) -> Iterator[None]:
        """Waits for the requests in flight, and delays the next ones."""
        with ExitStack() as stack:
            for lock in self._in_flight.values():
                stack.enter_context(lock)
            yield

    def stop(self) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join()


def write(deployment: Deployment, peer: str) -> Log:
    marker = f"write-{uuid.uuid4().hex}"
    return {deployment.request(peer, "transact", data=[{"db/doc": marker}], omit_datoms=True)["t"]: marker}


def read_log(deployment: Deployment, peer: str, start: int = 1) -> Log:
    entries = deployment.request(peer, "log", start=start)["result"]
    return {entry["t"]: marker_in(json.dumps(entry)) for entry in entries}


def parse_log(edn: str) -> Log:
    """Parses the output of `annals log`."""
    return {int(line.split()[1]): marker_in(line) for line in edn.splitlines()}


def marker_in(text: str) -> str:
    return "".join(MARKER.findall(text))


def missing(expected: Log, log: Log) -> Log:
    return {t: marker for t, marker in expected.items() if log.get(t) != marker}


def expect_writes(source: str, expected: Log, log: Log) -> None:
    """Fails unless `log` has each expected write at its t, and no write twice."""
    assert expected, f"the model expects nothing of {source}"
    assert not (lost := missing(expected, log)), f"{source} is missing the acknowledged writes {lost}"
    markers = [marker for marker in log.values() if marker]
    assert len(set(markers)) == len(markers), f"{source} has a write twice"
