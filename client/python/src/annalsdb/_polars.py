"""Results to Polars."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any

import polars as pl
import pyarrow as pa

from annalsdb._arrow import Column


def frame(columns: Sequence[Column]) -> Any:
    """Returns a `polars.DataFrame`. It converts without copying where Polars can."""
    return pl.DataFrame(pa.table(list(map(_array, columns)), names=[column.name for column in columns]))


def _array(column: Column) -> Any:
    if column.array is None and all(x is None or isinstance(x, int | Decimal) for x in column.values()):
        return pa.array([None if x is None else str(Decimal(x)) for x in column.values()], pa.string())
    array = column.required_array()
    supported = _supported(array.type)
    return array if supported == array.type else pa.array([_text(x, supported) for x in array.to_pylist()], supported)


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
