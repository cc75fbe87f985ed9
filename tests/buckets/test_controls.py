"""Tests of the tests: the local server can fence writers, and the checker fails if something is wrong."""

import json
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from bucket import Healthy, Hold, bucket
from history import History, Read, Violation, check
from server import Request
from test_frozen import begin, commit, create, is_commit, resume, start_held
from test_workload import check_store


class Unconditional(Hold):
    """A provider that ignores `If-None-Match` for the client named `frozen`."""

    def choose(self, request: Request, number: int) -> str | None:
        super().choose(request, number)
        return "condition ignored" if request.is_conditional and request.client == "frozen" else None


def test_one_of_concurrent_conditional_writes_succeeds(is_full: bool) -> None:
    interval = sys.getswitchinterval()
    # Frequent thread switches expose the race in Moto within some dozens of rounds, unless the proxy prevents it.
    sys.setswitchinterval(1e-5)
    try:
        with bucket(Healthy()) as store, ThreadPoolExecutor(8) as pool:

            def put(name: int) -> int:
                return store.create_object(str(name), b"x" * 200_000)

            for name in range(200 if is_full else 5):
                statuses = sorted(pool.map(put, [name] * 8))
                assert statuses == [200] + [412] * 7, statuses
    finally:
        sys.setswitchinterval(interval)


def test_a_provider_that_ignores_conditions_is_rejected_and_fails_the_checker() -> None:
    provider = Unconditional(is_commit)
    with bucket(provider) as store:
        code, output = store.attempt("frozen", "db", "create", "db")
        assert code != 0 and "error CONFIG" in output and "If-None-Match" in output, output

        # It passes that test, and only then begins to ignore conditions.
        history = create(store)
        late = begin(history, "late")
        process = start_held(store, provider, late)
        commit(store, history, "overwritten")
        resume(provider, process, late)
        with pytest.raises(Violation, match=r"^acknowledged but lost: Write\(name='overwritten'"):
            check_store(store, history)


@pytest.mark.full
def test_the_checker_rejects_altered_histories() -> None:
    with bucket(Healthy()) as store:
        history = create(store)
        check_store(store, history)
        commit(store, history, "a", expected="initial")
        commit(store, history, "b")
        assert check_store(store, history) == 2
        log = store.run("reader", "log", "db")
    (a, b), (before, after) = history.writes, history.reads
    half = json.dumps([[*row[:3], 1] for row in json.loads(after.result)])
    stale_rejection = replace(a, name="c", expected="a", start=b.end + 1, report=None, is_rejected=True)
    cases = [
        ("out of real-time order", History([a, b], [Read(after.start, after.end, before.result)]), log),
        ("out of real-time order", History([a, b], [Read(before.start, before.end, after.result)]), log),
        ("out of real-time order", History([replace(a, start=b.end + 1, end=b.end + 2), b]), log),
        ("out of real-time order", History([a, b, stale_rejection]), log),
        ("not a state of the log", History([a, b], [replace(after, result=half)]), log),
        ("rejected but applied", History([replace(a, report=None, is_rejected=True), b]), log),
        ("the report differs", History([a, replace(b, report=a.report)]), log),
        ("applied twice", history, log.replace('"b"', '"a"')),
        ("not a whole transaction", history, log.replace('"b"', '"a"', 1)),
        ("evaluated against an old counter", history, log.replace(":state/counter 2", ":state/counter 1")),
    ]
    for expected, altered, altered_log in cases:
        with pytest.raises(Violation, match=f"^{expected}"):
            check(altered, altered_log)
