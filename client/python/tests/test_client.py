"""What the shared conformance suite cannot express: the parts that are specific to Python."""

import asyncio
import pickle
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from uuid import uuid4

import grpc
import pytest

import annalsdb
from annalsdb import _profile, attribute, lookup
from annalsdb._decode import column
from annalsdb._encode import Value, put
from annalsdb._proto.value_pb2 import Column

NUMBERS = "[:find ?n :where [_ :p/n ?n]]"


@pytest.fixture
def db(annals_db):
    annals_db.transact([attribute("p/n", int, unique="identity"), attribute("p/next", "ref")])
    return annals_db


def test_a_transaction_id_commits_once(db):
    tx_id = uuid4()
    assert db.transact([{"p/n": 1}], tx_id=tx_id) == db.transact([{"p/n": 1}], tx_id=tx_id)


@pytest.mark.parametrize("has_memfd", [True, False])
def test_arguments_can_be_pem_text(annals_server, monkeypatch, has_memfd):
    if not has_memfd:
        monkeypatch.delattr("os.memfd_create", raising=False)
    saved = _profile.read(annals_server.profile)
    texts = {"ca": saved["ca"].read_text(), "cert": saved["cert"].read_bytes(), "key": saved["key"].read_text()}
    with annalsdb.connect(endpoints=saved["endpoints"], **texts) as client:
        assert client.whoami().principal.startswith("cert:")
    assert repr(_profile.find(None, None, endpoints="a:1", **texts)).count("(PEM text)") == 3


def test_no_exception_in_the_chain_holds_a_key(annals_server, tmp_path, monkeypatch):
    saved = _profile.read(annals_server.profile)
    key = saved["key"].read_text()
    lines = key.splitlines()

    def check(*profile, **arguments):
        with pytest.raises(annalsdb.AnnalsError) as caught:
            annalsdb.connect(*profile, **arguments)
        error = caught.value
        while error:
            assert lines[2][:16] not in "".join([repr(error), *traceback.format_exception(error)])
            error = error.__cause__ or error.__context__

    for value in ("\n".join(lines[:3]), "".join(lines[1:-1]), f"{lines[2]}\0", tmp_path / key):
        check(value)
        for name in saved:
            check(**saved | {name: value})
    check(**saved, access_key=key)
    (tmp_path / "latin1.toml").write_bytes(f"# é\nkey = {key!r}".encode("latin-1"))
    check(tmp_path / "latin1.toml")
    monkeypatch.setenv("ANNALS_ACCESS_KEY_FILE", key)
    check(annals_server.profile)


def test_equal_sets_are_encoded_alike():
    first, second = Value(), Value()
    assert list({0, 8}) != list({8, 0})
    put(first, {0, 8})
    put(second, {8, 0})
    assert first.SerializeToString() == second.SerializeToString()


@pytest.mark.parametrize("first", [-62135596800000, -1000, 1700000000123, 253402300799999 - 299 * 7654321])
def test_long_columns_of_instants_are_exact(first):
    millis = [first + n * 7654321 for n in range(300)]
    epoch = datetime(1970, 1, 1, tzinfo=UTC)
    assert column(Column(instants={"millis": millis})) == [epoch + timedelta(milliseconds=m) for m in millis]


def test_an_infinite_timeout_does_not_expire(annals_server, db):
    assert db.query(NUMBERS, timeout=float("inf")).all() == []
    with annalsdb.connect(annals_server.profile, timeout=None) as client:
        assert client.database(db.name).sync() == 1


def test_pairs_are_lookup_refs_and_views_are_arguments(db):
    before = db.transact([{"p/n": 1}, {"p/n": 2}]).t
    db.transact([{"db/id": ("p/n", 1), "p/next": lookup("p/n", 2)}, annalsdb.add("new", "p/n", 3)])
    assert db.pull("[{:p/next [:p/n]}]", ("p/n", 1)) == {"p/next": {"p/n": 2}}
    assert db.datoms("eavt", ("p/n", 2), "p/n").one().v == 2
    added = "[:find ?n . :in $ $old :where [?e :p/n ?n] ($old not [?e :p/n])]"
    assert db.query(added, db.as_of(before)).one() == 3


def test_one_needs_exactly_one_row(db):
    assert db.query(NUMBERS).first() is None
    db.transact([{"p/n": 1}, {"p/n": 2}])
    rows = db.query(NUMBERS)
    assert rows.all() == [(1,), (2,)]
    with pytest.raises(LookupError):
        rows.one()


def test_a_failed_pipeline_reports_what_was_committed(db):
    with pytest.raises(annalsdb.Incorrect) as raised:
        db.pipeline([{"p/n": n if n != 1030 else "text"}] for n in range(1040))
    assert raised.value.committed == len(db.query(NUMBERS).all()) == 1030
    assert pickle.loads(pickle.dumps(raised.value)).hint == raised.value.hint


