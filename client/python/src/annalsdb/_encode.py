"""Python values to messages. Values are never printed into text, so a string cannot become code."""

import math
from collections.abc import Iterable, Iterator, Mapping, Set
from contextlib import contextmanager
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, cast
from uuid import UUID

from annalsdb import _frames
from annalsdb._errors import InvalidType, InvalidValue
from annalsdb._forms import entity_form
from annalsdb._proto.common_pb2 import EntityRef, TimePoint, TransactionData
from annalsdb._proto.value_pb2 import Value, ValueList, ValueMap
from annalsdb._values import BigInt, Char, Edn, Entity, Entries, Keyword, Symbol, Tagged, TxData, Uri

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)
# Protobuf parsers stop at 100 nested messages, and a level takes two.
NESTING_MAX = 40
_TEXT_FIELDS = {str: "string_value", Keyword: "keyword_value", Symbol: "symbol_value", Uri: "uri_value"}


def put(target: Value, value: Any, depth: int = 0) -> None:
    """Stores `value` in `target`."""
    if field := _TEXT_FIELDS.get(type(value)):
        setattr(target, field, value)
    elif isinstance(value, bool):
        target.boolean_value = value
    elif isinstance(value, int):
        _put_integer(target, value)
    elif isinstance(value, float):
        # A fraction takes the type of its attribute, and is a double elsewhere.
        setattr(target, "number_value" if math.isfinite(value) and value % 1 else "double_value", value)
    elif _frames.is_missing(value):
        target.nil_value = True
    elif isinstance(value, date):
        target.instant_value = millis(value)
    elif isinstance(value, Decimal):
        target.bigdec_value = str(value)
    elif isinstance(value, UUID):
        target.uuid_value = value.bytes
    elif isinstance(value, bytes | bytearray | memoryview):
        target.bytes_value = bytes(value)
    elif isinstance(value, Char):
        target.char_value = ord(value)
    elif isinstance(value, str):
        target.string_value = value
    elif isinstance(value, Edn):
        target.edn_value = value.text
    else:
        _put_composite(target, value, depth + 1)


def _put_integer(target: Value, value: int) -> None:
    if isinstance(value, BigInt) or not -(2**63) <= value < 2**63:
        target.bigint_value = str(Decimal(value))  # str(int) is limited to 4,300 digits
    elif abs(value) <= 2**53:
        target.number_value = value  # takes the type of its attribute, and is a long elsewhere
    else:
        target.long_value = value


def _put_composite(target: Value, value: Any, depth: int) -> None:
    if depth > NESTING_MAX:
        message = f"a value is nested more than {NESTING_MAX} levels deep, or contains itself"
        raise InvalidValue("INVALID_ARGUMENT", message)
    if isinstance(value, Mapping | Entries):
        _put_entries(target.map_value, value.items() if isinstance(value, Mapping) else value, depth)
    elif isinstance(value, list | tuple | range):
        _put_items(target.vector_value, value, depth)
    elif isinstance(value, Set):
        _put_items(target.set_value, value, depth)
        # The order of a set differs between processes, and a retry under the same id must send the same bytes.
        target.set_value.values.sort(key=lambda item: item.SerializeToString())
    elif isinstance(value, Tagged):
        target.tagged_value.tag = value.tag
        put(target.tagged_value.value, value.value, depth)
    elif isinstance(value, Enum) and value.name:
        put(target, value.value if isinstance(value.value, str) else value.name, depth)
    elif _frames.is_frame(value):
        _put_items(target.vector_value, _frames.rows(value), depth)
    elif type(value).__module__ == "numpy" and value.dtype.kind == "M":
        _put_datetime64(target, value, depth)
    elif type(value).__module__ == "numpy" and value.dtype.kind in "biufO" and value.itemsize <= 8:
        put(target, value.tolist(), depth)
    else:
        message = f"Annals has no type for {type(value).__name__} values such as {value!r:.80}"
        raise InvalidType("INVALID_ARGUMENT", message)


def _put_datetime64(target: Value, value: Any, depth: int) -> None:
    if value.ndim:
        _put_items(target.vector_value, value, depth)
    elif value.item() is None:
        target.nil_value = True
    else:
        target.instant_value = int(value.astype("datetime64[ms]").astype("int64"))


def _put_items(target: ValueList, items: Iterable[Any], depth: int) -> None:
    target.SetInParent()
    for item in items:
        put(target.values.add(), item, depth)


def _put_entries(target: ValueMap, entries: Iterable[tuple[Any, Any]], depth: int) -> None:
    target.SetInParent()
    for key, item in entries:
        if type(key) is str:
            target.keys.add().keyword_value = key
        else:
            put(target.keys.add(), key, depth)
        put(target.values.add(), entity_form(item) if key == "db/id" else item, depth)


def millis(moment: date) -> int:
    """Returns milliseconds since 1970, rounded down. A date is its midnight in UTC."""
    if not isinstance(moment, datetime):
        return (moment - EPOCH.date()) // MILLISECOND
    if moment.utcoffset() is None:
        message = f"{moment!r} has no time zone; set one, for example with .replace(tzinfo=timezone.utc)"
        raise InvalidValue("INVALID_ARGUMENT", message)
    return (moment - EPOCH) // MILLISECOND


def time_point(point: int | date) -> TimePoint:
    """Encodes a `t`, a transaction id or an instant."""
    if isinstance(point, date):
        return TimePoint(instant_ms=millis(point))
    with _converting("INVALID_ARGUMENT", "a t, a transaction id or an instant", point):
        return TimePoint(t_or_tx=point)


def unsigned[N: int | None](name: str, number: N) -> N:
    """Returns an argument that must be absent or fit an unsigned field."""
    if isinstance(number, int) and not 0 <= number < 2**64:
        raise InvalidValue("INVALID_ARGUMENT", f"{name} is negative or too large")
    return number


def transaction(data: TxData) -> TransactionData:
    """Encodes transaction data."""
    if isinstance(data, Edn):
        return TransactionData(edn=data.text)
    if isinstance(data, str | bytes | Mapping):
        raise InvalidType("INVALID_ARGUMENT", "a transaction is a list of entity maps and operations, or Edn(text)")
    message = TransactionData()
    _put_items(message.forms, _frames.entities(data) if _frames.is_frame(data) else cast("Iterable[Any]", data), 0)
    return message


def entity_ref(entity: Entity) -> EntityRef:
    """Encodes an entity id, an ident or a lookup ref."""
    if isinstance(entity, Mapping):
        if "db/id" not in entity:
            raise InvalidType("NOT_AN_ENTITY", "a dict identifies an entity only if it has the key 'db/id'")
        return entity_ref(entity["db/id"])
    if isinstance(entity, str):
        return EntityRef(ident=entity)
    if isinstance(entity, Edn):
        return EntityRef(edn=entity.text)
    if not isinstance(entity, tuple | list):
        with _converting("INVALID_ENTITY_ID", "an entity id", entity):
            return EntityRef(id=entity)
    message = EntityRef()
    with _converting("NOT_AN_ENTITY", "a pair of an attribute and a value", entity):
        message.lookup.attribute, value = entity
    put(message.lookup.value, value)
    return message


@contextmanager
def _converting(code: str, expected: str, value: Any) -> Iterator[None]:
    """Translates the errors with which protobuf rejects the value of a field."""
    try:
        yield
    except (TypeError, ValueError) as error:
        # The `repr` of an integer is limited to 4,300 digits.
        shown = Decimal(value) if type(value) is int else repr(value)
        kind = InvalidType if isinstance(error, TypeError) else InvalidValue
        raise kind(code, f"{shown!s:.80} is not {expected}") from None
