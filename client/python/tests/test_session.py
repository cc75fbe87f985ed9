"""The state machine of a live session, against a model of the server."""

import random
import threading
from collections import Counter
from decimal import Decimal

import pytest

import annalsdb
from annalsdb import Keyword, _session, _snapshots
from annalsdb._encode import put
from annalsdb._follow import Follow
from annalsdb._freshness import Basis
from annalsdb._proto import live_pb2 as pb
from annalsdb._proto.common_pb2 import RESULT_SHAPE_COLLECTION
from annalsdb._proto.value_pb2 import Chunk
from annalsdb._requests import Seen, Source

INCARNATION = b"i" * 16
LOST = annalsdb.Unavailable("UNREACHABLE", "lost")
# Python considers the first five equal, and NaN unequal to itself.
VALUES = [1, 1.0, True, Decimal("1.0"), Decimal("1.00"), float("nan"), "a", Keyword("a"), b"a", {"k": ["a"]}, 2, 3]


def chunk(rows):
    message = Chunk(row_count=len(rows))
    for cells in zip(*rows, strict=True):
        column = message.columns.add().values
        for cell in cells:
            # The encoder leaves the type of a number to the server.
            if field := {int: "long_value", float: "double_value"}.get(type(cell)):
                column.values.add(**{field: cell})
            else:
                put(column.values.add(), cell)
    return message


def advance(t, **fields):
    return pb.LiveResponse(advance={"incarnation": INCARNATION, "basis_t": t}, **fields)


def bag(items):
    return Counter(map(repr, items))


def new_session(seen=None):
    session = _session.Session(Source("db", seen or Seen(), level="session"), 0, None)
    session.on_close = lambda: None
    return session


def edit_rows(rng, rows, reset):
    """Returns random new rows, and the change that leads to them."""
    rows, inserted = [] if reset else list(rows), []
    change = pb.LiveChange(id=1, reset=reset, header={"shape": RESULT_SHAPE_COLLECTION} if reset else None)
    for _ in range(rng.randrange(4)):
        at = rng.randint(0, len(rows))
        removed, new = rng.randint(0, min(len(rows) - at, rng.choice([1, 20]))), rng.choices(VALUES, k=rng.randrange(9))
        rows[at : at + removed] = new
        inserted += [[value] for value in new]
        change.splices.add(at=at, removed=removed, inserted=len(new))
    change.rows.CopyFrom(chunk(inserted))
    return rows, change


def edit_scope(rng, datoms, reset):
    """Returns random new datoms, as a set of entity and position in `VALUES`, and the change that leads to them."""

    def encoded(some):
        return chunk([[e, Keyword("a"), VALUES[v]] for e, v in some])

    datoms = set() if reset else datoms
    left = {e for e, _ in datoms if rng.random() < 0.05}
    kept = {(e, v) for e, v in datoms if e not in left}
    retracted = {datom for datom in sorted(kept) if rng.random() < 0.1}
    asserted = {(rng.randrange(4) * 251 + rng.randrange(3), rng.randrange(len(VALUES))) for _ in range(3)} - kept
    change = pb.LiveChange(id=2, reset=reset, left=left, retracted=encoded(retracted), asserted=encoded(asserted))
    return kept - retracted | asserted, change


def check_rows(snapshot, before, after):
    if snapshot is None:
        assert repr(before) == repr(after)
        return
    assert repr(snapshot.rows) == repr(after) != repr(before)
    assert (bag(snapshot.added), bag(snapshot.removed)) == (
        bag(after) - bag(before or []),
        bag(before or []) - bag(after),
    )


def check_scope(snapshot, before, after):
    def facts(datoms):
        return bag(annalsdb.Fact(e, Keyword("a"), VALUES[v]) for e, v in datoms)

    assert (snapshot is None) == (before == after)
    if snapshot:
        before = before or set()
        old, new = {e for e, _ in before}, {e for e, _ in after}
        assert list(snapshot.entities) == sorted(new)
        assert bag(fact for some in snapshot.entities.values() for fact in some) == facts(after)
        assert (bag(snapshot.added), bag(snapshot.removed)) == (facts(after - before), facts(before - after))
        assert (snapshot.entered, snapshot.left) == (sorted(new - old), sorted(old - new))


