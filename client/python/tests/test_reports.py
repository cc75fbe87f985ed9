"""The steps of a report give the same results on our data frames as on those that are built from the same rows."""

import warnings
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import pytest

from annalsdb import BigInt, Client, Database, Edn, attribute, kw

pd, pl, _ = map(pytest.importorskip, ("pandas", "polars", "pyarrow"))

type Steps = dict[str, Callable[[Any], Any]]

TYPES = {"n": int, "at": datetime, "month": int, "shop": str, "price": Decimal, "qty": int}
TYPES |= {"weight": float, "paid": bool, "rate": "float", "kind": "keyword", "points": "bigint"}
OPTIONAL = list(TYPES)[3:]
COLUMNS = f"""[:find ?n ?at ?day ?month ?total {" ".join(f"?{name}" for name in OPTIONAL)} :in $ ?year
    :where [?s :sale/n ?n] [?s :sale/at ?at] [(year ?at) ?y] [(= ?y ?year)]
           [(date-trunc :day ?at "UTC") ?day] [?s :sale/month ?month]
           {" ".join(f"(optional [?s :sale/{name} ?{name}])" for name in OPTIONAL)} [(* ?price ?qty) ?total]
    :order-by ?n]"""
PULL = f"""[:find (pull ?s [{" ".join(f"[:sale/{name} :as :{name}]" for name in TYPES)}]) :in $ ?year
    :where [?s :sale/at ?at] [(year ?at) ?y] [(= ?y ?year)]]"""
FULL, GAPS, NO_AMOUNTS, NO_ROWS = YEARS = range(2021, 2025)

NUMBERS = ("price", "total", "qty", "weight", "rate", "points")
PANDAS: Steps = {
    "merge": lambda f: f.merge(pd.DataFrame({"shop": ["a", "b"], "city": ["x", "y"]}), on="shop", how="left"),
    "merge on times": lambda f: f.merge(pd.DataFrame({"day": [datetime(FULL, 1, 5, tzinfo=UTC)]}), on="day"),
    "merge on numbers": lambda f: f.merge(pd.DataFrame({"month": [1, 2], "goal": [5, 6]}), on="month"),
    "concat": lambda f: pd.concat([f, f], ignore_index=True),
    "csv": lambda f: f.to_csv(),
    "dropna": lambda f: f.dropna(),
    "describe": lambda f: f[["n", "month"]].describe(),
    "assignment": lambda f: [f.isetitem(0, f.n + 1), *(f.loc.__setitem__((f.n > 1, c), f[c]) for c in f), f][-1],
    "dt": lambda f: [f["at"].dt.month, f.day.dt.strftime("%Y-%m"), f.day.dt.day_name(), f.day.dt.date],
    "zone": lambda f: f["at"].dt.tz_convert("America/New_York").dt.floor("D"),
    "period": lambda f: f.day.dt.tz_localize(None).dt.to_period("M"),
    "date offset": lambda f: f.day + pd.DateOffset(months=1),
    "duration": lambda f: (f["at"] - f.day).dt.total_seconds(),
    "comparison with a date": lambda f: f[f.day >= "2021-02-01"],
    "loc by month": lambda f: f.set_index("day").sort_index().loc["2021-02":"2022-03"],
    "str": lambda f: [f.shop.str.upper(), f.shop.fillna("?"), f[f.shop != "a"], f.kind.value_counts()],
    "booleans": lambda f: [f.paid.sum(), f[f.paid.ne(True)], f.paid.fillna(False).astype(bool)],
}
PANDAS_BY_COLUMN: dict[str, Callable[[Any, str], Any]] = {
    "mean": lambda f, c: f[c].mean(),
    "sum": lambda f, c: f[c].sum(),
    "cumsum": lambda f, c: f[c].fillna(0).cumsum(),
    "arithmetic": lambda f, c: f[c].fillna(0) * f.n / 4,
    "filter": lambda f, c: [f[f[c] != 10], f[f[c] > 10]],
    "groupby": lambda f, c: f.groupby("month")[c].agg(["sum", "count"]),
    "mean of a group": lambda f, c: f.dropna(subset=c).groupby("shop")[c].mean(),
    "resample": lambda f, c: f.set_index("at")[c].resample("MS").sum(),
    "pivot": lambda f, c: f.pivot_table(index="month", columns="shop", values=c, aggfunc="sum", fill_value=0),
    "fillna": lambda f, c: [f[c].fillna(1000), f[c].fillna(Decimal("9.505") if c in ("price", "total") else 0.5)],
    "sort": lambda f, c: f.sort_values([c, "n"], ascending=False),
}
POLARS: Steps = {
    "join": lambda f: f.join(pl.DataFrame({"shop": ["a", "b"], "city": ["x", "y"]}), on="shop", how="left").sort("n"),
    "join on times": lambda f: f.join(pl.DataFrame({"day": [datetime(FULL, 1, 5, tzinfo=UTC)]}), on="day").sort("n"),
    "join on numbers": lambda f: f.join(pl.DataFrame({"month": [1, 2]}), on="month").sort("n"),
    "concat": lambda f: pl.concat([f, f]),
    "csv": lambda f: f.write_csv(),
    "dt": lambda f: f.select(pl.col("at").dt.month(), pl.col("day").dt.offset_by("1mo").dt.strftime("%Y-%m")),
    "zone": lambda f: f["at"].dt.convert_time_zone("America/New_York").dt.truncate("1d"),
    "comparison with a date": lambda f: f.filter(pl.col("day") >= datetime(FULL, 2, 1, tzinfo=UTC)),
    "str": lambda f: f.select(pl.col("shop").str.to_uppercase(), pl.col("kind").fill_null("?")),
    "booleans": lambda f: f.filter(pl.col("paid")),
}
POLARS_BY_COLUMN: dict[str, Callable[[Any, str], Any]] = {
    "mean": lambda f, c: f[c].mean(),
    "sum": lambda f, c: f[c].fill_null(0).sum(),
    "cum_sum": lambda f, c: f[c].fill_null(0).cum_sum(),
    "arithmetic": lambda f, c: f.select(pl.col(c) * pl.col("n") * 1000),
    "group_by": lambda f, c: f.group_by("month").agg(mean=pl.mean(c), count=pl.count(c)).sort("month"),
    "resample": lambda f, c: f.sort("at").group_by_dynamic("at", every="1mo").agg(pl.col(c).fill_null(0).sum()),
    "pivot": lambda f, c: f.pivot("shop", index="month", values=c, aggregate_function="max"),
    "fill_null": lambda f, c: f[c].fill_null(100_000),
    "sort": lambda f, c: f.sort(c, "n"),
}
for steps, by_column in (PANDAS, PANDAS_BY_COLUMN), (POLARS, POLARS_BY_COLUMN):
    steps |= {f"{name} {c}": lambda f, c=c, step=step: step(f, c) for name, step in by_column.items() for c in NUMBERS}


