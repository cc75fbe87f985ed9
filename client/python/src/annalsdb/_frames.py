"""Data frames and their values as plain Python values. It uses only the packages that the application has imported."""

import sys
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any


def is_frame(value: Any) -> bool:
    """Whether `value` is a table of pandas, Polars or Arrow."""
    return _is(value, "pandas", "DataFrame") or _is(value, "polars", "DataFrame") or _is(value, "pyarrow", "Table")


def is_missing(value: Any) -> bool:
    """Whether `value` is `None`, or `NA` or `NaT` of pandas."""
    return value is None or type(value).__name__ in ("NAType", "NaTType")


def rows(frame: Any) -> Iterator[list[Any]]:
    """Yields the rows of a frame, with `None` for a missing cell. A timestamp without a time zone is in UTC."""
    if _is(frame, "pandas", "DataFrame"):
        columns = [_cells(column) for _, column in frame.items()]
    elif _is(frame, "polars", "DataFrame"):
        columns = [column.to_list() for column in frame.get_columns()]
    else:
        columns = [column.to_pylist() for column in frame.columns]
    for row in zip(*columns, strict=True):
        yield [x.replace(tzinfo=UTC) if isinstance(x, datetime) and not x.tzinfo else x for x in row]


def entities(frame: Any) -> Iterator[dict[str, Any]]:
    """Yields an entity map for each row that has a value, without its missing cells."""
    names = list(frame.column_names if _is(frame, "pyarrow", "Table") else frame.columns)
    if len(set(names)) < len(names):
        raise ValueError(f"the columns of a data frame must be distinct attributes, but they are {names}")
    for row in rows(frame):
        if entity := {name: cell for name, cell in zip(names, row, strict=True) if cell is not None}:
            yield entity


def _cells(column: Any) -> list[Any]:
    """Returns a column of pandas. Whole floats with gaps are integers again, which also fit a double attribute."""
    cells = [None if missing else cell for cell, missing in zip(column.tolist(), column.isna(), strict=True)]
    were_integers = column.dtype == "float64" and column.hasnans
    if were_integers and all(x is None or (x.is_integer() and abs(x) <= 2**53) for x in cells):
        return [None if x is None else int(x) for x in cells]
    return cells


def _is(value: Any, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))
