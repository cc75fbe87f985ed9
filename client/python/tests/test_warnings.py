"""Warnings reach the log, the handler and the results, and strict mode turns them into errors."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import pytest

import annalsdb
from annalsdb import attribute, patch
from annalsdb._encode import time_point
from annalsdb._freshness import Seen
from annalsdb._proto.error_pb2 import WarningDetail
from annalsdb._proto.query_pb2 import QueryRequest, SpeculateResponse
from annalsdb._reader import Reader, _commits, note_commit
from annalsdb._requests import Handle, Source
from annalsdb._serializable import TxState
from annalsdb._warnings import WarningCollector, WarningPolicy

MISTYPED = '[:find ?n\n :where [?e :p/name ?n] [?e :p/born ?b] [(< ?b "2020-01-01")]]'
TRUNCATED = "[:find (pull ?e [:p/tags]) :where [?e :p/name]]"
NAMES = "[:find [?n ...] :where [_ :p/name ?n]]"
COUNT_TAGS = """[{:db/ident :p/count-tags
  :db/fn {:params [?e] :where [[(pull $ [:p/tags] ?e) ?p]] :tx [[:db/add ?e :db/doc "counted"]]}}]"""
ANN = ("p/name", "Ann")


@pytest.fixture
def connect(annals_server, annals_db):
    born = datetime(2024, 1, 1, tzinfo=UTC)
    name, tags = attribute("p/name", str, unique="identity"), attribute("p/tags", int, many=True)
    annals_db.declare([name, tags, attribute("p/born", datetime)])
    annals_db.transact([{"p/name": "Ann", "p/born": born, "p/tags": list(range(1001))}])
    clients = []

    def database(**options):
        clients.append(annals_server.connect(**options))
        return clients[-1].database(annals_db.name).at_least(annals_db.read_token)

    yield database
    for client in clients:
        client.close()


def codes(warnings):
    return [warning.code for warning in warnings]


def rejected(call):
    with pytest.raises(annalsdb.Incorrect) as caught:
        call()
    assert caught.value.code == "STRICT_WARNING"
    return caught.value


def truncating_call(db):
    db.transact(annalsdb.Edn(COUNT_TAGS))
    return annalsdb.Edn('[[:p/count-tags [:p/name "Ann"]]]')


def test_a_loop_logs_once_and_each_result_has_its_warnings(connect, caplog):
    db = connect()
    for _ in range(3):
        rows = db.query(MISTYPED)
        assert rows.dicts().all() == [{"n": "Ann"}]
        (warning,) = rows.warnings
    assert (warning.code, warning.position.field, warning.position.line) == ("INCOMPARABLE_TYPES", "query", 2)
    assert "^" in warning.where()
    (record,) = caplog.records
    assert (record.name, record.levelname) == ("annalsdb", "WARNING")
    for part in (warning.code, "line 2", warning.message, warning.hint, " ".join(MISTYPED.split()), "docs/pitfalls.md"):
        assert part in record.getMessage()


def test_warnings_reach_standard_error_even_if_python_warnings_are_errors():
    program = """
