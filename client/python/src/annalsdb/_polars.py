"""Results to Polars, with the types that Polars itself gives the same rows."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import polars as pl
import pyarrow as pa

from annalsdb._arrow import Column

_DECIMAL_DIGITS = 38
_INTEGERS = ((pl.Int64, range(-(2**63), 2**63)), (pl.Int128, range(-(2**127), 2**127)))


def frame(columns: Sequence[Column]) -> Any:
    """Returns a `polars.DataFrame`. It converts without copying where Polars can."""
    return pl.DataFrame([_series(column).alias(column.name) for column in columns])


def _series(column: Column) -> Any:
    if column.array is None and all(x is None or isinstance(x, int | Decimal) for x in column.values()):
        return pl.Series([None if x is None else str(Decimal(x)) for x in column.values()], dtype=pl.String)
    array = column.required_array()
    for dtype, bounds in _INTEGERS if pa.types.is_decimal(array.type) else ():
        if (integers := column.as_integers(bounds)) is not None:
            return pl.Series(integers, dtype=dtype)
    if (supported := _supported(array.type)) != array.type:
        array = pa.array([_text(x, supported) for x in array.to_pylist()], supported)
    series = pl.Series(array)
    return series.cast(_native(series.dtype))


def _native(dtype: Any) -> Any:
    """A decimal has all digits, so that arithmetic and `fill_null` do not depend on those of its values."""
    if isinstance(dtype, pl.Struct):
        return pl.Struct({field.name: _native(field.dtype) for field in dtype.fields})
    if isinstance(dtype, pl.List):
        return pl.List(_native(dtype.inner))
    if isinstance(dtype, pl.Decimal):
        return pl.Decimal(_DECIMAL_DIGITS, dtype.scale)
    if isinstance(dtype, pl.Datetime):
        return pl.Datetime("us", "UTC")
    return pl.Float64 if dtype == pl.Float32 else dtype


def _supported(arrow_type: Any) -> Any:
    """Replaces what Polars has no type for by strings: UUIDs, and numbers with more than 38 digits."""
    if pa.types.is_struct(arrow_type):
        return pa.struct([field.with_type(_supported(field.type)) for field in arrow_type])
    if pa.types.is_list(arrow_type):
        return pa.list_(_supported(arrow_type.value_type))
    return pa.string() if arrow_type == pa.uuid() or pa.types.is_decimal256(arrow_type) else arrow_type


def _text(value: Any, target: Any) -> Any:
    if isinstance(value, dict):
        return {key: _text(item, target.field(key).type) for key, item in value.items()}
    if isinstance(value, list):
        return [_text(item, target.value_type) for item in value]
    return str(value) if value is not None and pa.types.is_string(target) else value
