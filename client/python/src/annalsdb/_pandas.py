"""Results to pandas, with the types that pandas itself gives the same rows."""

from collections.abc import Sequence
from datetime import UTC
from typing import Any

import pandas as pd
import pyarrow as pa

from annalsdb._arrow import Column

_EXACT_FLOATS = range(-(2**53), 2**53 + 1)
_LONGS = range(-(2**63), 2**63)


def frame(columns: Sequence[Column]) -> Any:
    """Returns a `pandas.DataFrame`."""
    result = pd.DataFrame(dict(enumerate(map(_series, columns))), copy=False)
    result.columns = [column.name for column in columns]  # which need not be distinct
    return result


def _series(column: Column) -> Any:
    """The arrays of NumPy are copies, because those that share the memory of Arrow are read-only."""
    array = column.array
    kind = pa.null() if array is None else array.type
    if pa.types.is_decimal(kind) and (longs := column.as_integers(_LONGS)) is not None:
        return _integers(pa.array(longs, pa.int64()), is_id=False)
    if pa.types.is_int64(kind):
        return _integers(array, is_id=column.declared == "ref")
    if pa.types.is_floating(kind):
        return pd.Series(array.to_numpy(zero_copy_only=False), dtype="float64", copy=True)
    if pa.types.is_timestamp(kind):
        return pd.Series(array.to_numpy(zero_copy_only=False)).dt.as_unit("us").dt.tz_localize(UTC)
    if pa.types.is_string(kind) or pa.types.is_boolean(kind):
        return array.to_pandas()
    return pd.Series([_hashable(value) for value in column.values()], dtype=object)


def _integers(array: Any, is_id: bool) -> Any:
    """With a gap, pandas uses floats. Ids, and integers that a float would round, remain integers."""
    present = array.drop_null().to_numpy()
    is_exact = not len(present) or (int(present.min()) in _EXACT_FLOATS and int(present.max()) in _EXACT_FLOATS)
    if array.null_count and (is_id or not is_exact):
        return array.to_pandas(types_mapper={pa.int64(): pd.Int64Dtype()}.get)
    return pd.Series(array.to_numpy(zero_copy_only=False), copy=True)


def _hashable(value: Any) -> Any:
    """A tuple arrives as a list if it is in a pull, or in a column with a nil."""
    return tuple(map(_hashable, value)) if type(value) is list else value
