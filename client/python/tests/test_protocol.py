"""The requests of transactions and read levels, against a scripted server."""

import asyncio
import signal
import threading
import time
from _thread import interrupt_main
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from uuid import UUID

import grpc
import pytest

import annalsdb
from annalsdb import _profile
from annalsdb._freshness import Basis
from annalsdb._outcomes import UnknownIds
from annalsdb._pool import Pool
from annalsdb._proto import live_pb2, query_pb2, transact_pb2
from annalsdb._proto.status_pb2 import ErrorInfo, Status

BASIS = {"incarnation": b"\xab" * 16, "basis_t": 9}
PREFIX = "ab" * 16


def status(code, kind, **details):
    info = ErrorInfo(reason=code, domain="annals", metadata={"anomaly": kind, **details})
    return Status(details=[{"type_url": "google.rpc.ErrorInfo", "value": info.SerializeToString()}])


CONFLICT, LOST = status("TX_CONFLICT", "conflict"), status("UNKNOWN_OUTCOME", "unavailable")
FINAL_CONFLICT = status("TX_CONFLICT", "conflict", final="true")


class Server(grpc.GenericRpcHandler):
    """Fails its next calls with `errors`. Each read adds a byte to the token."""

    def __init__(self):
        self.errors, self.reads, self.commits, self.suffix = [], [], [], b"r"
        self.on_commit = lambda: None
        self.live_responses = []
        self.replays = True  # Its commits precede the basis of its reads.

    def service(self, details):
        """Returns the handler of a method. Like some proxies, it does not route health checks."""
        if details.method.endswith("/Check"):
            return None
        kind, handler, request = {
            "Read": (grpc.unary_stream_rpc_method_handler, self._read, query_pb2.ReadRequest),
            "Live": (grpc.stream_stream_rpc_method_handler, self._live, live_pb2.LiveRequest),
            "Pull": (grpc.unary_unary_rpc_method_handler, self._pull, query_pb2.PullRequest),
            "Transact": (grpc.unary_unary_rpc_method_handler, self._transact, transact_pb2.TransactRequest),
        }[details.method.rpartition("/")[2]]
        return kind(handler, request.FromString, lambda response: response.SerializeToString())

    def _fail(self, context):
        if self.errors:
            context.set_trailing_metadata([("grpc-status-details-bin", self.errors.pop(0).SerializeToString())])
            context.abort(grpc.StatusCode.ABORTED, "scripted")

    def _token(self, database, context):
        self.reads.append(database)
        self._fail(context)
        return database.transaction.token + self.suffix if database.HasField("transaction") else b""

    def _read(self, request, context):
        query = request.query
        assert not query.options.resume_token
        assert all(each.database.transaction == query.database.transaction for each in query.inputs)
        column = {"longs": {"values": [len(query.database.transaction.writes)]}}
        yield query_pb2.ReadResponse(header=BASIS)
        yield query_pb2.ReadResponse(chunk={"row_count": 1, "columns": [column], "resume_token": b"x"})
        yield query_pb2.ReadResponse(trailer={"transaction_token": self._token(query.database, context)})

    def _live(self, requests, context):
        next(request for request in requests if request.transactions)
        yield from self.live_responses
        self._fail(context)

    def _pull(self, request, context):
        values = [{"long_value": len(request.database.transaction.writes)}]
        return query_pb2.PullResponse(**BASIS, values=values, transaction_token=self._token(request.database, context))

    def _transact(self, request, context):
        self.commits.append(request)
        self.on_commit()
        self._fail(context)
        return transact_pb2.TransactResponse(
            report={"incarnation": BASIS["incarnation"], "t": 5}, replayed=self.replays
        )


@pytest.fixture
def server(annals_server):
    script = Server()
    running = grpc.server(ThreadPoolExecutor(4), [script])
    address = f"127.0.0.1:{running.add_insecure_port('127.0.0.1:0')}"
    running.start()
    profile = _profile.find(annals_server.profile, None, endpoints=None, ca=None, cert=None, key=None)
    loops = {grpc: lambda: None, grpc.aio: asyncio.get_running_loop}
    script.pool = lambda module: Pool(profile, 10, lambda *_: module.insecure_channel(address), loops[module])
    yield script
    running.stop(0).wait()


@pytest.fixture
def db(server):
    with annalsdb.Client(server.pool(grpc)) as client:
        yield client.database("db")