@pytest.fixture(scope="module")
def db(annals_client: Client) -> Iterator[Database]:
    db = annals_client.create_database("reports")
    db.declare([attribute(f"sale/{name}", kind) for name, kind in TYPES.items()])
    sales = []
    for year in YEARS[:-1]:
        for n, (shop, price) in enumerate([("a", "10"), ("a", "15"), ("b", "7"), ("b", "99"), ("c", "1")]):
            sale = {"n": n, "at": datetime(year, 1 + n // 2, 5, 3, 4, 5, 6000, UTC), "month": 1 + n // 2}
            amounts = [shop, Decimal(price), n + 8, n / 3, n % 2 == 0, n / 4, kw(f"k/{shop}"), BigInt(n * 7)]
            if year == FULL or (year == GAPS and n != 2):
                sale |= zip(OPTIONAL, amounts, strict=True)
            sales.append({f"sale/{name}": value for name, value in sale.items()})
    db.transact(sales)
    yield db
    annals_client.delete_database(db.name)


def plain(value: Any) -> Any:
    """Returns a result as lists, with one value for all kinds of missing ones. Numbers are compared by value."""
    if isinstance(value, pd.DataFrame):
        return plain([list(value.columns), list(value.index), value.to_numpy(object).tolist()])
    if isinstance(value, pd.Series):
        return plain([list(value.index), value.tolist()])
    if isinstance(value, pl.DataFrame):
        return plain([value.columns, value.rows()])
    if isinstance(value, pl.Series | list | tuple):
        return [plain(item) for item in value]
    return None if pd.isna(value) else value


def differences(steps: Steps, ours: Callable[[], Any], native: Callable[[], Any], *, has_types: bool) -> list[str]:
    """A native column without values has no type, so a step can fail on it. It must still work on ours."""
    found = []
    for name, step in steps.items():
        outcomes = []
        for frame in ours, native:
            try:
                with warnings.catch_warnings(action="ignore"):
                    outcomes.append(plain(step(frame())))
            except Exception as error:
                outcomes.append(error)
        got, expected = outcomes
        if isinstance(got, Exception) or (has_types if isinstance(expected, Exception) else got != expected):
            found.append(f"{name}: {got!r:.300} instead of {expected!r:.300}")
    return found


def native(db: Database, year: int, build: Callable[[Any], Any]) -> Any:
    """A frame that is built from no rows has no columns, so that year gets none of the rows of a full one."""
    frame = build(db.query(COLUMNS, FULL if year == NO_ROWS else year).dicts().all())
    return frame.head(0) if year == NO_ROWS else frame


@pytest.mark.parametrize("year", YEARS)
def test_pandas_frames_behave_like_native_ones(db: Database, year: int) -> None:
    rows, expected = db.query(COLUMNS, year), native(db, year, pd.DataFrame)
    assert differences(PANDAS, rows.to_pandas, expected.copy, has_types=year != NO_AMOUNTS) == []
    if year != NO_AMOUNTS:
        times = {name: expected[name].dt.as_unit("us") for name in ("at", "day")}  # pandas 2 has nanoseconds
        pd.testing.assert_frame_equal(rows.to_pandas(), expected.assign(**times))


@pytest.mark.parametrize("year", YEARS)
def test_polars_frames_behave_like_native_ones(db: Database, year: int) -> None:
    rows, expected = db.query(COLUMNS, year), native(db, year, pl.DataFrame)
    assert differences(POLARS, rows.to_polars, expected.clone, has_types=year != NO_AMOUNTS) == []
    if year != NO_AMOUNTS:
        # The server does not know the type of arithmetic on optional values.
        assert rows.to_polars().schema == expected.schema | ({"total": pl.Null} if year == NO_ROWS else {})


@pytest.mark.parametrize("query", [COLUMNS, PULL], ids=["columns", "pull"])
def test_a_quiet_year_has_the_types_of_a_busy_one(db: Database, query: str) -> None:
    full, gaps, no_amounts, no_rows = (db.query(query, year) for year in YEARS)
    assert no_rows.to_pandas().dtypes.to_dict() == full.to_pandas().dtypes.to_dict()
    assert no_amounts.to_pandas().dtypes.to_dict() == gaps.to_pandas().dtypes.to_dict()
    frames = [rows.to_polars() for rows in (no_rows, no_amounts, gaps, full)]
    assert pl.concat(frames, how="vertical_relaxed").schema == full.to_polars().schema
    assert pl.concat([frame.drop("total", strict=False) for frame in frames]).height == 15


def test_aggregates_and_windows_of_no_rows_have_types(db: Database) -> None:
    query = """[:find ?shop (sum ?qty) (avg ?qty) (sum ?total) (max ?day) (max ?rank) ?y :with ?s :in $ % ?year
        :where (sold ?s ?at) [(year ?at) ?y] [(= ?y ?year)] [(date-trunc :day ?at "UTC") ?day] [?s :sale/qty ?qty]
               [?s :sale/price ?price] [?s :sale/shop ?name] [(str ?name "!") ?shop] [(* ?price ?qty) ?total]
               [(over (rank) :order-by ?at) ?rank]]"""
    full, no_rows = (db.query(query, Edn("[[(sold ?s ?at) [?s :sale/at ?at]]]"), year) for year in (FULL, NO_ROWS))
    assert no_rows.to_polars().schema == full.to_polars().schema


def test_arithmetic_on_a_bigint_is_not_taken_for_a_long(db: Database) -> None:
    query = "[:find (sum ?more) :with ?s :where [?s :sale/n -1] [?s :sale/points ?points] [(inc ?points) ?more]]"
    assert db.query(query).to_polars().dtypes == [pl.Null]


def test_a_frame_with_gaps_can_be_written_back(db: Database) -> None:
    frame = db.query(COLUMNS, GAPS).to_pandas()[list(TYPES)].add_prefix("sale/")
    _, report = db.speculate(frame)
    assert sorted(x.v for x in report.datoms if x.a == "sale/qty") == [8, 9, 11, 12]
