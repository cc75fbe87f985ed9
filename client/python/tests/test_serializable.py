"""Serializable transactions, patches and converted inputs, against a server."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from contextvars import Context
from decimal import Decimal
from enum import Enum

import pytest

import annalsdb
from annalsdb import attribute, patch

GUESTS = "[:find [?g ...] :in $ ?room :where [?b :booking/room ?room] [?b :booking/guest ?g]]"
COUNTER = ("c/name", "hits")


@pytest.fixture
def db(annals_db):
    annals_db.transact([attribute("booking/room", int, index=True), attribute("booking/guest", int)])
    annals_db.transact([attribute("c/name", str, unique="identity"), attribute("c/n", int)])
    annals_db.transact([{"c/name": "hits", "c/n": 0}])
    return annals_db


def count(view):
    return view.pull("[:c/n]", COUNTER)["c/n"]


def set_count(n):
    return [annalsdb.add(COUNTER, "c/n", n)]


def commit_as_rival(db, data):
    with ThreadPoolExecutor(1) as thread:
        thread.submit(Context().run, db.transact, data).result()


def test_reads_and_patches_accept_an_id_as_text(db):
    text = str(db.entity(COUNTER)["db/id"])
    db.transact([patch(text, {"c/n": 1})])
    assert db.entity(text)["c/n"] == 1 and len(db.datoms("eavt", text).all()) == 2
    with pytest.raises(annalsdb.Incorrect, match="INVALID_ENTITY_ID"):
        db.transact([{"db/id": text, "c/n": 2}])


def test_concurrent_callers_book_a_room_once(db):
    all_have_read = threading.Barrier(8)

    def book(tx, guest):
        if tx.query(GUESTS, 1):
            return False
        all_have_read.wait(30)
        tx.transact([{"booking/room": 1, "booking/guest": guest}])
        return True

    with ThreadPoolExecutor(8) as threads:
        booked = list(threads.map(lambda guest: db.run_transaction(lambda tx: book(tx, guest)), range(8)))
    assert booked.count(True) == 1
    assert db.query(GUESTS, 1).all() == [booked.index(True)]


def test_concurrent_tasks_lose_no_update(annals_server, db):
    async def increment(tx):
        counter, _ = await asyncio.gather(tx.entity(COUNTER), tx.query(GUESTS, 1).all())
        tx.transact(set_count(counter["c/n"] + 1))

    async def main():
        async with annals_server.connect_async() as client:
            await asyncio.gather(*(client.database(db.name).run_transaction(increment) for _ in range(8)))

    asyncio.run(main())
    assert count(db.with_read_level("linearizable")) == 8


def test_a_transaction_reads_its_own_writes(db):
    def book(tx):
        assert tx.preview().tempids == {}
        before = tx.query(GUESTS, 1)
        tx.transact([{"db/id": "b", "booking/room": 1, "booking/guest": 7}])
        tx.transact([annalsdb.add(tx.preview().tempids["b"], "booking/guest", 8)])
        assert tx.query(GUESTS, 1).all() == [8]
        assert tx.datoms("aevt", "booking/guest").one().v == 8
        assert before.all() == db.query(GUESTS, 1).all() == []
        return tx

    report = db.run_transaction(book).report
    assert db.read_token.split(".")[:2] == report.read_token.split(".")[:2]
    assert db.entity(report.tempids["b"])["booking/guest"] == 8


def test_a_conflict_runs_the_function_again(db):
    seen = []

    def increment(tx):
        seen.append(count(tx))
        if len(seen) == 1:
            commit_as_rival(db, set_count(10))
        tx.transact(set_count(seen[-1] + 1))

    db.run_transaction(increment)
    assert (seen, count(db)) == ([0, 10], 11)


def test_the_deadline_raises_the_last_conflict(db):
    def always_conflicts(tx):
        commit_as_rival(db, set_count(count(tx) + 1))
        tx.transact(set_count(-1))

    with pytest.raises(annalsdb.Conflict, match="TX_CONFLICT") as raised:
        db.run_transaction(always_conflicts, timeout=0.1)
    assert raised.value.details["cause"] and "c/n" in raised.value.details["attribute"]
    assert count(db) > 0


def test_a_function_that_raises_commits_nothing(db):
    def fails(tx):
        tx.transact(set_count(1))
        raise ZeroDivisionError(count(tx))

    with pytest.raises(ZeroDivisionError, match="1"):
        db.run_transaction(fails)
    assert count(db) == 0


def test_a_caught_failed_read_commits_nothing(db):
    def catches(tx):
        tx.transact(set_count(count(tx) + 1))
        with suppress(annalsdb.Incorrect):
            tx.query("[:find ?e :where [?e :c/absent]]").all()

    with pytest.raises(annalsdb.Incorrect, match="c/absent"):
        db.run_transaction(catches)
    assert count(db) == 0


def test_patch_replaces_retracts_and_needs_the_entity(db):
    db.transact([attribute("c/tags", str, many=True)])
    db.transact([patch(COUNTER, {"c/tags": ["a", "b"]})])
    db.transact([patch(COUNTER, {"c/tags": {"b", "c"}, "c/n": None})])
    assert db.pull("[:c/tags :c/n]", COUNTER) == {"c/tags": ["b", "c"]}
    with pytest.raises(annalsdb.NotFound, match="ENTITY_NOT_FOUND"):
        db.transact([patch(("c/name", "absent"), {"c/n": 1})])


@pytest.mark.parametrize(
    ("value_type", "value", "stored"),
    [("keyword", Enum("Color", {"RED": "red"}).RED, "red"), (Decimal, 10.0, 10), ("float", 10.0, 10)],
)
def test_the_server_converts_to_the_type_of_the_attribute(db, value_type, value, stored):
    db.transact([attribute("c/value", value_type)])
    db.transact([annalsdb.add(COUNTER, "c/value", value)])
    assert db.entity(COUNTER)["c/value"] == stored


def test_an_id_from_a_url_names_its_entity(db):
    entity = str(db.entity(COUNTER)["db/id"])
    with pytest.raises(annalsdb.Incorrect, match="could be a tempid or an entity id"):
        db.transact([{"db/id": entity, "c/n": 5}])
    db.transact([annalsdb.patch(entity, {"c/n": 5})])
    assert count(db) == db.entity(entity)["c/n"] == 5


def test_a_pair_is_one_lookup_ref_among_many_references(db):
    db.transact([{"db/ident": "c/links", "db/valueType": "db.type/ref", "db/cardinality": "db.cardinality/many"}])
    db.transact([{"c/links": COUNTER}])
    assert db.query("[:find [?e ...] :where [_ :c/links ?e]]").all() == [db.entity(COUNTER)["db/id"]]