def write(tx):
    tx.transact([])
    return tx


def test_a_resend_keeps_its_id_and_a_retry_does_not(server, db):
    server.errors = [LOST, FINAL_CONFLICT]
    assert db.run_transaction(write).report.read_token == db.read_token == f"{PREFIX}.5"
    first, resent, retried = server.commits
    assert [commit.resent for commit in server.commits] == [False, True, False]
    resent.resent = False
    assert first == resent and first.tx_id != retried.tx_id and first.data == retried.data


def test_a_call_with_an_id_whose_outcome_is_unknown_is_resent(server: Server, db: annalsdb.Database) -> None:
    missing, tx_id = status("DB_NOT_FOUND", "not-found"), UUID(int=1)
    server.errors = [LOST, missing, missing, missing]
    for _ in range(2):
        with pytest.raises(annalsdb.Unavailable, match=r"UNKNOWN_OUTCOME.*DB_NOT_FOUND") as raised:
            db.transact([], tx_id=tx_id)
        assert raised.value.details["tx-id"] == str(tx_id)
    with pytest.raises(annalsdb.NotFound):
        db.transact([], tx_id=UUID(int=2))
    assert [commit.resent for commit in server.commits] == [False, True, True, False]


def test_an_error_that_answers_an_attempt_does_not_mark_its_retry(server: Server, db: annalsdb.Database) -> None:
    server.errors = [status("NOT_LEADER", "unavailable"), CONFLICT]
    with pytest.raises(annalsdb.Conflict):
        db.transact([])
    assert [commit.resent for commit in server.commits] == [False, False]


@pytest.mark.parametrize(
    ("responses", "errors", "code"),
    [
        (0, [status("DB_NOT_FOUND", "not-found")], "DB_NOT_FOUND"),
        (0, [status("ROLE_MISSING", "forbidden")], "ROLE_MISSING"),
        (0, [status("INTERNAL", "fault")], "UNKNOWN_OUTCOME"),
        (0, [LOST, status("DB_NOT_FOUND", "not-found")], "UNKNOWN_OUTCOME"),
        (1, [status("DB_NOT_FOUND", "not-found")], "UNKNOWN_OUTCOME"),
    ],
)
def test_a_live_stream_that_is_rejected_before_its_first_response_has_applied_nothing(
    server, db, responses, errors, code
):
    server.live_responses, server.errors = [live_pb2.LiveResponse()] * responses, list(errors)
    with db.live() as session, pytest.raises(annalsdb.AnnalsError, match=f"^{code}"):
        session.transact([])


def test_only_the_latest_unknown_ids_are_remembered() -> None:
    unknown, ids = UnknownIds(), [UUID(int=n).bytes for n in range(1025)]
    for tx_id in [*ids[:1024], ids[0], ids[1024]]:
        unknown.add(tx_id)
    assert [tx_id for tx_id in ids if tx_id not in unknown] == [ids[1]]


@pytest.mark.parametrize(
    ("errors", "timeout", "code"),
    [
        ([LOST, FINAL_CONFLICT], 0, "TX_CONFLICT"),
        ([LOST, CONFLICT], 9, "UNKNOWN_OUTCOME"),
        ([status("STORAGE", "fault")], 9, "STORAGE"),
        ([LOST, status("STORAGE", "fault")], 9, "UNKNOWN_OUTCOME"),
        ([status("DISK_FULL", "busy")], 9, "DISK_FULL"),
        ([LOST, status("DISK_FULL", "busy")], 9, "UNKNOWN_OUTCOME"),
        ([LOST, status("ROLE_MISSING", "forbidden")], 9, "UNKNOWN_OUTCOME"),
    ],
)
def test_final_errors_of_a_commit(server, db, errors, timeout, code):
    server.errors = list(errors)
    with pytest.raises(annalsdb.AnnalsError, match=f"^{code}"):
        db.run_transaction(write, timeout)


def test_a_backoff_that_ends_after_the_deadline_reports_the_cause(server, db, monkeypatch):
    monotonic = time.monotonic
    monkeypatch.setattr(time, "sleep", lambda _: monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 60))
    server.errors = [status("UNREACHABLE", "unavailable")]
    with pytest.raises(annalsdb.Unavailable, match="UNREACHABLE"):
        db.pull("p", 1)


def test_a_broken_read_starts_over(server, db):
    server.errors = [LOST]
    assert db.run_transaction(lambda tx: tx.query("q").all()) == [(0,)]
    assert (len(server.reads), server.commits) == (2, [])


