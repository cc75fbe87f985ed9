"""Commits from inside the function of a transaction, and functions of the wrong kind. See also the shared cases."""

import asyncio
import warnings
from contextvars import Context

import pytest

import annalsdb
from annalsdb import AsyncDatabase, AsyncTx, Database, Tx, attribute
from annalsdb.testing import DevServer

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")

NUMBERS = "[:find [?n ...] :with ?e :where [?e :p/n ?n]]"


@pytest.fixture
def db(annals_db: Database) -> Database:
    annals_db.declare([attribute("p/n", int)])
    return annals_db


@pytest.mark.parametrize("path", ["session", "other client", "declare", "pipeline"])
def test_a_conflict_with_an_own_commit_ends_the_retries(annals_server: DevServer, db: Database, path: str) -> None:
    def function(tx: Tx) -> None:
        runs.append(tx.query(NUMBERS).all())
        commits[path]()
        tx.transact([{"p/n": 2}])

    runs: list[object] = []
    with db.live() as session, annals_server.connect() as other:
        commits = {
            "session": lambda: session.transact([{"p/n": 1}]),
            "other client": lambda: other.database(db.name).transact([{"p/n": 1}]),
            "declare": lambda: db.declare([attribute("p/new", int)]),
            "pipeline": lambda: db.pipeline([[{"p/n": 1}]], on_report=id),
        }
        with pytest.raises(annalsdb.Incorrect, match="NESTED_COMMIT") as raised:
            db.run_transaction(function)
    assert (len(runs), raised.value.details) == (1, {"t": "2"})


def test_a_harmless_commit_gets_one_warning(db: Database) -> None:
    def function(tx: Tx) -> None:
        if not tx.query(NUMBERS):
            Context().run(db.transact, [{"p/n": 1}])
        db.transact([])
        tx.transact([{"p/n": 2}])

    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        db.run_transaction(function)
    assert [(each.category, each.filename) for each in caught] == [(RuntimeWarning, __file__)]
    assert db.sync() == 5


def test_a_task_that_is_not_awaited_is_not_repeated(db: Database, annals_async_db: AsyncDatabase) -> None:
    async def function(tx: AsyncTx) -> None:
        await tx.query(NUMBERS).all()
        tasks.append(asyncio.create_task(annals_async_db.transact([{"p/n": 1}])))
        await asyncio.sleep(0)
        await annals_async_db.sync(2)
        tx.transact([{"p/n": 2}])

    tasks: list[object] = []
    with pytest.raises(annalsdb.Incorrect, match="NESTED_COMMIT"):
        asyncio.run(annals_async_db.run_transaction(function))
    assert db.query(NUMBERS).all() == [1]


def test_a_task_that_outlives_the_attempt_is_not_nested(db: Database, annals_async_db: AsyncDatabase) -> None:
    async def later(ended: asyncio.Event) -> None:
        await ended.wait()
        await annals_async_db.transact([{"p/n": 1}])

    async def main() -> None:
        async def function(_: AsyncTx) -> asyncio.Task[None]:
            return asyncio.create_task(later(ended))

        ended = asyncio.Event()
        task = await annals_async_db.run_transaction(function)
        ended.set()
        await task

    asyncio.run(main())
    assert db.query(NUMBERS).all() == [1]


def test_a_buffered_write_can_be_awaited(db: Database, annals_async_db: AsyncDatabase) -> None:
    async def function(tx: AsyncTx) -> object:
        await tx.transact([{"p/n": 1}])
        return tx.transact([{"p/n": 2}])

    assert asyncio.run(annals_async_db.run_transaction(function)) is None
    assert sorted(db.query(NUMBERS)) == [1, 2]


def test_a_function_of_the_wrong_kind_is_rejected(db: Database, annals_async_db: AsyncDatabase) -> None:
    def generator(tx: Tx) -> object:
        yield tx.transact([{"p/n": 1}])

    async def async_generator(tx: AsyncTx) -> object:
        yield tx.transact([{"p/n": 1}])

    def blocking(tx: AsyncTx) -> None:
        tx.transact([{"p/n": 1}])

    for function in (generator, async_generator, asyncio.sleep):
        with pytest.raises(annalsdb.Incorrect) as raised:
            db.run_transaction(function)
        assert isinstance(raised.value, TypeError)
    for function in (generator, async_generator, blocking):
        with pytest.raises(annalsdb.Incorrect) as raised:
            asyncio.run(annals_async_db.run_transaction(function))
        assert isinstance(raised.value, TypeError)
    assert list(db.run_transaction(lambda tx: (n for n in tx.query(NUMBERS).all()))) == []


def test_an_aborted_preview_advances_the_basis_to_its_snapshot(annals_server: DevServer, db: Database) -> None:
    def function(tx: Tx) -> None:
        tx.transact([{"p/n": 1}])
        raise KeyError(tx.preview())

    with annals_server.connect() as client:
        with pytest.raises(KeyError):
            client.database(db.name).run_transaction(function)
        assert client.database(db.name).read_token.split(".")[:2] == db.read_token.split(".")[:2]
