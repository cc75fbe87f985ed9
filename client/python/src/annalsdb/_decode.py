"""Messages to Python values. Results are decoded a column at a time, which is several times faster than by row."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from decimal import Decimal
from functools import cache
from io import BytesIO
from itertools import compress
from typing import Any
from uuid import UUID

from annalsdb._encode import EPOCH, MILLISECOND
from annalsdb._errors import Incorrect
from annalsdb._proto import value_pb2 as pb
from annalsdb._values import BigInt, Char, Edn, Entries, Keyword, Symbol, Tagged, Uri

# Shorter columns of instants do not repay building the tables.
_TABULATED_ROWS = 256
_STARTS_MAX = 1 << 16


def value(message: pb.Value) -> Any:
    """Decodes one value."""
    kind = message.WhichOneof("kind")
    if kind is None:
        raise unknown_format()
    convert = _VALUES.get(kind)
    return convert(getattr(message, kind)) if convert else getattr(message, kind)


def column(message: pb.Column) -> Sequence[Any]:
    """Decodes every value of a column."""
    kind = message.WhichOneof("kind")
    if kind is None:
        raise unknown_format()
    return _COLUMNS[kind](getattr(message, kind))


def instant(millis: int) -> datetime:
    """Returns an aware `datetime` in UTC."""
    try:
        return EPOCH + MILLISECOND * millis
    except OverflowError:
        raise OverflowError(f"the instant {millis} ms after 1970 is outside the years of datetime") from None


def unknown_format() -> Incorrect:
    """Returns the error for data that only a newer server can send."""
    message = "the server sent a kind of value that this client does not know"
    return Incorrect("FORMAT_UNSUPPORTED", message, hint="upgrade the annalsdb package")


def _bigint(digits: str) -> BigInt:
    return BigInt(Decimal(digits))  # int(str) is limited to 4,300 digits


def _items(message: pb.ValueList) -> list[Any]:
    return [value(item) for item in message.values]


def _map(message: pb.ValueMap) -> dict[Any, Any] | Entries:
    keys = [key.keyword_value or value(key) for key in message.keys]
    items = [value(item) for item in message.values]
    with suppress(TypeError):
        if len(result := dict(zip(keys, items, strict=True))) == len(keys):
            return result
    return Entries(zip(map(value, message.keys), items, strict=True))


def _instants(message: pb.InstantColumn) -> list[datetime]:
    """Adding tabulated durations is exact, and faster than any constructor of `datetime`."""
    millis = message.millis[:]
    if len(millis) >= _TABULATED_ROWS:
        high, middle, low = _instant_tables()
        if len(high) > _STARTS_MAX:
            high.clear()
        with suppress(OverflowError):
            return [high[m >> 26] + middle[m >> 13 & 8191] + low[m & 8191] for m in millis]
    return list(map(instant, millis))


class _Starts(dict[int, datetime]):
    """The first instant of each period of 2**26 ms."""

    def __missing__(self, period: int) -> datetime:
        self[period] = start = instant(period << 26)
        return start


@cache
def _instant_tables() -> tuple[_Starts, list[timedelta], list[timedelta]]:
    return _Starts(), [MILLISECOND * (n << 13) for n in range(8192)], [MILLISECOND * n for n in range(8192)]


def _texts(message: pb.TextColumn) -> list[Any]:
    parts = map(BytesIO(message.data).read, message.lengths[:])
    if message.kind == pb.TEXT_KIND_BYTES:
        return list(parts)
    texts = list(map(bytes.decode, parts))
    if message.kind == pb.TEXT_KIND_STRING:
        return texts
    if message.kind not in _TEXTS:
        raise unknown_format()
    return list(map(_TEXTS[message.kind], texts))


def _dictionary(message: pb.DictionaryColumn) -> list[Any]:
    return list(map(_texts(message.entries).__getitem__, message.codes[:]))


def _records(message: pb.RecordColumn) -> list[dict[str, Any] | None]:
    records: list[dict[str, Any]] = [{} for _ in range(message.row_count)]
    for field in message.fields:
        key = field.key
        holders: Iterable[dict[str, Any]] = compress(records, field.present) if field.present else records
        for record, item in zip(holders, column(field.values), strict=True):
            record[key] = item
    return [record or None for record in records]


_VALUES: dict[str, Callable[[Any], Any]] = {
    "nil_value": lambda _: None,
    "keyword_value": Keyword,
    "symbol_value": Symbol,
    "uri_value": Uri,
    "bigint_value": _bigint,
    "bigdec_value": Decimal,
    "instant_value": instant,
    "uuid_value": lambda data: UUID(bytes=data),
    "char_value": lambda code: Char(chr(code)),
    "tuple_value": lambda message: tuple(_items(message)),
    "list_value": _items,
    "vector_value": _items,
    "set_value": _items,
    "map_value": _map,
    "tagged_value": lambda message: Tagged(message.tag, value(message.value)),
    "edn_value": Edn,
}
_TEXTS: dict[int, Callable[[str], Any]] = {
    pb.TEXT_KIND_KEYWORD: Keyword,
    pb.TEXT_KIND_SYMBOL: Symbol,
    pb.TEXT_KIND_URI: Uri,
    pb.TEXT_KIND_BIGINT: _bigint,
    pb.TEXT_KIND_BIGDEC: Decimal,
}
_COLUMNS: dict[str, Callable[[Any], Sequence[Any]]] = {
    "refs": lambda message: message.ids[:],
    "longs": lambda message: message.values[:],
    "doubles": lambda message: message.values[:],
    "floats": lambda message: message.values[:],
    "bools": lambda message: message.values[:],
    "instants": _instants,
    "uuids": lambda data: [UUID(bytes=data[at : at + 16]) for at in range(0, len(data), 16)],
    "texts": _texts,
    "dictionary": _dictionary,
    "values": _items,
    "records": _records,
}