@pytest.mark.parametrize(
    "read", [lambda tx: tx.pull("p", 1), lambda tx: tx.query("q").all(), lambda tx: tx.query("q", tx.history()).all()]
)
def test_only_committed_bases_enter_the_session(db, read, monkeypatch):
    db.run_transaction(lambda tx: read(write(tx)))
    assert db.read_token == f"{PREFIX}.8"
    db.run_transaction(read)
    assert db.read_token == f"{PREFIX}.9"
    monkeypatch.setitem(BASIS, "incarnation", b"")
    db.run_transaction(read)
    assert db.read_token == f"{PREFIX}.9"


def test_a_wrapped_conflict_is_retried_and_a_nested_one_is_not(server, db):
    def wraps(tx):
        try:
            return tx.query("q").first()
        except annalsdb.Conflict as error:
            raise KeyError from error

    server.errors = [CONFLICT]
    assert db.run_transaction(wraps) == (0,) and len(server.reads) == 2
    server.errors = [CONFLICT]
    with pytest.raises(annalsdb.Conflict), pytest.warns(RuntimeWarning):
        db.run_transaction(lambda _: db.run_transaction(write, 0))


def test_a_read_without_a_token_aborts_even_if_caught(server, db):
    def catches(tx):
        with suppress(annalsdb.Unsupported):
            write(tx).query("q").first()

    server.suffix = b""
    with pytest.raises(annalsdb.Unsupported):
        db.run_transaction(catches)
    assert not server.commits


def test_reads_of_threads_form_one_chain(server, db):
    def function(tx):
        with ThreadPoolExecutor(4) as threads:
            return list(threads.map(list, [write(tx).query("q", tx.history()) for _ in range(4)]))

    assert db.run_transaction(function) == [[(1,)], [(2,)], [(3,)], [(4,)]]
    assert server.commits[0].data.transaction.token == b"rrrr"


def test_reads_of_tasks_form_one_chain(server):
    async def function(tx):
        return await asyncio.gather(tx.as_of(1).pull("p", 1), write(tx).query("q").one(), write(tx).pull("p", 1))

    async def main():
        async with annalsdb.AsyncClient(server.pool(grpc.aio)) as client:
            return await client.database("db").run_transaction(function)

    server.errors = [CONFLICT]
    assert asyncio.run(main()) == [0, (1,), 2]
    assert [commit.data.transaction.token for commit in server.commits] == [b"rrr"]


def test_no_read_escapes_the_check(server, db):
    tx, rows = db.run_transaction(lambda tx: (tx, tx.query("q")))
    assert (rows.all(), len(server.reads)) == ([(0,)], 1)
    server.reads.clear()
    for late in (lambda: tx.query("q"), tx.preview, lambda: write(tx), lambda: tx.history().pull("p", 1)):
        with pytest.raises(RuntimeError, match="has ended"):
            late()
    for mixed in (lambda tx: tx.query("q", db), lambda tx: db.query("q", tx)):
        with pytest.raises(ValueError, match="outside"):
            db.run_transaction(mixed)
    for unchecked in (lambda tx: tx.subscribe("q"), lambda tx: tx.explain("q"), lambda tx: tx.speculate([])):
        with pytest.raises(annalsdb.Unsupported, match="a transaction"):
            db.run_transaction(unchecked)
    with pytest.raises(TypeError, match="connect_async"):
        db.run_transaction(asyncio.sleep)
    assert not server.reads


def test_read_levels_and_tokens_select_the_basis(server, db):
    def level(handle):
        handle.pull("p", 1)
        sent = server.reads[-1].read_level
        return sent.at_least_t or sent.WhichOneof("level")

    assert level(db.with_read_level("session")) == "at_least_t"
    assert [level(db.with_read_level(timedelta(hours=1))) for _ in range(2)] == ["linearizable", 9]
    assert [level(each) for each in (db, db.history(), db.at_least(f"{PREFIX}.99"))] == ["linearizable"] * 3
    db = db.with_read_level("session")
    assert [level(db.at_least(token)) for token in (f"{PREFIX}.99", None, "", f"{PREFIX}.1")] == [99, 9, 9, 9]
    assert level(db.with_read_level(timedelta(0))) == "linearizable"
    assert level(db.with_read_level("linearizable").history()) == level(db.at_least("1" * 32 + ".1")) == "linearizable"
    for token in ("x", f"{PREFIX}.1\n", f"{PREFIX}.-1", f"{PREFIX}.1.f", f"{PREFIX}.{2**64}", f"{PREFIX.upper()}.1"):
        with pytest.raises(annalsdb.Incorrect, match="INVALID_ARGUMENT"):
            db.at_least(token)


