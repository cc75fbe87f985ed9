"""Results to Arrow. Typed columns are copied as buffers, without a Python object per row."""

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import cache
from itertools import accumulate
from typing import Any, NamedTuple
from uuid import UUID

try:
    import numpy as np
    import pyarrow as pa
except ImportError as error:
    raise ImportError("Arrow, pandas and Polars results need the extra annalsdb[arrow]: pyarrow and numpy") from error

from annalsdb import _decode
from annalsdb._patterns import is_pull, pull_keys
from annalsdb._proto import value_pb2 as pb
from annalsdb._results import Batch, column_names
from annalsdb._values import BigInt, Keyword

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
# By field of `Value`, for the types that Arrow takes as they are sent.
_SCALARS = {f"{name}_value": _DECLARED[name] for name in _DECLARED.keys() - {"bigint", "bigdec"}}
# The errors of values that have no common Arrow type, or that exceed it.
_UNFIT = (pa.ArrowInvalid, pa.ArrowTypeError, pa.ArrowNotImplementedError, OverflowError)


class Column(NamedTuple):
    """A column of a table or a data frame."""

    name: str
    array: Any
    """The Arrow array, or `None` if the values have no single Arrow type."""
    values: Callable[[], list[Any]]
    """Decodes the values as rows have them."""
    declared: str = ""
    """The name of its Annals type, if that is known without its values."""
    attribute: str = ""
    """For a key of a pull, the attribute whose values it has."""

    def as_integers(self, bounds: range) -> list[int | None] | None:
        """Returns the values if they are bigints within `bounds`."""
        present = [value for value in self.values() if value is not None]
        fits = all(isinstance(value, int) and bounds.start <= value < bounds.stop for value in present)
        return self.values() if fits and (present or self.declared == "bigint") else None

    def required_array(self) -> Any:
        """Returns the array, or raises `TypeError` if there is none."""
        if self.array is None:
            types = sorted({type(value).__name__ for value in self.values() if value is not None})
            raise TypeError(f"the column {self.name}, of {types}, has no single Arrow type; read it as rows instead")
        return self.array


def table(batches: Sequence[Batch]) -> Any:
    """Returns a `pyarrow.Table`. There is at least one batch, which has no rows if the result is empty."""
    columns = _columns(batches)
    return pa.table([column.required_array() for column in columns], names=[column.name for column in columns])


def frame_columns(batches: Sequence[Batch]) -> list[Column]:
    """Returns the columns of the result, or one for each key if it is a single pull."""
    columns = _columns(batches)
    return (len(columns) == 1 and is_pull(columns[0].name) and _by_key(columns[0])) or columns


def untyped_attributes(columns: Sequence[Column]) -> list[Keyword]:
    """Returns the attributes of a pull that have no value, and so get their type from the schema."""
    return [Keyword(x.attribute) for x in columns if x.attribute and _has_no_type(x)]


def with_types(columns: Sequence[Column], types: Mapping[str, str]) -> list[Column]:
    """Gives the columns of some attributes their `:db/valueType`."""

    def typed(column: Column) -> Column:
        declared = types.get(column.attribute, "").removeprefix("db.type/")
        if declared not in _DECLARED.keys() - {"ref"} or not _has_no_type(column):
            return column
        return column._replace(array=pa.nulls(len(column.array), _DECLARED[declared]), declared=declared)

    return list(map(typed, columns))


def _has_no_type(column: Column) -> bool:
    return column.array is not None and bool(pa.types.is_null(column.array.type))


def _columns(batches: Sequence[Batch]) -> list[Column]:
    header = batches[0].header
    chunks = [batch.chunk for batch in batches if batch.chunk.row_count]
    return [
        _column(name, info.type, [chunk.columns[at] for chunk in chunks])
        for at, (name, info) in enumerate(zip(column_names(header), header.columns, strict=True))
    ]


