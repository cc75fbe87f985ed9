"""Eight writers, one-shot readers and a garbage collector on one bucket that fails, checked for linearizability."""

import os
import random
import subprocess
import threading
import time
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from bucket import WARNINGS, Bucket, Healthy, bucket, finish, next_line
from history import QUERY, SCHEMA, History, Read, Write, check
from launcher import TIMEOUT_SECONDS
from server import Request

# Selects the faults, whose timing still varies.
SEED = int(os.environ.get("ANNALS_SEED", 1))
WRITERS = 8
# These writers keep a shell running, so that they commit from a state that others have made stale.
WARM_WRITERS = 3
# What happens to consecutive conditional writes, in an order that is shuffled for each round.
COMMIT_FAULTS = ["conflict", "refused", "answer lost", "error after effect", "killed before", "killed after", "frozen"]
OTHER_FAULTS = {"refused": 0.02, "answer lost": 0.01, "body cut": 0.01}
FREEZE_SECONDS = 1.5
KILLED = -9
# The outcome of a retry if the previous process was killed between committing a fence and reporting the rejection.
FENCED = "error TX_ID_REUSED: an earlier attempt with this transaction id was rejected"
LOWEST_PRIORITY = 19


class Chaos(Healthy):
    """Fails requests at random, and kills or delays processes in the middle of a commit or of an index job."""

    def __init__(self, seed: int, commits_per_round: int) -> None:
        super().__init__()
        self.random, self.commits_per_round = random.Random(seed), commits_per_round
        self.processes: dict[str, subprocess.Popen[str]] = {}
        self.round: list[str | None] = []
        self.doomed: dict[int, subprocess.Popen[str]] = {}

    def choose(self, request: Request, number: int) -> str | None:
        process = self.processes.get(request.client)
        if denied := super().choose(request, number):
            return denied
        if process is None:
            return None
        with self.lock:
            fault = self.for_commit() if request.is_conditional else self.for_other()
        if fault == "killed before":
            # The request is applied all the same, while the next process may already be retrying it.
            process.kill()
            time.sleep(self.random.random())
        elif fault == "killed after":
            self.doomed[id(request)] = process
        elif fault == "frozen":
            time.sleep(FREEZE_SECONDS)
        return fault

    def for_commit(self) -> str | None:
        if not self.round:
            self.round = [*COMMIT_FAULTS, *[None] * (self.commits_per_round - len(COMMIT_FAULTS))]
            self.random.shuffle(self.round)
        return self.round.pop()

    def for_other(self) -> str | None:
        return next((fault for fault, rate in OTHER_FAULTS.items() if self.random.random() < rate), None)

    def applied(self, request: Request) -> None:
        if process := self.doomed.pop(id(request), None):
            process.kill()


class Workload:
    def __init__(self, store: Bucket, chaos: Chaos, seed: int) -> None:
        self.store, self.chaos, self.random = store, chaos, random.Random(seed)
        self.history, self.outcomes = History(), list[str]()
        self.register = "initial"
        self.stopped = threading.Event()

    def start(self, client: str, *arguments: str) -> subprocess.Popen[str]:
        process = self.chaos.processes[client] = self.store.start(client, *arguments)
        # With the same priority as its sixty clients, the proxy accepts their connections only after they time out.
        os.setpriority(os.PRIO_PROCESS, process.pid, LOWEST_PRIORITY)
        return process

    def begin(self, name: str) -> Write:
        write = Write(name, time.monotonic(), self.register if self.random.random() < 0.25 else None)
        self.history.writes.append(write)
        return write

    def conclude(self, write: Write, code: int, output: str) -> bool:
        """Records the outcome of an attempt, and returns whether it is final."""
        if code == 0:
            write.end, write.report = time.monotonic(), WARNINGS.sub("", output)
            self.register = write.name if write.expected else self.register
            self.outcomes.append("acknowledged")
        elif "error CAS_FAILED" in output or (write.expected and FENCED in output):
            write.end, write.is_rejected = time.monotonic(), True
            self.outcomes.append("rejected")
        else:
            assert code == KILLED or "error UNKNOWN_OUTCOME" in output, f"{write}: exit code {code}: {output}"
            self.outcomes.append("killed" if code == KILLED else "timed out")
            return False
        return True

    def write_cold(self, client: str) -> None:
        """Starts a process for each attempt, retries under the same id, and also repeats some that succeeded."""
        for number in count():
            if self.stopped.is_set():
                return
            write = self.begin(f"{client}-{number}")
            command = ("transact", "db", "--id", str(uuid.uuid4()))
            while not self.conclude(write, *finish(self.start(client, *command), write.text())):
                if self.stopped.is_set():
                    return
            if write.report and self.random.random() < 0.2:
                code, output = finish(self.start(client, *command), write.text())
                report = WARNINGS.sub("", output)
                assert (code, report) == (0, write.report), f"{write} was repeated: exit code {code}: {output}"
                self.outcomes.append("repeated")

    def write_warm(self, client: str) -> None:
        """Commits from one shell until it is killed or a transaction is rejected, and then starts another."""
        names = (f"{client}-{number}" for number in count())
        while not self.stopped.is_set():
            shell = self.start(client, "repl", "db")
            while not self.stopped.wait(self.random.random() / 2):
                write = self.begin(next(names))
                if not (report := ask(shell, write.text())).startswith("{:t "):
                    code, rest = finish(shell)
                    self.conclude(write, code or 1, report + rest)
                    break
                self.conclude(write, 0, report)
            else:
                finish(shell)

    def read(self, client: str) -> None:
        while not self.stopped.is_set():
            start = time.monotonic()
            code, output = finish(self.start(client, "query", "db", QUERY, "--format", "json"))
            if code == 0:
                self.history.reads.append(Read(start, time.monotonic(), output))
            else:
                # Garbage is collected without a retention period, so a query can lose its segments.
                assert "error SEGMENT_UNAVAILABLE" in output, f"query: exit code {code}: {output}"
            self.outcomes.append("read" if code == 0 else "read too late")

    def collect(self, client: str, pause: float, has_faults: bool) -> None:
        start = self.start if has_faults else self.store.start
        while not self.stopped.wait(self.random.random() * pause):
            code, output = finish(start(client, "gc", "--retain", "0s"))
            assert code in (0, KILLED), f"gc: exit code {code}: {output}"
            self.outcomes.append("collected" if code == 0 else "killed")