def test_a_rollback_lowers_the_session_to_what_was_seen_during_the_call(server, db):
    db._source.note(Basis(BASIS["incarnation"], 30, 1))
    db._source.note(Basis(BASIS["incarnation"], 29, 2))
    server.replays = False
    server.on_commit = lambda: db._source.note(Basis(BASIS["incarnation"], 6, 3))
    db.transact([])
    assert db.read_token == f"{PREFIX}.6.{3:016x}"
    db.with_read_level("session").pull("p", 1)
    assert (server.reads[-1].read_level.at_least_t, server.reads[-1].seen_mark) == (6, 3)


def test_a_read_outlasts_a_server_that_is_behind(server, db):
    server.errors = [status("BASIS_NOT_REACHED", "unavailable")] * 3
    assert db.pull("p", 1) == 0


@pytest.mark.parametrize(
    "call",
    [
        lambda db: db.transact([]),
        lambda db: db.pull("p", 1),
        lambda db: db.run_transaction(lambda tx: tx.query("q").all()),
    ],
)
def test_a_read_within_the_maximum_staleness_includes_what_an_error_has_shown(server, db, call):
    stale = db.with_read_level(timedelta(hours=1))
    stale.pull("p", 1)
    for token in (f"{PREFIX}.20", f"{PREFIX}.15", "malformed"):
        server.errors = [status("UNIQUE_CONFLICT", "conflict", read_token=token)]
        with pytest.raises(annalsdb.Conflict):
            call(db)
    stale.pull("p", 1)
    assert server.reads[-1].read_level.at_least_t == 20


@pytest.mark.parametrize("call", [lambda db: db.transact([]), lambda db: db.run_transaction(write_async)])
def test_a_cancelled_commit_keeps_its_exception_and_names_its_transaction(server, call):
    received, released = threading.Event(), threading.Event()
    server.on_commit = lambda: (received.set(), released.wait(30))

    async def commit(db):
        with pytest.raises(asyncio.CancelledError) as raised:
            await call(db)
        return raised.value.tx_id

    async def main():
        async with annalsdb.AsyncClient(server.pool(grpc.aio)) as client:
            task = asyncio.create_task(commit(client.database("db")))
            assert await asyncio.to_thread(received.wait, 30)
            task.cancel()
            return await task

    try:
        assert asyncio.run(main()) == UUID(bytes=server.commits[0].tx_id)
    finally:
        released.set()


async def write_async(tx):
    write(tx)


def test_ctrl_c_during_a_commit_names_its_transaction(server, db, request):
    # A process that runs in the background ignores the signal.
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    request.addfinalizer(lambda: signal.signal(signal.SIGINT, previous))
    released = threading.Event()
    server.on_commit = lambda: (interrupt_main(), released.wait(30))
    with pytest.raises(KeyboardInterrupt) as raised:
        db.transact([])
    released.set()
    assert raised.value.tx_id == UUID(bytes=server.commits[0].tx_id)


def test_a_conflict_waits_for_the_outcome_of_an_own_commit_that_is_in_flight(server, monkeypatch):
    received, released, sleep, tasks = threading.Event(), threading.Event(), asyncio.sleep, []

    def hold_first_commit():
        if len(server.commits) == 1:
            received.set()
            released.wait(30)
        elif len(server.commits) == 2:
            server.errors = [status("TX_CONFLICT", "conflict", conflicts="4 5")]

    async def main():
        async def function(tx):
            await tx.pull("p", 1)
            tasks.append(asyncio.create_task(db.transact([])))
            assert await asyncio.to_thread(received.wait, 30)
            write(tx)

        async with annalsdb.AsyncClient(server.pool(grpc.aio)) as client:
            db = client.database("db")
            await db.run_transaction(function)

    server.on_commit = hold_first_commit
    monkeypatch.setattr(asyncio, "sleep", lambda seconds: (released.set(), sleep(seconds))[1])
    with pytest.raises(annalsdb.Incorrect, match="NESTED_COMMIT"):
        asyncio.run(main())
