"""Results to pandas."""

import operator
from collections.abc import Callable, Sequence
from decimal import MAX_PREC, Context, Decimal, localcontext
from typing import Any

import pandas as pd
import pyarrow as pa

from annalsdb._arrow import Column

_LONG_DIGITS = 18
_STEPS: dict[str, Callable[[Decimal, Decimal], Decimal]] = {
    "cumsum": operator.add,
    "cumprod": operator.mul,
    "cummin": min,
    "cummax": max,
}


class Decimals(pd.arrays.ArrowExtensionArray):  # type: ignore[misc]
    """Adds the cumulative operations, which Arrow lacks for decimals. Derived arrays keep this class."""

    def _accumulate(self, name: str, *, skipna: bool = True, **options: Any) -> Any:
        if name in _STEPS and pa.types.is_decimal(self.dtype.pyarrow_dtype):
            return self._running(name, [0] * len(self), skipna)
        return super()._accumulate(name, skipna=skipna, **options)

    def _groupby_op(self, *, how: str, ids: Any, **options: Any) -> Any:
        if how in _STEPS and pa.types.is_decimal(self.dtype.pyarrow_dtype):
            return self._running(how, ids.tolist(), options.get("skipna", True))
        return super()._groupby_op(how=how, ids=ids, **options)

    def __rmul__(self, other: Any) -> Any:
        """Python prefers the right operand if it overrides this method, so `quantity * price` keeps the class too."""
        return super().__rmul__(other)

    def _running(self, name: str, groups: list[int], skipna: bool) -> Any:
        """The group of a row without a key is negative."""
        step = _STEPS[name]
        totals: dict[int, Decimal | None] = {}
        results: list[Decimal | None] = []
        with localcontext(Context(MAX_PREC)):
            for group, value in zip(groups, pa.array(self).to_pylist(), strict=True):
                if group < 0 or (value is None and skipna):
                    results.append(None)
                    continue
                if value is not None and group in totals:
                    total = totals[group]
                    value = None if total is None else step(total, value)
                totals[group] = value
                results.append(value)
        return Decimals(pa.array(results, None if any(x is not None for x in results) else self.dtype.pyarrow_dtype))


def frame(columns: Sequence[Column]) -> Any:
    """Returns a `pandas.DataFrame`."""
    result = pd.DataFrame(dict(enumerate(map(_series, columns))), copy=False)
    result.columns = [column.name for column in columns]  # which need not be distinct
    return result


def _series(column: Column) -> Any:
    """Keeps the Arrow type where it can, because NumPy would turn a column of ids with a null into rounded floats."""
    array = column.array
    if array is None or _needs_objects(column):
        return pd.Series([_hashable(value) for value in column.values()], dtype=object)
    return pd.Series(Decimals(array) if pa.types.is_decimal(array.type) else pd.arrays.ArrowExtensionArray(array))


def _needs_objects(column: Column) -> bool:
    """In Arrow's types, pandas cannot compare UUIDs, tuples, or integers beyond 64 bits."""
    arrow_type = column.array.type
    if pa.types.is_decimal(arrow_type):
        return arrow_type.precision > _LONG_DIGITS and any(isinstance(value, int) for value in column.values())
    if _has_uuids(arrow_type):
        return True
    # A tuple arrives as a list if it is in a pull, or in a column with a nil.
    kinds = (list, tuple) if column.array.null_count else tuple
    return pa.types.is_nested(arrow_type) and (column.is_pulled or any(isinstance(x, kinds) for x in column.values()))


def _has_uuids(arrow_type: Any) -> bool:
    return arrow_type == pa.uuid() or any(_has_uuids(arrow_type.field(at).type) for at in range(arrow_type.num_fields))


def _hashable(value: Any) -> Any:
    return tuple(map(_hashable, value)) if type(value) is list else value
