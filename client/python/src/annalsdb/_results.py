"""What calls return, and the shapes that rows can take."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

from annalsdb import _decode
from annalsdb._freshness import Basis, format_token
from annalsdb._models import model_of
from annalsdb._patterns import is_pull
from annalsdb._proto import common_pb2 as pb
from annalsdb._proto.value_pb2 import Chunk
from annalsdb._values import Keyword

NO_DEFAULT: Any = object()


class Datom(NamedTuple):
    """A fact: entity, attribute, value, transaction, and whether it was asserted or retracted."""

    e: int
    a: Keyword
    v: Any
    tx: int
    added: bool


class LogEntry(NamedTuple):
    """A datom with the `t` of its transaction."""

    t: int
    e: int
    a: Keyword
    v: Any
    tx: int
    added: bool


@dataclass(frozen=True)
class Report:
    """The outcome of a transaction."""

    t: int
    """The sequence number of the transaction, as `as_of` takes it."""
    tx: int
    """The entity id of the transaction."""
    instant: datetime
    tempids: dict[str, int]
    """The entity id of each tempid."""
    _datoms: Chunk = field(repr=False, compare=False)
    read_token: str = field(default="", repr=False, compare=False)
    """Lets any client read this transaction, with `Database.at_least`. Empty if it is not committed."""

    @property
    def datoms(self) -> list[Datom]:
        """What was asserted and retracted. Empty for pipelined transactions and reports over 64 MiB; use the log."""
        return list(map(Datom._make, cells(self._datoms)))


def report(message: pb.TransactionReport, committed: bool = True) -> Report:
    """Decodes a report."""
    tempids = {tempid.name: tempid.entity for tempid in message.tempids}
    token = format_token(Basis(message.incarnation, message.t, message.mark)) if committed else ""
    instant = _decode.instant(message.instant_ms)
    return Report(message.t, message.tx, instant, tempids, message.datoms, token)


class Batch(NamedTuple):
    """Some rows of a result, still encoded."""

    header: pb.ResultHeader
    chunk: Chunk


type Shape[T] = Callable[[Batch], Iterable[T]]


def column_names(header: pb.ResultHeader) -> list[str]:
    """Returns the `:keys` of a query, or else the elements of its `:find` without a leading `?`."""
    return list(header.return_keys.names) or [column.name.removeprefix("?") for column in header.columns]


def as_written(batch: Batch) -> Iterable[Any]:
    """The shape that the query asks for."""
    if batch.header.return_keys.names:
        return dicts(batch)
    if batch.header.shape in (pb.RESULT_SHAPE_COLLECTION, pb.RESULT_SHAPE_SCALAR):
        return _decode.column(batch.chunk.columns[0]) if batch.chunk.row_count else ()
    return tuples(batch)


def tuples(batch: Batch) -> Iterable[tuple[Any, ...]]:
    """A tuple per row."""
    return cells(batch.chunk)


def dicts(batch: Batch) -> Iterable[dict[str, Any]]:
    """A dictionary per row."""
    names = column_names(batch.header)
    return (dict(zip(names, row, strict=True)) for row in tuples(batch))


def objects[T](factory: Callable[..., T]) -> Shape[T]:
    """The result of calling `factory` with the columns, or the keys of the only pull, as keyword arguments."""
    model = model_of(factory)

    def shape(batch: Batch) -> Iterable[T]:
        names = column_names(batch.header)
        if len(names) == 1 and is_pull(names[0]) and model.fields:
            return (model.from_entity(entity) for (entity,) in tuples(batch))
        return map(model.row_reader(names), tuples(batch))

    return shape


def named[T](make: Callable[[Iterable[Any]], T]) -> Shape[T]:
    """A named tuple per row."""
    return lambda batch: map(make, tuples(batch))


def only[T](rows: list[T], default: T) -> T:
    """Returns the single row of a result."""
    if not rows and default is not NO_DEFAULT:
        return default
    if len(rows) != 1:
        raise LookupError(f"expected one row, but the result has {'several' if rows else 'none'}")
    return rows[0]


def cells(chunk: Chunk) -> Iterable[tuple[Any, ...]]:
    """Decodes the rows of a chunk."""
    return zip(*map(_decode.column, chunk.columns), strict=True) if chunk.row_count else ()
