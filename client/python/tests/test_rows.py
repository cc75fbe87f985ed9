"""A read runs when it is called, every iteration has the same rows, and rows that are never used cost nothing."""

import asyncio
import gc

import pytest

import annalsdb
from annalsdb import attribute

NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]"
TEXTS = "[:find ?n ?text :where [?e :p/n ?n] [?e :p/text ?text]]"
MISSPELT = "[:find ?e :where [?e :p/nmae]]"
COUNT = 1500


@pytest.fixture
def db(annals_db):
    annals_db.declare([attribute("p/n", int, unique="identity"), attribute("p/text", str)])
    annals_db.transact([{"p/n": 0}])
    return annals_db


@pytest.fixture
def large(db):
    """Its texts take several chunks."""
    db.transact([{"p/n": n, "p/text": f"{n:04}" * 500} for n in range(COUNT)])
    return db


def reads(db):
    return [db.query(NUMBERS), db.datoms("aevt", "p/n"), db.index_range("p/n"), db.log()]


def test_rows_do_not_include_a_later_write(db):
    expected, early = [rows.all() for rows in reads(db)], reads(db)
    for n in (1, 2):
        db.transact([{"p/n": n}])
        assert [rows.all() for rows in early] == expected


def test_every_iteration_of_a_large_result_reads_the_same_basis(large):
    rows = large.query(TEXTS)
    of_view = large.query("[:find ?n ?text :in $v :where [$v ?e :p/n ?n] [$v ?e :p/text ?text]]", large.since(0))
    assert rows._result._call.rest()
    for n in (COUNT, COUNT + 1):
        large.transact([{"p/n": n, "p/text": "later"}])
        assert [len(rows.all()), len(rows.dicts().all()), len(of_view.all())] == [COUNT] * 3
    assert all(x == y for x, y in zip(rows, rows, strict=True))


def test_a_mistake_is_raised_by_the_call(db):
    with pytest.raises(annalsdb.Incorrect, match="NOT_AN_ENTITY"):
        db.query(MISSPELT)


def test_unused_rows_hold_no_call(large):
    unused = [large.query(TEXTS) for _ in range(3)]
    assert (large._pool.open_calls(), large._pool.result_streams) == (0, set())
    assert all(unused)


@pytest.mark.parametrize("kind", ["transact", "pipeline", "live", "serializable"])
def test_an_asyncio_commit_does_not_overtake_a_slow_read(db, annals_async_db, monkeypatch, kind):
    collect = annalsdb._async._collect

    async def slow_reads(pool, call):
        await asyncio.sleep(0.2 if isinstance(call, annalsdb._calls.Read) else 0)
        return await collect(pool, call)

    async def commit(db, data):
        if kind == "live":
            async with db.live() as session:
                await session.transact(data)
        elif kind == "serializable":
            await db.run_transaction(lambda tx: tx.transact(data))
        else:
            await (db.transact(data) if kind == "transact" else db.pipeline([data]))

    async def main():
        early = reads(annals_async_db)
        await commit(annals_async_db, [{"p/n": 1}])
        return [await rows.all() for rows in early]

    monkeypatch.setattr(annalsdb._async, "_collect", slow_reads)
    expected = [rows.all() for rows in reads(db)]
    assert asyncio.run(main()) == expected


def test_an_asyncio_commit_waits_only_for_unused_rows_and_within_its_timeout(db, annals_async_db, monkeypatch):
    collect = annalsdb._async._collect

    async def stuck_reads(pool, call):
        return await (asyncio.Future() if isinstance(call, annalsdb._calls.Read) else collect(pool, call))

    async def main():
        rows = annals_async_db.query(NUMBERS)
        with pytest.raises(annalsdb.Interrupted, match="was not sent"):
            await annals_async_db.transact([{"p/n": 1}], timeout=0.05)
        reader = asyncio.create_task(rows.all())
        await asyncio.sleep(0)
        await annals_async_db.transact([{"p/n": 2}])
        reader.cancel()
        await asyncio.wait([reader])
        with pytest.raises(annalsdb.Interrupted, match="CANCELLED"):
            await rows.all()

    monkeypatch.setattr(annalsdb._async, "_collect", stuck_reads)
    asyncio.run(main())
    assert db.query(NUMBERS).all() == [0, 2]


def test_asyncio_rows_from_outside_an_event_loop_keep_their_basis(large, annals_async_db):
    rows = annals_async_db.query(TEXTS)
    for n in (COUNT, COUNT + 1):
        asyncio.run(annals_async_db.transact([{"p/n": n, "p/text": "later"}]))
        assert len(asyncio.run(rows.all())) == COUNT


def test_unused_asyncio_rows_log_nothing_and_end_with_their_client(large, annals_server, caplog):
    async def main():
        async with annals_server.connect_async() as client:
            db = client.database(large.name)
            db.query(MISSPELT), db.query(TEXTS)
            await db.transact([])
            assert (client._pool.open_calls(), client._pool.pending_reads.reads) == (0, set())
            db.query(TEXTS)
        assert not [task for task in asyncio.all_tasks() if task.get_name() == "annals-read"]

    asyncio.run(main())
    gc.collect()
    assert caplog.records == []