@pytest.mark.parametrize("seed", range(10))
def test_snapshots_follow_random_updates_and_broken_streams(seed, monkeypatch):
    monkeypatch.setattr(_snapshots, "_BLOCK_ROWS", 6)
    rng, session = random.Random(seed), new_session()
    messages = _session.query("q", []), _session.scope("s", [], None)
    entries = [session.subscribe(message, threading.Event()) for message in messages]
    session.open(threading.Event())
    published, received, basis = None, [None, None], 0
    for t in range(1, 150):
        rows, datoms = published or (None, None)
        for part in range(rng.randint(1, 3)):
            reset = part == 0 and (not published or rng.random() < 0.05)
            (rows, first), (datoms, second) = edit_rows(rng, rows, reset), edit_scope(rng, datoms, reset)
            first.resume_token = second.resume_token = b"%d" % t
            session.accept(pb.LiveResponse(changes=[first, second]))
        if rng.random() < 0.2:
            session.disconnected(LOST, True)
            request = session.open(threading.Event())[1]
            assert request.open.database.read_level.at_least_t == basis
            assert [message.resume_token for message in request.subscribe] == [b"%d" % basis if basis else b""] * 2
        else:
            session.accept(advance(t))
            published, basis = (rows, datoms), t
        for at, check in enumerate((check_rows, check_scope)):
            if published and rng.random() < 0.5:
                snapshot = session.poll_snapshot(entries[at])
                check(snapshot, received[at], published[at])
                assert snapshot is None or snapshot.t == basis
                received[at] = published[at]


def test_a_new_order_is_a_change_but_an_equal_reset_is_not():
    session = new_session()
    entry = session.subscribe(_session.query("q", []), threading.Event())
    session.open(threading.Event())

    def reset(*rows):
        change = pb.LiveChange(id=1, reset=True, splices=[{"inserted": len(rows)}], rows=chunk(rows))
        session.accept(advance(1, changes=[change]))
        return session.poll_snapshot(entry)

    assert reset([1], [2]).added == [(1,), (2,)]
    assert reset([1], [2]) is None
    swapped = reset([2], [1])
    assert (swapped.rows, swapped.added, swapped.removed) == ([(2,), (1,)], [], [])


def test_at_most_256_transactions_are_in_flight_and_are_resent_in_order():
    session = new_session()
    stream, _ = session.open(threading.Event())
    writes = [session.transact([{"n": n}], threading.Event()) for n in range(300)]
    ids = [write.message.tx_id for write in writes]
    assert [sent.tx_id for sent in session.poll_request(stream).transactions] == ids[:256]
    assert session.poll_request(stream) is None
    session.accept(advance(1, outcomes=[{"tx_id": ids[0], "committed": {"t": 1}}]))
    session.accept(pb.LiveResponse(outcomes=[{"tx_id": ids[1], "committed": {"t": 2}}]))
    assert [write.signal.is_set() for write in writes[:2]] == [True, False]
    session.disconnected(LOST, True)
    request = session.open(threading.Event())[1]
    assert request.open.database.incarnation == INCARNATION
    resent = [(sent.tx_id, sent.resent) for sent in request.transactions]
    assert resent == [*((tx_id, True) for tx_id in ids[1:256]), (ids[256], False)]
    session.close()
    assert session.outcome(writes[0]).t == 1
    assert Counter(write.outcome.code for write in writes[1:]) == {"UNKNOWN_OUTCOME": 256, "CANCELLED": 43}


def test_a_subscription_waits_for_the_writes_of_its_client():
    seen = Seen()
    session = new_session(seen)
    stream, _ = session.open(threading.Event())
    session.accept(advance(3))
    assert seen.newest("db") == Basis(INCARNATION, 3)
    seen.note("db", Basis(INCARNATION, 7))
    session.subscribe(_session.query("q", []), threading.Event())
    assert session.poll_request(stream).at_least_t == 7
    database = session.open(threading.Event())[1].open.database
    assert (database.seen_incarnation, database.read_level.at_least_t) == (INCARNATION, 7)


def test_a_subscription_does_not_wait_for_a_lost_basis():
    session = _session.Session(Source("db", Seen()), 0, None)
    session.open(threading.Event())
    session.accept(advance(30))
    session.disconnected(LOST, True)
    stream, request = session.open(threading.Event())
    assert request.open.database.read_level.HasField("linearizable") and not request.open.database.incarnation
    session.accept(advance(2))
    session.subscribe(_session.query("q", []), threading.Event())
    assert session.poll_request(stream).at_least_t == 2


@pytest.mark.parametrize("seed", range(10))
def test_follow_has_no_gap_or_repeat_across_broken_streams(seed):
    rng = random.Random(seed)
    log = [[t, e, Keyword("a"), e, t, True] for t in range(1, 30) for e in range(rng.randint(1, 6))]
    follow, received, rest = Follow(Source("db", Seen()), 0), [], []
    while len(received) < 29:
        if not rest or rng.random() < 0.3:
            request = follow.request()
            assert (request.seen.t, request.seen.mark) == (request.after_t, 3 * request.after_t)
            rest = [row for row in log if row[0] > request.after_t]
        count = rng.randrange(8)
        part, rest = rest[:count], rest[count:]
        through_t = rest[0][0] - 1 if rest else 29
        response = pb.FollowResponse(datoms=chunk(part), through_t=through_t, incarnation=INCARNATION)
        response.mark, response.marks[:] = 3 * through_t, sorted({3 * row[0] for row in part})
        received += follow.accept(response)
    assert [each.position for each in received] == [f"{INCARNATION.hex()}.{t}.{3 * t:016x}" for t in range(1, 30)]
    assert [[transaction.t, *datom] for transaction in received for datom in transaction.datoms] == log
