"""Processes that stop at a chosen request while others commit, index and collect."""

import signal
import subprocess
import time

import pytest

from bucket import Bucket, Healthy, Hold, bucket, finish, next_line
from history import SCHEMA, SCHEMA_T, History, Violation, Write, check
from launcher import TIMEOUT_SECONDS
from server import Request
from test_workload import ask, check_store


def is_commit(request: Request) -> bool:
    return request.client == "frozen" and request.is_conditional and "/entries/" in request.path


def create(store: Bucket) -> History:
    store.run("admin", "db", "create", "db")
    store.run("admin", "transact", "db", text=SCHEMA)
    return History()


def begin(history: History, name: str, expected: str | None = None) -> Write:
    history.writes.append(Write(name, time.monotonic(), expected))
    return history.writes[-1]


def commit(store: Bucket, history: History, name: str, expected: str | None = None) -> None:
    write = begin(history, name, expected)
    write.report, write.end = store.run("other", "transact", "db", text=write.text()), time.monotonic()


def start_held(store: Bucket, hold: Hold, write: Write) -> subprocess.Popen[str]:
    """Starts a writer, and waits until the proxy holds its commit."""
    process = store.start("frozen", "repl", "db")
    assert process.stdin
    process.stdin.write(write.text())
    process.stdin.flush()
    assert hold.reached.wait(TIMEOUT_SECONDS), finish(process)
    return process


def resume(hold: Hold, process: subprocess.Popen[str], write: Write) -> None:
    hold.released.set()
    code, output = finish(process)
    write.end, write.is_rejected = time.monotonic(), "error CAS_FAILED" in output
    assert code == 0 or write.is_rejected, output
    write.report = None if write.is_rejected else output


def test_a_write_to_a_collected_position_is_not_acknowledged() -> None:
    hold = Hold(is_commit)
    with bucket(hold) as store:
        history = create(store)
        late = begin(history, "late", expected="initial")
        process = start_held(store, hold, late)
        commit(store, history, "first", expected="initial")
        store.run("admin", "gc", "--retain", "0s")
        resume(hold, process, late)
        assert hold.held and hold.held.status == 200, "the position was not free again"
        assert late.is_rejected
        assert check_store(store, history) == 1


class Outage(Healthy):
    """Fails the commits of the client named `frozen` until it is over."""

    is_over = False

    def choose(self, request: Request, number: int) -> str | None:
        return "refused" if is_commit(request) and not self.is_over else super().choose(request, number)


def test_a_swap_that_is_rejected_after_a_resend_leaves_a_fence() -> None:
    outage = Outage()
    with bucket(outage) as store:
        history = create(store)
        late = begin(history, "late", expected="initial")
        process = store.start("frozen", "repl", "db")
        assert process.stdin
        process.stdin.write(late.text())
        process.stdin.flush()
        assert "cannot confirm a commit" in next_line(process)
        commit(store, history, "first", expected="initial")
        outage.is_over = True
        late.is_rejected, late.end = "error CAS_FAILED" in finish(process)[1], time.monotonic()
        assert late.is_rejected
        commit(store, history, "second")
        assert check_store(store, history) == 2
        log = store.run("reader", "log", "db")
    assert len(log.splitlines()) == SCHEMA_T + 3
    history.writes.remove(late)
    with pytest.raises(Violation, match=r"^1 empty transactions"):
        check(history, log)


@pytest.mark.full
def test_a_commit_that_is_collected_before_its_response_is_applied_once() -> None:
    hold = Hold(is_commit, response_only=True)
    with bucket(hold) as store:
        history = create(store)
        early = begin(history, "early", expected="initial")
        process = start_held(store, hold, early)
        commit(store, history, "second", expected="early")
        store.run("admin", "gc", "--retain", "0s")
        resume(hold, process, early)
        assert early.report
        assert check_store(store, history) == 2


@pytest.mark.full
def test_the_entry_of_a_late_writer_that_dies_is_never_visible() -> None:
    hold = Hold(is_commit)
    with bucket(hold) as store:
        history = create(store)
        process = start_held(store, hold, begin(history, "late"))
        commit(store, history, "first")
        store.run("admin", "gc", "--retain", "0s")
        process.kill()
        finish(process)
        hold.release_and_wait()
        assert hold.held and hold.held.status == 200, "the position was not free again"
        assert check_store(store, history) == 1
        commit(store, history, "second")
        store.run("admin", "gc", "--retain", "0s")
        assert check_store(store, history) == 2


@pytest.mark.full
def test_a_stopped_writer_continues_after_its_index_is_collected() -> None:
    with bucket(Healthy()) as store:
        history = create(store)
        store.run("admin", "gc", "--retain", "0s")
        with store.start("frozen", "repl", "db") as shell:
            for number in range(3):
                write = begin(history, f"warm-{number}")
                write.report, write.end = ask(shell, write.text()), time.monotonic()
                shell.send_signal(signal.SIGSTOP)
                try:
                    for other in range(number + 1):
                        commit(store, history, f"other-{number}-{other}")
                        store.run("admin", "gc", "--retain", "0s")
                finally:
                    shell.send_signal(signal.SIGCONT)
        assert check_store(store, history) == 9


@pytest.mark.full
def test_a_late_index_job_changes_nothing() -> None:
    """The collector stops before it publishes its root, after that, and before it deletes."""
    for method, path, response_only in [("PUT", "/roots/", False), ("PUT", "/roots/", True), ("POST", "", False)]:

        def matches(request: Request, method: str = method, path: str = path) -> bool:
            return request.client == "frozen" and request.method == method and path in request.path

        hold = Hold(matches, response_only)
        with bucket(hold) as store:
            history = create(store)
            collector = store.start("frozen", "gc", "--retain", "0s")
            assert hold.reached.wait(TIMEOUT_SECONDS), finish(collector)
            for name in ("first", "second"):
                commit(store, history, name)
                store.run("admin", "gc", "--retain", "0s")
            hold.released.set()
            code, output = finish(collector)
            assert code == 0, output
            assert check_store(store, history) == 2
            store.run("reader", "verify", store.url)


@pytest.mark.full
def test_a_query_waits_for_a_slow_bucket() -> None:
    hold = Hold(lambda request: request.client == "reader" and "list-type" in request.path)
    with bucket(hold) as store:
        create(store)
        reader = store.start("reader", "query", "db", "[:find ?n . :where [:state :state/counter ?n]]")
        assert hold.reached.wait(TIMEOUT_SECONDS), finish(reader)
        time.sleep(1.5)
        hold.released.set()
        assert finish(reader) == (0, "0\n")