from annalsdb import _warnings as w
details = [w.WarningDetail(code="INCOMPARABLE_TYPES", message=text) for text in ("first", "second", "first")]
w.WarningCollector(w.WarningPolicy(), None).add(details)
"""
    ran = subprocess.run([sys.executable, "-W", "error", "-c", program], capture_output=True, check=True)
    lines = [line.partition(";")[0] for line in ran.stderr.decode().splitlines() if "INCOMPARABLE" in line]
    assert lines == ["INCOMPARABLE_TYPES: first", "INCOMPARABLE_TYPES: second"]


def test_the_log_ignores_arguments_and_its_memory_is_bounded(caplog):
    policy = WarningPolicy()

    def run(query, message):
        request = QueryRequest(query=query)
        WarningCollector(policy, request).add([WarningDetail(code="INCOMPARABLE_TYPES", message=message)])

    for n in range(3):
        run("[:find]", f"argument {n}")
    assert len(caplog.records) == 1
    for n in range(1500):
        run(f"[:find {n}]", "")
    assert len(caplog.records) == 1501
    assert len(policy._logged) <= 1024


def test_the_log_distinguishes_messages_by_everything_but_their_numbers(caplog: pytest.LogCaptureFixture) -> None:
    policy = WarningPolicy()
    for attribute_name in (":n/subs", ":n/tags", ":n/subs"):
        detail = WarningDetail(code="PULL_TRUNCATED", message=f"{attribute_name} is truncated")
        WarningCollector(policy, QueryRequest(query="[*]")).add([detail])
    for entity in range(50):
        policy.report_committed([annalsdb.AnnalsWarning("PULL_TRUNCATED", f"entity {entity} has more values")])
    assert len(caplog.records) == 3


def test_a_handler_gets_every_occurrence_except_ignored_codes(connect, caplog):
    seen = []
    db = connect(on_warning=seen.append, ignore_warnings=["INCOMPARABLE_TYPES"])
    for _ in range(2):
        db.pull("[:p/tags]", ANN)
    db.run_transaction(lambda tx: tx.query(TRUNCATED).all())
    rows = db.query(MISTYPED)
    assert (rows.all(), rows.warnings) == ([("Ann",)], [])
    assert (codes(seen), caplog.records) == (["PULL_TRUNCATED"] * 3, [])


def test_strict_mode_fails_reads_and_aborts_their_transaction(connect):
    db = connect(strict_warnings=True)
    error = rejected(db.query(MISTYPED).first)
    assert (error.details["warning"], error.position.line, bool(error.hint)) == ("INCOMPARABLE_TYPES", 2, True)
    assert rejected(db.query(TRUNCATED).first).details["warning"] == "PULL_TRUNCATED"
    assert rejected(lambda: db.pull("[:p/nmae]", ANN)).details["warning"] == "UNKNOWN_ATTRIBUTE"

    def write_and_read(tx):
        tx.transact([{"p/name": "Bob"}])
        rejected(tx.query(MISTYPED).all)

    rejected(lambda: db.run_transaction(write_and_read))
    assert db.query(NAMES).all() == ["Ann"]


def test_a_truncated_attribute_cannot_be_patched(connect):
    def append(tx):
        tx.transact([patch(ANN, {"p/tags": [*tx.pull("[:p/tags]", ANN)["p/tags"], -1]})])

    with pytest.raises(annalsdb.AnnalsError, match="TRUNCATED_READ"):
        connect().run_transaction(append)


def test_strict_mode_ends_only_the_subscription_with_the_warning(connect):
    with connect().subscribe(TRUNCATED) as lenient:
        assert (len(lenient.next(30).rows), codes(lenient.warnings)) == (1, ["PULL_TRUNCATED"])
    with connect(strict_warnings=True).live() as session:
        wrong, right = session.subscribe(MISTYPED), session.subscribe(NAMES)
        rejected(lambda: wrong.next(30))
        session.transact([{"p/name": "Bob"}])
        assert right.next(30).rows == ["Ann", "Bob"]


def test_a_commit_reports_its_warnings_and_never_raises(connect, caplog):
    db = connect(strict_warnings=True)
    data = truncating_call(db)
    rejected(lambda: db.speculate(data))
    with db.live() as session:
        reports = [db.transact(data), *db.pipeline([data]), session.transact(data)]
    assert [codes(report.warnings) for report in reports] == [["PULL_TRUNCATED"]] * 3
    assert "PULL_TRUNCATED" in caplog.text
    failing = connect(on_warning=lambda _: 1 / 0)
    assert codes(failing.transact(data).warnings) == ["PULL_TRUNCATED"]


def test_strict_mode_fails_a_preview():
    preview = Source("db", Seen(), warnings=WarningPolicy(is_strict=True)).preview(TxState(None), None)
    response = SpeculateResponse(reports=[{"warnings": [{"code": "PULL_TRUNCATED"}]}], transaction_token=b"t")
    assert rejected(lambda: preview.accept(response)).details["warning"] == "PULL_TRUNCATED"


def test_rows_that_are_first_read_after_a_commit_get_a_warning(connect):
    seen = []
    db = connect(on_warning=seen.append)
    late, reused, past = db.query(NAMES), db.query(NAMES), db.as_of(db.sync()).query(NAMES)
    reused.all()
    db.transact([{"p/name": "Bob"}])
    concurrent = db.query(NAMES)
    with ThreadPoolExecutor() as threads:
        threads.submit(db.transact, [{"p/name": "Cy"}]).result()
    assert [len(rows.all()) for rows in (reused, past, concurrent)] == [3, 1, 3]
    assert seen == []
    assert (len(late.all()), codes(late.warnings), codes(seen)) == (3, ["LATE_READ"], ["LATE_READ"])


def is_late(reader: Reader) -> bool:
    reader()
    return codes(reader.warnings) == ["LATE_READ"]


def view(source: Source) -> Handle:
    handle = Handle()
    handle._source = source
    return handle


@pytest.mark.parametrize(
    ("query", "has_view", "expected"),
    [
        ("[:find ?e :in $old :where [$old ?e]]", True, False),
        ('[:find ?e :in $old :where [$old ?e :p/name " $ "]] ; $', True, False),
        ("{:find [?e] :in [$old $] :where [[?e]]}", True, True),
        ("[:find ?e ;; ignore-warning PULL_TRUNCATED, LATE_READ\n :where [?e]]", False, False),
        ("[:find ?e ; ignore-warning PULL_TRUNCATED\n :where [?e]] ; LATE_READ", False, True),
        ('[:find ?e :where [?e :p/name "\\" ; ignore-warning LATE_READ"]]', False, True),
    ],
)
def test_the_text_of_a_query_decides_whether_it_can_be_late(query: str, has_view: bool, expected: bool) -> None:
    db = Source("db", Seen())
    reader = db.query(query, [view(db.narrowed(as_of=time_point(1)))] if has_view else [], None, None)
    note_commit(db.identity())
    assert is_late(reader) == expected


def test_only_a_commit_of_the_same_client_and_database_makes_a_read_late() -> None:
    db = Source("db", Seen())
    audit, namesake = Source("audit", db.seen), Source("db", Seen())
    early, late = (db.query(NAMES, [], None, None) for _ in range(2))
    note_commit(namesake.identity())
    assert not is_late(early)
    note_commit(db.identity())
    note_commit(audit.identity())
    assert is_late(late)
    for n in range(100):
        note_commit(n)
    assert len(_commits.get()) == 16


def test_a_late_read_without_a_query_is_logged_with_its_kind(caplog: pytest.LogCaptureFixture) -> None:
    db = Source("db", Seen())
    readers = [db.datoms("eavt", [], None, None), db.log(None, None, None)]
    note_commit(db.identity())
    assert all(map(is_late, readers))
    assert [message.split("; ")[-2] for message in caplog.messages] == ["in datoms", "in log"]


def test_testing_for_a_row_does_not_hide_a_late_read(connect: Callable[..., annalsdb.Database]) -> None:
    db = connect(strict_warnings=True)
    rows = db.query(NAMES)
    assert rows
    db.transact([{"p/name": "Bob"}])
    assert rows  # As in `while rows:`, which wants the current state.
    assert rejected(rows.all).details["warning"] == "LATE_READ"


def test_the_asyncio_client_has_the_same_options(connect, annals_server):
    known = connect()

    async def main():
        async with annals_server.connect_async(strict_warnings=True) as client:
            db = client.database(known.name).at_least(known.read_token)
            late = db.query(NAMES)
            await db.transact([{"p/name": "Bob"}])
            failures = [
                late.all(),
                db.query(MISTYPED).all(),
                db.pull("[:p/tags]", ANN),
                db.subscribe(MISTYPED).next(30),
            ]
            return [error.details["warning"] for error in await asyncio.gather(*failures, return_exceptions=True)]

    assert asyncio.run(main()) == ["LATE_READ", "INCOMPARABLE_TYPES", "PULL_TRUNCATED", "INCOMPARABLE_TYPES"]
