"""Python values as inputs, and empty results."""

from datetime import UTC, date, datetime
from decimal import Decimal
from enum import Enum
from uuid import UUID

import pytest

import annalsdb
from annalsdb import BigInt, Symbol, Uri, attribute, kw

MIDNIGHT = datetime(2026, 1, 2, tzinfo=UTC)


@pytest.fixture
def db(annals_db):
    annals_db.transact([attribute("p/n", int, unique="identity"), attribute("p/at", date), attribute("p/s", str)])
    return annals_db


@pytest.mark.parametrize("member", [Enum("ByValue", {"A": "a"}).A, Enum("ByName", "a b").a])
def test_dates_enums_unset_ids_and_pulled_maps_are_inputs(db, member):
    db.transact([{"db/id": None, "p/n": 1, "p/at": date(2026, 1, 2), "p/s": member}])
    entity = db.entity(("p/n", 1))
    assert db.pull("[:p/at :p/s]", entity) == {"p/at": MIDNIGHT, "p/s": "a"}
    db.transact([annalsdb.retract_entity(entity)])
    assert db.entity(entity["db/id"]) is None


def test_none_is_nil_in_inputs_and_columns_but_is_never_stored(db):
    assert db.query("[:find ?a ?b :in [[?a ?b]]]", [(1, None)]).all() == [(1, None)]
    assert db.query("[:find ?m . :in ?m]", {"a": None}).one() == {"a": None}
    with pytest.raises(annalsdb.Incorrect, match="nil is not a valid value for :p/s"):
        db.transact([{"p/s": None}])


def test_a_query_may_be_data(db):
    values = [
        None,
        'é"] \\ \n\0',
        True,
        -1,
        1e100,
        BigInt(2),
        Decimal("1E+3"),
        MIDNIGHT,
        UUID(int=1),
        kw("a/b"),
        Uri("a:b"),
    ]
    x = Symbol("?x")
    clause = [(Symbol("ground"), [values, {"k": None}]), x]
    for query in [kw("find"), x, kw("where"), clause], {"find": [x], "where": [clause]}:
        (found,) = db.query(query).one()
        with db.subscribe(query) as subscription:
            assert subscription.next().rows == [(found,)]
        assert (list(found[0]), found[1]) == (values, {"k": None})
        assert db.explain(query)


def test_an_empty_result_is_false_and_can_have_a_default(db):
    query = "[:find (sum ?n) . :where [_ :p/n ?n]]"
    total = db.query(query)
    assert not total and total.one(default=7) == 7
    db.transact([{"p/n": 0}])
    total = db.query(query)
    assert total and total.one(default=7) == 0


def test_a_hint_names_no_field_of_the_protocol(db):
    with pytest.raises(annalsdb.Incorrect) as raised:
        db.transact([{"first name": 1}])
    assert "dict key" in raised.value.hint


@pytest.mark.parametrize(("module", "make"), [("pandas", "DataFrame"), ("polars", "DataFrame"), ("pyarrow", "table")])
def test_frames_and_arrow_tables_are_rows(db, module, make):
    frame = getattr(pytest.importorskip(module), make)
    db.transact(frame({"p/n": [1, 2**60], "p/at": [datetime(2026, 1, 2), None], "p/s": [None, "b"]}))
    assert db.pull_many("[:p/at :p/s]", [("p/n", 1), ("p/n", 2**60)]) == [{"p/at": MIDNIGHT}, {"p/s": "b"}]
    joined = db.query("[:find ?x . :in $ [[?n ?x]] :where [_ :p/n ?n]]", frame({"n": [1, 3], "x": [0.5, 1.5]}))
    assert joined.all() == [0.5]


def test_scalars_of_frames_are_values(db):
    pandas, numpy = pytest.importorskip("pandas"), pytest.importorskip("numpy")
    for n, missing in enumerate([pandas.NA, pandas.NaT, numpy.datetime64("NaT", "ns")]):
        db.transact([{"p/n": n}])
        db.transact([annalsdb.cas(("p/n", n), "p/at", missing, numpy.datetime64("2026-01-02", "ns"))])
        assert db.entity(("p/n", n))["p/at"] == MIDNIGHT


@pytest.mark.parametrize(
    ("call", "built_in"),
    [
        (lambda db: db.entity(-1), ValueError),
        (lambda db: db.pull("[*]", 2**64), ValueError),
        (lambda db: db.entity(10**5000), ValueError),
        (lambda db: db.entity(1.5), TypeError),
        (lambda db: db.entity(("p/n", 1, 2)), ValueError),
        (lambda db: db.as_of(2**63), ValueError),
        (lambda db: db.sync(-1), ValueError),
        (lambda db: db.at_least(b"token"), TypeError),
        (lambda db: db.transact([{"p/at": datetime(2026, 1, 2)}]), ValueError),
        (lambda db: db.transact([{"p/s": object()}]), TypeError),
        (lambda db: db.query(None), TypeError),
        (lambda db: db.query([kw("find"), object()]), TypeError),
        (lambda db: db.query([kw("find"), Symbol("?a] [?b")]), ValueError),
        (lambda db: db.query({"find ?a": []}), ValueError),
    ],
)
def test_a_wrong_argument_is_an_annals_error_and_a_built_in_one(db, call, built_in):
    with pytest.raises(annalsdb.Incorrect) as raised:
        call(db)
    assert isinstance(raised.value, built_in)


def test_a_reference_declares_its_target(db):
    db.declare([attribute("p/owner", "ref", target="p/n", on_delete="reject")])
    db.transact([{"db/id": "a", "p/n": 1}, {"p/owner": "a"}])
    with pytest.raises(annalsdb.Conflict, match="ENTITY_REFERENCED"):
        db.transact([annalsdb.retract_entity(("p/n", 1))])
