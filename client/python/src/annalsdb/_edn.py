"""Queries that are given as data, to text. Strings are quoted and names are checked, so a value cannot become code."""

import json
import math
import re
from collections.abc import Mapping, Set
from datetime import date
from decimal import Decimal
from typing import Any
from uuid import UUID

from annalsdb._encode import EPOCH, MILLISECOND, NESTING_MAX, millis
from annalsdb._errors import InvalidType, InvalidValue
from annalsdb._values import BigInt, Edn, Keyword, Query, Symbol, Uri

_NAME = re.compile(r"[\w.*+!?$%&=<>/-][\w.*+!?$%&=<>/:#'-]*")
_NOT_A_SYMBOL = re.compile(r"[+-]?\d.*|nil|true|false")


def query_text(query: Query) -> str:
    """Returns the text of a query."""
    if isinstance(query, str):
        return query
    if not isinstance(query, list | Mapping):
        raise InvalidType("INVALID_ARGUMENT", f"a query is a str, a list or a dict, not {type(query).__name__}")
    return _form(query, 0)


def _form(value: Any, depth: int) -> str:
    if depth > NESTING_MAX:
        message = f"a query is nested more than {NESTING_MAX} levels deep, or contains itself"
        raise InvalidValue("INVALID_ARGUMENT", message)
    if isinstance(value, Mapping):
        items = [x for key, item in value.items() for x in (Keyword(key) if type(key) is str else key, item)]
        return "{" + _forms(items, depth) + "}"
    if isinstance(value, Set):
        return "#{" + _forms(value, depth) + "}"
    if isinstance(value, tuple) and value and isinstance(value[0], Symbol):
        return f"({_forms(value, depth)})"
    return f"[{_forms(value, depth)}]" if isinstance(value, list | tuple) else _scalar(value)


def _forms(values: Any, depth: int) -> str:
    return " ".join(_form(value, depth + 1) for value in values)


def _scalar(value: Any) -> str:
    match value:
        case None:
            return "nil"
        case Keyword() | Symbol():
            return _name(value)
        case Uri():
            return f"#uri {_scalar(str(value))}"
        case str() | bool():
            return json.dumps(value, ensure_ascii=False)
        case int():
            return f"{Decimal(value)}{'N' if isinstance(value, BigInt) else ''}"
        case float() if math.isfinite(value):
            return repr(float(value))
        case Decimal() if value.is_finite():
            return f"{value}M"
        case date():
            return f'#inst "{(EPOCH + MILLISECOND * millis(value)).isoformat(timespec="milliseconds")}"'
        case UUID():
            return f'#uuid "{value}"'
        case Edn():
            return f"{value.text}\n"  # it may end in a comment
    raise InvalidType("INVALID_ARGUMENT", f"a query cannot contain {value!r:.80}; pass it as an input")


def _name(name: Keyword | Symbol) -> str:
    if not _NAME.fullmatch(name) or (isinstance(name, Symbol) and _NOT_A_SYMBOL.fullmatch(name)):
        raise InvalidValue("INVALID_ARGUMENT", f"{name!r:.80} is not a valid name")
    return f":{name}" if isinstance(name, Keyword) else str(name)
