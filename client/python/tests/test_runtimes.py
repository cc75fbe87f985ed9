"""Event loops, gevent, several clients and many open streams."""

import asyncio
import subprocess
import sys
from datetime import timedelta

import pytest

import annalsdb
from annalsdb import _calls, _sync

DOCS = '[:find ?e :where [?e :db/doc "new"]]'
GEVENT = f"""
from gevent import monkey; monkey.patch_all()
import sys, gevent, annalsdb
with annalsdb.connect(sys.argv[1], timeout=10) as client:
    db = client.database(sys.argv[2])
    subscription = db.subscribe({DOCS!r})
    subscription.next(10)
    waiting = [gevent.spawn(db.sync, 1) for _ in range(20)]
    gevent.spawn(db.transact, [{{"db/doc": "new"}}])
    assert [each.get() for each in waiting] == [1] * 20 and subscription.next(10).rows
"""
FORK = f"""
import os, signal, sys, annalsdb
with annalsdb.connect(sys.argv[1], timeout=10) as client:
    db = client.database(sys.argv[2])
    subscription = db.subscribe({DOCS!r})
    subscription.next(10)
    # Another thread may hold any of these at the moment of the fork.
    locks = [client._pool._lock, client._pool._connections[None]._lock, client._seen._lock]
    assert all([lock.acquire() for lock in locks])
    if not (child := os.fork()):
        signal.alarm(20)
        db.transact([{{"db/doc": "new"}}])
        try:
            subscription.next()
        except annalsdb.Interrupted as error:
            os._exit(0 if "after the fork" in error.hint else 1)
    for lock in locks:
        lock.release()
    assert os.waitpid(child, 0)[1] == 0 and subscription.next(20).rows
"""
EXIT = f"""
import asyncio, gc, sys, time, annalsdb
async def main():
    async with annalsdb.connect_async(sys.argv[1]) as client:
        subscriptions = [client.database(sys.argv[2]).subscribe({DOCS!r}) for _ in range(1000)]
        for subscription in subscriptions:
            await subscription.next(30)
        # A faster clock simulates a slow host, where the loop gets little done before a timer expires.
        asyncio.get_running_loop().time = lambda: time.monotonic() * int(sys.argv[3])
asyncio.run(main())
gc.collect()
"""


def test_a_client_outlives_its_event_loop(annals_server, annals_db):
    client = annals_server.connect_async()
    assert [asyncio.run(client.database(annals_db.name).transact([])).t for _ in range(3)] == [1, 2, 3]
    assert len(client._pool._connections) == 1
    asyncio.run(client.close())


def test_calls_yield_under_gevent(annals_server, annals_db):
    pytest.importorskip("gevent")
    subprocess.run([sys.executable, "-c", GEVENT, annals_server.profile, annals_db.name], check=True, timeout=60)


def test_a_thousand_subscriptions_block_no_call(annals_server, annals_db):
    async def main():
        async with annals_server.connect_async() as client:
            db = client.database(annals_db.name)
            subscriptions = [db.subscribe(DOCS) for _ in range(1000)]
            assert not any([(await each.next(30)).rows for each in subscriptions])
            await db.pipeline([[{"db/doc": "new"}]])
            assert await db.query(DOCS).all()
            assert all([(await each.next(30)).rows for each in subscriptions])

    asyncio.run(main())


@pytest.mark.parametrize("slowdown", ["1", "1000"])
def test_a_program_exits_after_closing_a_thousand_subscriptions(annals_server, annals_db, slowdown):
    command = [sys.executable, "-c", EXIT, annals_server.profile, annals_db.name, slowdown]
    subprocess.run(command, check=True, timeout=60)


def test_a_thousand_blocking_subscriptions_share_sessions(annals_server, annals_db):
    with annals_server.connect() as client:
        db, subscriptions = client.database(annals_db.name), []
        for _ in range(1000):
            subscriptions.append(db.subscribe(DOCS))
            assert len(client._pool.sessions) < 40
        assert not any(each.next(30).rows for each in subscriptions)
        subscriptions.pop().close()
        report = annals_db.transact([{"db/doc": "new"}])
        subscriptions.append(db.at_least(report.read_token).subscribe(DOCS))
        assert db.query(DOCS) and all(each.next(30).rows for each in subscriptions)
        for each in subscriptions:
            each.close()
        assert all(each._session.done for each in subscriptions)


def test_ended_streams_free_their_connection(annals_server, annals_db, monkeypatch):
    monkeypatch.setattr("annalsdb._connections._MAX_CALLS", 1)
    with annals_server.connect() as client:
        db = client.database(annals_db.name)
        for _ in range(2):
            db.pipeline([[]])
            next(db.follow(0))
        assert [len(connections.all) for connections in client._pool._connections.values()] == [1]


def test_results_beyond_the_limit_of_streams_are_fetched_in_chunks(annals_server, annals_db, monkeypatch):
    monkeypatch.setattr("annalsdb._pool._MAX_RESULT_STREAMS", 1)
    with annals_server.connect() as client:
        source = client.database(annals_db.name)._source
        reads = [source.query("[:find ?n :where [(range 50000) [?n ...]]]", [], None, None).whole() for _ in range(2)]
        for read in reads:
            read.method = _calls.READ  # As after a failover.
        results = [_sync._drive(client._pool, read) for read in reads]
        firsts = [next(result) for result in results]
        assert [read.method for read in reads] == [_calls.READ, _calls.READ_CHUNK]
        for first, result in zip(firsts, results, strict=True):
            assert sum(batch.chunk.row_count for batch in (first, *result)) == 50000
        assert not client._pool.result_streams


@pytest.mark.parametrize("level", ["session", "linearizable", timedelta(seconds=5)])
def test_another_client_reads_at_a_token(annals_server, annals_db, level):
    with annals_db.live() as session:
        report = session.transact([{"db/doc": "new"}])
    with annalsdb.connect(annals_server.profile, read_level=level) as client:
        db = client.database(annals_db.name).at_least(report.read_token)
        assert db.subscribe(DOCS).next(30).rows == db.query(DOCS).all() != []
        assert next(db.follow(0)).t == report.t and db.read_token.split(".")[:2] == report.read_token.split(".")[:2]
        assert db.speculate([])[1].read_token == ""


def test_a_forked_child_does_not_wait_for_the_threads_of_its_parent(annals_server, annals_db):
    subprocess.run([sys.executable, "-c", FORK, annals_server.profile, annals_db.name], check=True, timeout=60)