def ask(shell: subprocess.Popen[str], statement: str) -> str:
    """The first line that a shell prints for a statement, apart from warnings. It is empty if the shell has ended."""
    assert shell.stdin
    watchdog = threading.Timer(TIMEOUT_SECONDS, shell.terminate)
    watchdog.start()
    try:
        shell.stdin.write(statement)
        shell.stdin.flush()
        return next_line(shell, WARNINGS)
    except BrokenPipeError:
        return ""
    finally:
        watchdog.cancel()


def test_concurrent_writers_and_readers_are_linearizable(is_full: bool) -> None:
    readers, pause = (50, 4.0) if is_full else (2, 1.0)
    goal = Counter(acknowledged=100, read=250, collected=5) if is_full else Counter(acknowledged=8, read=5, collected=1)
    chaos = Chaos(SEED, commits_per_round=28 if is_full else 14)
    with bucket(chaos) as store, ThreadPoolExecutor(WRITERS + readers + 1) as pool:
        store.run("admin", "db", "create", "db")
        store.run("admin", "transact", "db", text=SCHEMA)
        load = Workload(store, chaos, SEED)
        clients = [
            pool.submit(load.write_warm if n < WARM_WRITERS else load.write_cold, f"w{n}") for n in range(WRITERS)
        ]
        clients += [pool.submit(load.read, f"reader{n}") for n in range(readers)]
        # The short run has no time for a collector that is killed again and again.
        clients.append(pool.submit(load.collect, "collector", pause, has_faults=is_full))
        deadline = time.monotonic() + (1800 if is_full else 180)
        try:
            while goal - Counter(load.outcomes[:]) or not all(chaos.seen[fault] for fault in COMMIT_FAULTS):
                assert time.monotonic() < deadline, f"too little progress: {Counter(load.outcomes[:])}"
                if any(client.done() for client in clients):
                    break
                time.sleep(0.05)
        finally:
            load.stopped.set()
        for client in clients:
            client.result()
        committed = check_store(store, load.history)
    assert not [request for request in chaos.log if request.is_write and request.client.startswith("reader")]
    print(f"{committed} transactions in the log; {dict(Counter(load.outcomes))}; {dict(chaos.seen)}")


def test_a_retry_after_a_fence_is_a_rejection() -> None:
    chaos, write = Chaos(SEED, commits_per_round=0), Write("late", expected="another")
    with bucket(chaos) as store:
        store.run("admin", "db", "create", "db")
        store.run("admin", "transact", "db", text=SCHEMA)
        command = ("transact", "db", "--id", str(uuid.uuid4()))
        assert "error CAS_FAILED" in store.attempt("admin", *command, "--resent", text=write.text())[1]
        code, output = store.attempt("admin", *command, text=write.text())
        assert FENCED in output
        assert Workload(store, chaos, SEED).conclude(write, code, output)
        assert write.is_rejected
        assert check_store(store, History([write])) == 0


def check_store(store: Bucket, history: History) -> int:
    """Checks a history, with one more read, against the store's log. Returns the number of its transactions."""
    start = time.monotonic()
    result = store.run("reader", "query", "db", QUERY, "--format", "json")
    history.reads.append(Read(start, time.monotonic(), result))
    return check(history, store.run("reader", "log", "db"))