def test_a_pipeline_sends_while_its_source_waits_on_the_calling_thread(db):
    def source():
        assert threading.current_thread() is threading.main_thread()
        yield [{"p/n": 1}]
        assert db.sync(2) == 2
        yield [{"p/n": 2}]
        raise KeyError

    with pytest.raises(KeyError):
        db.pipeline(source())
    assert db.query(NUMBERS).all() == [(1,), (2,)]


@pytest.mark.parametrize("value", [datetime(2026, 1, 1), object()])
def test_ambiguous_values_are_rejected(db, value):
    with pytest.raises((ValueError, TypeError)):
        db.transact([{"p/n": value}])


def test_cancelling_a_task_leaves_the_client_usable(annals_server, db):
    slow = "[:find (count-distinct ?c) :where [(range 30000) [?a ...]] [(range 30000) [?b ...]] [(* ?a ?b) ?c]]"

    async def main():
        async with annals_server.connect_async() as client:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(client.database(db.name).query(slow).all(), 0.1)
            assert await client.database(db.name).query(NUMBERS).all() == []

    asyncio.run(main())


def test_profiles_as_editors_save_them(annals_server):
    copy = annals_server.profile.with_name("copy.toml")
    text = annals_server.profile.read_text()
    copy.write_bytes(text.replace("\n", "\r\n").encode("utf-8-sig"))
    with annalsdb.connect(copy) as client:
        assert "absent" not in client.list_databases()
    copy.write_text(text, "utf-16")
    with pytest.raises(annalsdb.Incorrect, match=r"copy\.toml"):
        annalsdb.connect(copy)


def test_only_a_certificate_argument_overrides_the_access_key_variable(annals_server, monkeypatch):
    monkeypatch.setenv("ANNALS_ACCESS_KEY", "key:hidden")
    with annals_server.connect() as client:
        assert client.whoami().principal.startswith("cert:")
    with annalsdb.connect(annals_server.profile) as client, pytest.raises(annalsdb.Forbidden):
        assert "hidden" not in repr(vars(client._pool))
        client.whoami()


def test_an_asynchronous_key_callback_is_awaited_within_the_timeout(annals_server):
    async def fails():
        raise KeyError

    async def cause(callback):
        async with annalsdb.connect_async(annals_server.profile, access_key=callback, timeout=0.2) as client:
            with pytest.raises(annalsdb.Forbidden) as raised:
                await client.whoami()
        return type(raised.value.__cause__)

    assert asyncio.run(cause(fails)) is KeyError
    assert asyncio.run(cause(lambda: asyncio.Event().wait())) is asyncio.TimeoutError


def test_an_untrusted_server_is_reported_as_such(annals_server):
    with (
        annalsdb.testing.DevServer() as other,
        annalsdb.connect(annals_server.profile, ca=other.profile.parent / "pki/ca.pem") as client,
        pytest.raises(annalsdb.Forbidden),
    ):
        client.list_databases()


def test_arrow_has_the_same_values_as_rows(annals_db):
    pytest.importorskip("polars")
    now = datetime(2026, 1, 2, tzinfo=UTC)
    row = {"s": "é", "n": 2**60, "f": 1.5, "b": True, "d": Decimal("1.50"), "i": now, "u": uuid4(), "y": b"\xff"}
    annals_db.transact([attribute(f"p/{name}", type(value)) for name, value in row.items()])
    find = " ".join(f"?{name}" for name in row)
    query = f"[:find {find} :with ?e :where {' '.join(f'[?e :p/{x} ?{x}]' for x in row)}]"
    assert annals_db.query(query).to_arrow().shape == (0, len(row))
    annals_db.transact([{f"p/{name}": value for name, value in row.items()}] * 50 + [{"p/s": "only"}])
    rows = annals_db.query(query)
    assert rows.to_arrow().to_pylist() == rows.dicts().all() == [row] * 50
    assert rows.to_pandas().shape == rows.to_polars().shape == (50, len(row))
    pulled = annals_db.query("[:find (pull ?e [:p/s :p/n]) :where [?e :p/s]]").to_arrow()
    assert {"p/s": "only", "p/n": None} in pulled.column(0).to_pylist()


def test_calls_carry_the_trace_context(annals_server):
    trace = pytest.importorskip("opentelemetry.trace")
    headers = {}

    class Recorder(grpc.GenericRpcHandler):
        def service(self, details):
            headers.update(details.invocation_metadata)

    pair = [(annals_server.profile.parent / f"pki/peer-1.{suffix}").read_bytes() for suffix in ("key", "pem")]
    server = grpc.server(ThreadPoolExecutor(1), [Recorder()])
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
    server.start()
    with (
        annalsdb.connect(annals_server.profile, endpoints=f"127.0.0.1:{port}") as client,
        trace.use_span(trace.NonRecordingSpan(trace.SpanContext(trace_id=1, span_id=2, is_remote=False))),
        pytest.raises(annalsdb.Unsupported),
    ):
        client.list_databases()
    server.stop(None)
    assert headers["traceparent"] == f"00-{1:032x}-{2:016x}-00"
