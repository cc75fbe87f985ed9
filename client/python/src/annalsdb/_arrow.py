"""Results to Arrow. Typed columns are copied as buffers, without a Python object per row."""

from collections.abc import Sequence
from decimal import Decimal
from typing import Any
from uuid import UUID

try:
    import numpy as np
    import pyarrow as pa
except ImportError as error:
    raise ImportError("Arrow, pandas and Polars results need the extra annalsdb[arrow]: pyarrow and numpy") from error

from annalsdb import _decode
from annalsdb._proto import value_pb2 as pb
from annalsdb._results import Batch, column_names
from annalsdb._values import BigInt

_INSTANT = pa.timestamp("ms", "UTC")
# By kind of column: its field, and the NumPy and Arrow types.
_NUMERIC = {
    "refs": ("ids", np.uint64, pa.int64()),
    "longs": ("values", np.int64, pa.int64()),
    "instants": ("millis", np.int64, _INSTANT),
    "doubles": ("values", np.float64, pa.float64()),
    "floats": ("values", np.float32, pa.float32()),
    "bools": ("values", np.bool_, pa.bool_()),
}
_DECLARED = {
    **dict.fromkeys(("string", "keyword", "symbol", "uri"), pa.string()),
    **dict.fromkeys(("long", "ref"), pa.int64()),
    **dict.fromkeys(("bigint", "bigdec"), pa.decimal128(1)),
    "instant": _INSTANT,
    "double": pa.float64(),
    "float": pa.float32(),
    "boolean": pa.bool_(),
    "uuid": pa.uuid(),
    "bytes": pa.binary(),
}


def table(batches: Sequence[Batch]) -> Any:
    """Returns a `pyarrow.Table`. There is at least one batch, which has no rows if the result is empty."""
    header = batches[0].header
    names = column_names(header)
    try:
        parts = [
            pa.table([_array(column) for column in batch.chunk.columns], names=names)
            for batch in batches
            if batch.chunk.row_count
        ]
        if not parts:
            return pa.table([pa.nulls(0, _DECLARED.get(column.type)) for column in header.columns], names=names)
        return pa.concat_tables(parts, promote_options="permissive")
    except (pa.ArrowInvalid, pa.ArrowTypeError) as error:
        raise TypeError(f"a column of {names} has no single Arrow type; read it as rows instead: {error}") from error


def _array(column: pb.Column) -> Any:
    kind = column.WhichOneof("kind")
    if kind in _NUMERIC:
        field, dtype, arrow_type = _NUMERIC[kind]
        return pa.array(np.array(getattr(getattr(column, kind), field), dtype), arrow_type)
    if kind == "uuids":
        return pa.Array.from_buffers(pa.uuid(), len(column.uuids) // 16, [None, pa.py_buffer(column.uuids)])
    if kind == "texts":
        return _texts(column.texts)
    if kind == "dictionary":
        return _texts(column.dictionary.entries).take(np.array(column.dictionary.codes, np.uint32))
    if kind == "records":
        return _records(column.records)
    return _inferred(_decode.column(column))


def _texts(texts: pb.TextColumn) -> Any:
    if texts.kind in (pb.TEXT_KIND_BIGINT, pb.TEXT_KIND_BIGDEC):
        return _inferred(_decode.column(pb.Column(texts=texts)))
    offsets = np.zeros(len(texts.lengths) + 1, np.int32)
    np.cumsum(np.array(texts.lengths, np.uint32), out=offsets[1:])
    arrow_type = pa.binary() if texts.kind == pb.TEXT_KIND_BYTES else pa.string()
    return pa.Array.from_buffers(arrow_type, len(offsets) - 1, [None, pa.py_buffer(offsets), pa.py_buffer(texts.data)])


def _records(records: pb.RecordColumn) -> Any:
    if not records.fields:
        return pa.nulls(records.row_count)
    arrays, empty = [], np.ones(records.row_count, np.bool_)
    for field in records.fields:
        present = np.array(field.present, np.bool_) if field.present else np.ones(records.row_count, np.bool_)
        arrays.append(_array(field.values).take(pa.array(np.cumsum(present) - 1, mask=~present)))
        empty &= ~present
    return pa.StructArray.from_arrays(arrays, names=[field.key for field in records.fields], mask=pa.array(empty))


def _inferred(values: Sequence[Any]) -> Any:
    """Converts a column that the server sent as individual values, to the type that a typed column would have."""
    types = {type(value) for value in values} - {type(None)}
    if types == {UUID}:
        return pa.array([value and value.bytes for value in values], pa.uuid())
    if BigInt in types:
        values = [Decimal(value) if isinstance(value, int) else value for value in values]
    elif len(types) > 1 and not (types <= {int, float} or types <= {int, Decimal} or _all_text(types)):
        # Arrow would coerce some of these, such as an integer to a timestamp.
        raise pa.ArrowTypeError(f"it mixes {sorted(each.__name__ for each in types)}")
    array = pa.array(values)
    return array.cast(_INSTANT) if pa.types.is_timestamp(array.type) else array


def _all_text(types: set[type]) -> bool:
    return all(issubclass(each, str) for each in types)


def to_pandas(arrow: Any) -> Any:
    """Keeps the Arrow types, because NumPy would turn a column of ids with a null into rounded floats."""
    import pandas

    return arrow.to_pandas(types_mapper=pandas.ArrowDtype)


def to_polars(arrow: Any) -> Any:
    """Converts without copying where Polars can."""
    import polars

    return polars.DataFrame(arrow)
