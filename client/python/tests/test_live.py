"""Live sessions with real connections: what is specific to Python, and what the conformance suite cannot express."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing

import grpc
import pytest

import annalsdb
from annalsdb import _live, _live_async, _profile, attribute
from annalsdb._pool import Pool
from annalsdb._proto import live_pb2 as pb

NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]"
COUNT = "[:find (count ?e) . :where [?e :p/n]]"


@pytest.fixture
def db(annals_db):
    annals_db.transact([attribute("p/n", int)])
    annals_db.transact([{"p/n": 1}])
    return annals_db


@pytest.mark.parametrize("find", ["?n ?e", "[?n ...]", "?n .", "[?n ?e]", "?n ?e :keys n e", "[(pull ?e [*]) ...]"])
def test_rows_have_the_shape_of_the_query(db, find):
    query = f"[:find {find} :where [?e :p/n ?n]]"
    with db.subscribe(query) as subscription:
        assert subscription.next().rows == db.query(query).all() != []


def test_subscriptions_are_read_at_one_basis(db):
    with db.live() as session, ThreadPoolExecutor(1) as threads:
        numbers, count = session.subscribe(NUMBERS), session.subscribe(COUNT)
        writing = threads.submit(db.pipeline, ([{"p/n": n}] for n in range(2, 51)))
        for snapshot in session.subscribe(COUNT):
            first, second = session.current(numbers, count)
            assert (first.t, [len(first.rows)]) == (second.t, second.rows)
            if snapshot.rows == [50]:
                break
        writing.result()
        assert numbers.next().added == list(range(1, 51))


def test_the_rows_of_a_failing_query_raise_its_error(db):
    with db.subscribe("[:find ?x :where [_ :p/n ?n] [(dec ?n) ?d] [(quot 1 ?d) ?x]]") as subscription:
        snapshot = subscription.next()
    with pytest.raises(annalsdb.AnnalsError, match="DIVISION_BY_ZERO"):
        print(snapshot.rows)


def test_an_oversized_transaction_does_not_end_the_session(db):
    with db.live() as session:
        with pytest.raises(annalsdb.Busy, match="MESSAGE_TOO_LARGE"):
            session.transact([{"db/doc": "x" * (17 << 20)}])
        assert session.transact([]).t == 3


def test_a_timeout_leaves_the_subscription_open(db):
    with db.subscribe(NUMBERS) as subscription:
        subscription.next()
        with pytest.raises(annalsdb.Interrupted, match="DEADLINE_EXCEEDED"):
            subscription.next(timeout=0.01)
        db.transact([{"p/n": 2}])
        assert subscription.next().added == [2]


def test_closing_the_client_ends_a_loop_on_another_thread(annals_server, db):
    client, states, snapshots = annals_server.connect(), queue.Queue(), queue.Queue()
    subscription = client.database(db.name).live(on_state=states.put).subscribe(NUMBERS)
    with ThreadPoolExecutor(1) as threads:
        loop = threads.submit(lambda: [snapshots.put(snapshot) for snapshot in subscription])
        assert (states.get(timeout=60), snapshots.get(timeout=60).rows) == ("connected", [1])
        client.close()
        assert (len(loop.result()), states.get(timeout=60)) == (1, "closed")


def test_the_shortcut_closes_its_session(db):
    left, rejected = db.subscribe(NUMBERS), db.subscribe("[:find")
    for _ in left:
        break
    with pytest.raises(annalsdb.Incorrect):
        list(rejected)
    assert left._session.done and rejected._session.done


def test_follow_starts_at_its_call_or_at_a_position(db):
    log = db.follow()
    db.pipeline([[], []])
    t, datoms = handled = next(log)
    assert (t, len(datoms), next(db.follow(handled.position)).t) == (3, 1, 4)
    with pytest.raises(annalsdb.Incorrect, match="position is malformed"):
        db.follow("")
    with pytest.raises(annalsdb.Conflict, match="DIVERGED"):
        next(db.at_least("1" * 32 + ".1").follow(1))


def test_follow_starts_at_its_call_with_asyncio(annals_server, db):
    async def main():
        async with annals_server.connect_async() as client, aclosing(client.database(db.name).follow()) as log:
            report = await client.database(db.name).transact([])
            assert (await anext(log)).t == report.t

    asyncio.run(main())


def test_asyncio_leaves_no_task_behind(annals_server, db):
    async def main():
        async with annals_server.connect_async() as client:
            database = client.database(db.name)
            async with database.live() as session, aclosing(database.follow(2)) as log:
                numbers, count = session.subscribe(NUMBERS), session.subscribe(COUNT)
                report = await session.transact([{"p/n": 2}])
                assert [snapshot.rows for snapshot in await session.current(numbers, count)] == [[1, 2], [2]]
                assert (await anext(log)).t == report.t
            assert (session.state, [snapshot async for snapshot in numbers]) == ("closed", [])
            async with database.subscribe(NUMBERS) as subscription:
                assert (await subscription.next()).rows == [1, 2]
            if others := asyncio.all_tasks() - {asyncio.current_task()}:
                assert not (await asyncio.wait(others, timeout=60))[1]

    asyncio.run(main())


@pytest.fixture
def silent_pool(annals_server, monkeypatch):
    """Makes pools for a server that sends one update per stream, whose basis counts the streams, and then nothing."""

    def live(requests, context):
        ended = threading.Event()
        context.add_callback(ended.set)
        t = next(requests).open.database.read_level.at_least_t + 1
        yield pb.LiveResponse(advance={"incarnation": b"i" * 16, "basis_t": t})
        ended.wait(60)

    for module in (_live, _live_async):
        monkeypatch.setattr(module, "SILENCE_S", 0.1)
    method = grpc.stream_stream_rpc_method_handler(live, pb.LiveRequest.FromString, pb.LiveResponse.SerializeToString)
    handler = grpc.method_handlers_generic_handler("annals.v1.LiveService", {"Live": method})
    server = grpc.server(ThreadPoolExecutor(4), [handler])
    address = f"127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    server.start()
    profile = _profile.find(annals_server.profile, None, endpoints=None, ca=None, cert=None, key=None)
    yield lambda module: Pool(profile, 60, lambda *_: module.insecure_channel(address))
    server.stop(0).wait()


def test_a_silent_stream_is_replaced(silent_pool):
    states = queue.Queue()
    client = annalsdb.Client(silent_pool(grpc), "session")
    with client, client.database("db").live(on_state=states.put) as session:
        assert [states.get(timeout=60) for _ in range(3)] == ["connected", "reconnecting", "connected"]
        assert session._session._t >= 2


def test_a_silent_stream_is_replaced_with_asyncio(silent_pool):
    async def main():
        states = asyncio.Queue()
        async with annalsdb.AsyncClient(silent_pool(grpc.aio)) as client:
            client.database("db").live(on_state=states.put_nowait)
            return [await asyncio.wait_for(states.get(), 60) for _ in range(3)]

    assert asyncio.run(main()) == ["connected", "reconnecting", "connected"]