def _column(name: str, declared: str, parts: list[pb.Column]) -> Column:
    values = cache(lambda: [value for part in parts for value in _decode.column(part)])
    try:
        tables = [pa.table([_array(part)], names=[name]) for part in parts]
        array = pa.concat_tables(tables, promote_options="permissive").column(0) if tables else pa.nulls(0)
    except _UNFIT:
        # The type of a chunk depends on its values, so the whole column may still have one.
        return Column(name, _inferred_or_none(values()), values)
    array = pa.nulls(len(array), _DECLARED.get(declared)) if pa.types.is_null(array.type) else array
    return Column(name, array, values, declared)


def _by_key(pull: Column) -> list[Column]:
    """A key of the pattern has a column even if no entity has a value for it."""
    arrays = {}
    if pull.array is not None and pa.types.is_struct(pull.array.type):
        arrays = dict(zip((field.name for field in pull.array.type), pull.array.flatten(), strict=True))
    elif not all(entity is None or isinstance(entity, dict) for entity in pull.values()):
        return []
    found = arrays or [key for entity in pull.values() for key in entity or ()]

    attributes = pull_keys(pull.name)

    def column(key: Any) -> Column:
        values = cache(lambda: [entity and entity.get(key) for entity in pull.values()])
        array, attribute = arrays[key] if key in arrays else _inferred_or_none(values()), attributes.get(key, key)
        if attribute == "db/id":
            return Column(str(key), array.cast(pa.int64()), values, "ref")
        return Column(str(key), array, values, attribute=attributes.get(key, ""))

    return [column(key) for key in dict.fromkeys([*attributes, *found])]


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
    if kind == "values":
        return _values(column.values.values)
    return _inferred(_decode.column(column))


def _values(values: Sequence[pb.Value]) -> Any:
    """A nil makes the server send a column as individual values. It keeps the type that it has without the nil."""
    kinds = [value.WhichOneof("kind") for value in values]
    distinct = set(kinds) - {"nil_value"}
    if len(distinct) == 1 and (kind := distinct.pop()) and kind in _SCALARS:
        cells = [getattr(value, kind) if each == kind else None for value, each in zip(values, kinds, strict=True)]
        return pa.array(cells, _SCALARS[kind])
    return _inferred([_decode.value(value) for value in values])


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


def _inferred_or_none(values: Sequence[Any]) -> Any:
    try:
        return _inferred(values)
    except _UNFIT:
        return None


def _inferred(values: Sequence[Any]) -> Any:
    """Converts decoded values to the type that a typed column would have."""
    types = {type(value) for value in values} - {type(None)}
    if types == {UUID}:
        return pa.array([value and value.bytes for value in values], pa.uuid())
    if types == {dict}:
        return _struct(values)
    if types and types <= {list, tuple}:
        return _sequences(values)
    if BigInt in types:
        values = [Decimal(value) if isinstance(value, int) else value for value in values]
    elif len(types) > 1 and not (types <= {int, float} or types <= {int, Decimal} or _all_text(types)):
        # Arrow would coerce some of these, such as an integer to a timestamp.
        raise pa.ArrowTypeError("the values have several types")
    array = pa.array(values)
    return array.cast(_INSTANT) if pa.types.is_timestamp(array.type) else array


def _struct(maps: Sequence[dict[Any, Any] | None]) -> Any:
    keys = dict.fromkeys(key for each in maps for key in each or ())
    if not keys:
        return pa.array(maps)
    arrays = [_inferred([each.get(key) if each else None for each in maps]) for key in keys]
    return pa.StructArray.from_arrays(arrays, names=list(map(str, keys)), mask=pa.array([x is None for x in maps]))


def _sequences(sequences: Sequence[Sequence[Any] | None]) -> Any:
    """Returns lists, or for tuples whose slots differ in type, structs with the fields "0", "1" and so on."""
    items = _inferred_or_none([item for each in sequences for item in each or ()])
    if items is None:
        return _struct([None if each is None else dict(enumerate(each)) for each in sequences])
    offsets = pa.array(accumulate((len(each or ()) for each in sequences), initial=0), pa.int32())
    return pa.ListArray.from_arrays(offsets, items, mask=pa.array([each is None for each in sequences]))


def _all_text(types: set[type]) -> bool:
    return all(issubclass(each, str) for each in types)
