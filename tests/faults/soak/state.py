"""What all parts of a run share: its clock, threads, latencies and verdicts."""

import random
import threading
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

# No request, and no update of a subscription, may take longer, whatever the fault.
TIMEOUT_SECONDS = 30.0
FAILURES_SHOWN = 3


class Run:
    def __init__(self, seconds: float, seed: int, events: Path) -> None:
        self.seconds, self.seed = seconds, seed
        self.checks: Counter[str] = Counter()
        self.failures: Counter[str] = Counter()
        self.skipped: dict[str, str] = {}
        self.faults: Counter[str] = Counter()
        self.partial_failures: list[tuple[str, float, float]] = []  # Name, start and end.
        self.latencies: dict[str, list[tuple[float, float]]] = defaultdict(list)  # Start and duration, by operation.
        self.steps: dict[str, tuple[int, float]] = {}  # Done and planned, by thread.
        self._events, self._started = events, time.monotonic()
        self._has_ended, self._lock = threading.Event(), threading.Lock()
        self._threads: list[threading.Thread] = []

    def begin(self) -> None:
        self._started = time.monotonic()

    def end(self) -> None:
        self._has_ended.set()
        for thread in self._threads:
            thread.join()

    def now(self) -> float:
        return time.monotonic() - self._started

    def sleep_until(self, moment: float) -> bool:
        """Returns false if the run has ended."""
        return not self._has_ended.wait(max(0, moment - self.now()))

    def random(self, purpose: str) -> random.Random:
        return random.Random(f"{self.seed} {purpose}")

    def note(self, event: str) -> None:
        with self._lock, self._events.open("a") as events:
            print(f"{time.strftime('%FT%TZ', time.gmtime())} {self.now():7.1f} s  {event}", file=events)

    def check(self, claim: str, holds: bool, evidence: object = "") -> None:
        """Records one observation of a claim. The run continues after a failure."""
        with self._lock:
            self.checks[claim] += 1
            if holds:
                return
            self.failures[claim] += 1
            is_shown = self.failures[claim] <= FAILURES_SHOWN
        self.note(f"FAILED {claim}: {evidence}")
        if is_shown:
            print(f"FAILED at {self.now():.0f} s: {claim}: {str(evidence)[-2000:]}")

    def check_rows(self, claim: str, found: list[object], expected: list[object], where: str) -> None:
        """Checks that two lists are equal except for their order."""
        has, wants = Counter(found), Counter(expected)
        missing, extra = list(wants - has), list(has - wants)
        evidence = f"{where}: {len(missing)} missing {missing[:2]}, {len(extra)} unexpected {extra[:2]}"
        self.check(claim, not missing and not extra, evidence)

    @contextmanager
    def timed(self, operation: str) -> Iterator[None]:
        started = self.now()
        yield
        self.latencies[operation].append((started, self.now() - started))

    def durations(self, operation: str, start: float, end: float) -> list[float]:
        return sorted(seconds for at, seconds in self.latencies[operation] if start <= at < end)

    def spawn(self, name: str, body: Callable[[], None]) -> None:
        thread = threading.Thread(target=self._attempt, args=[name, body], name=name, daemon=True)
        self._threads.append(thread)
        thread.start()

    def repeat(self, name: str, per_second: float, step: Callable[[], None]) -> None:
        """Calls `step` at a fixed rate on a new thread. Steps that a stall has missed are dropped, to avoid a burst."""

        def loop() -> None:
            # The jitter keeps threads of equal rates from colliding in one part of the run and not in another.
            jitter, due, done = self.random(f"jitter {name}"), 0.0, 0
            while self.sleep_until(due + jitter.random() / per_second):
                done += self._attempt(name, step)
                due = max(due + 1 / per_second, self.now() - 1)
            self.steps[name] = done, per_second * self.now()

        self.spawn(name, loop)

    def _attempt(self, name: str, body: Callable[[], None]) -> bool:
        error = ""
        try:
            body()
        except Exception:
            error = f"{name}: {traceback.format_exc()}"
        self.check("no request or operation fails", not error, error)
        return not error


def percentile(ordered: list[float], fraction: float) -> float:
    return ordered[int(fraction * (len(ordered) - 1))] if ordered else float("nan")
