"""Every value type gives a usable column in Arrow, pandas and Polars, also with nulls."""

from datetime import UTC, datetime
from decimal import Decimal, localcontext
from uuid import UUID

import pytest

from annalsdb import BigInt, Symbol, Uri, attribute, kw

pa, pd, pl = map(pytest.importorskip, ("pyarrow", "pandas", "polars"))

# Two values of each type, in ascending order.
VALUES = {
    "string": ["a", "é"],
    "long": [1, 2**60 + 1],
    "double": [0.5, 1.5],
    "boolean": [False, True],
    "keyword": [kw("a/a"), kw("a/b")],
    "symbol": [Symbol("a"), Symbol("b")],
    "uri": [Uri("a:a"), Uri("a:b")],
    "instant": [datetime(year, 1, 2, tzinfo=UTC) for year in (1500, 2026)],
    "uuid": [UUID(int=0), UUID(int=2**127)],
    "bytes": [b"a", b"b"],
    "bigdec": [Decimal("1.5"), Decimal("10.25")],
    "huge bigdec": [Decimal("1E+400"), Decimal("2E+400")],
    "bigint": [BigInt(1), BigInt(2**70)],
    "large bigint": [BigInt(10**50), BigInt(2 * 10**50)],
    "tuple": [(1, 2), (1, 3)],
    "mixed tuple": [("a", 1, UUID(int=1)), ("b", 2, UUID(int=2))],
}


def echo(db, values):
    return db.query("[:find ?n ?x :in [[?n ?x]]]", list(enumerate(values)))


@pytest.mark.parametrize("nulls", [[], [None]])
@pytest.mark.parametrize("name", VALUES)
def test_a_pandas_column_is_usable(annals_db, name, nulls):
    low, high = VALUES[name]
    frame = echo(annals_db, [high, low, *nulls]).to_pandas()
    assert frame.x.isna().sum() == len(nulls)
    assert list(frame.sort_values("x").n[:2]) == [1, 0]
    assert list(frame[frame.x == low].n) == [1]
    assert list(frame.groupby("x").n.sum()) == [1, 0]
    assert list(frame.merge(echo(annals_db, [low]).to_pandas(), on="x").n_x) == [1]
    assert str(low) in frame.to_csv()


@pytest.mark.parametrize("nulls", [[], [None]])
@pytest.mark.parametrize("name", VALUES)
def test_a_polars_column_is_usable(annals_db, name, nulls):
    low, high = VALUES[name]
    frame = echo(annals_db, [high, low, *nulls]).to_polars()
    assert frame["x"].null_count() == len(nulls)
    assert frame.sort("x", nulls_last=True)["n"].to_list()[:2] == [1, 0]
    assert frame.filter(pl.col("x") == pl.col("x").sort(nulls_last=True).first())["n"].to_list() == [1]
    assert frame.group_by("x").len().height == frame.height
    assert frame.join(frame.drop_nulls(), on="x").height == 2
    if not isinstance(low, tuple | bytes):  # Polars writes neither as CSV
        assert (str(low) if name == "uuid" else "\n") in frame.write_csv()


@pytest.mark.parametrize("name", [name for name in VALUES if name != "huge bigdec"])
def test_a_null_does_not_change_the_arrow_type(annals_db, name):
    assert echo(annals_db, [*VALUES[name], None]).to_arrow().schema == echo(annals_db, VALUES[name]).to_arrow().schema


@pytest.mark.parametrize("name", ["uuid", "bigdec", "instant", "mixed tuple"])
def test_a_chunk_may_have_only_nulls(annals_db, name):
    query = "[:find ?n ?pad ?x :in ?pad ?all :where [(range 3000) [?n ...]] [(get ?all ?n) ?t] [(untuple ?t) [?x]]]"
    rows = annals_db.query(query, "x" * 1000, [[None]] * 2999 + [[VALUES[name][0]]])
    assert rows.to_arrow().column("x").null_count == rows.to_polars()["x"].null_count() == 2999
    assert rows.to_pandas().x.dropna().tolist() == VALUES[name][:1]


def test_decimals_have_exact_running_totals(annals_db):
    large = Decimal("1" + "0" * 30 + ".01")
    with localcontext(prec=40):
        assert echo(annals_db, [large, large]).to_pandas().x.cumsum().iloc[1] == Decimal("2" + "0" * 30 + ".02")
    frame = echo(annals_db, [Decimal("9.50"), None, Decimal("8.25"), Decimal(1)]).to_pandas().sort_values("n")
    assert frame.x.dropna().cumsum().tolist() == [Decimal("9.50"), Decimal("17.75"), Decimal("18.75")]
    assert frame.x.dropna().cummin().iloc[1] == Decimal("8.25")
    frame = frame.fillna({"x": 0})
    assert frame.groupby(frame.n > 1).x.transform(pd.Series.cumsum).iloc[3] == Decimal("9.25")
    assert (frame.n * frame.x).cumsum().iloc[3] == (frame.x * frame.n).cumsum().iloc[3] == Decimal("19.50")


def test_integers_with_a_gap_are_never_rounded(annals_db):
    assert echo(annals_db, [2**53 + 1, None]).to_pandas().x.max() == 2**53 + 1
    query = "[:find ?name ?type :where [?e :db/ident ?name] (optional [?e :db/valueType ?type])]"
    assert annals_db.query(query).to_pandas().type.dtype == "Int64"


def test_a_single_pull_has_a_column_for_each_key(annals_db):
    types = {"p/n": int, "p/id": UUID, "p/key": (str, int), "p/unused": str, "p/boss": "ref"}
    annals_db.declare([*(attribute(*each) for each in types.items()), attribute("p/tags", str, many=True)])
    pattern = '[[:p/n :as "p/n"] [:p/id :as :id] :p/key (limit :p/tags 5) :p/unused ; a ] comment\n {:p/boss [:p/id]}]'
    query = f"[:find (pull ?e {pattern}) :where [?e :p/n]]"
    rows = annals_db.query(query)
    names = ["p/n", "id", "p/key", "p/tags", "p/unused", "p/boss"]
    assert list(rows.to_pandas()) == rows.to_polars().columns == names
    key = UUID(int=1)
    annals_db.transact(
        [{"db/id": "a", "p/n": 1, "p/id": key, "p/key": ("a", 1)}, {"p/n": 2, "p/boss": "a", "p/tags": ["x"]}]
    )
    rows = annals_db.query(query)
    frame = rows.to_pandas().sort_values("p/n").astype(object)
    assert frame.where(frame.notna(), None).to_dict("list") == dict(
        zip(
            names,
            [[1, 2], [key, None], [("a", 1), None], [None, ("x",)], [None] * 2, [None, {"p/id": key}]],
            strict=True,
        )
    )
    assert rows.to_polars().sort("p/n").rows() == [
        (1, str(key), {"0": "a", "1": 1}, None, None, None),
        (2, None, None, ["x"], None, {"p/id": str(key)}),
    ]
    assert rows.to_arrow().num_columns == 1
    assert list(annals_db.query("[:find (pull ?e [:p/n]) :keys p :where [?e :p/n]]").to_pandas()) == ["p"]
    assert annals_db.query("[:find (pull ?e [*]) :where [?e :db/ident]]").to_polars()["db/ident"].null_count() == 0


def test_only_pandas_takes_a_column_of_several_types(annals_db):
    rows = echo(annals_db, [1, "a"])
    assert set(rows.to_pandas().x) == {1, "a"}
    for convert in rows.to_arrow, rows.to_polars:
        with pytest.raises(TypeError, match="no single Arrow type"):
            convert()
