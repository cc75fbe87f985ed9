"""Transit over JSON and MessagePack, written from the specification and independent of the server's codec.

| Transit | Python |
|---|---|
| keyword, symbol, URI, character | `Keyword("a/b")` or `kw("a/b")`, `Symbol`, `Uri`, `Char` |
| bigint, bigdec | `BigInt`, `decimal.Decimal` |
| instant, UUID, bytes | `datetime` in UTC, `uuid.UUID`, `bytes` |
| array, list | `list` (a `tuple` is written as an array), `List` |
| set, map | `frozenset`, `dict` |
| any other tag | `Tagged(tag, value)` |

Set elements and map keys must be hashable, so the reader returns arrays in them as tuples and maps as `FrozenMap`.
"""

import base64
import json
import math
import uuid
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Any

import msgpack

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)
CACHE_DIGITS = 44
CACHE_SIZE = CACHE_DIGITS * CACHE_DIGITS
SPECIAL_NUMBERS = {"NaN": math.nan, "INF": math.inf, "-INF": -math.inf}


@dataclass(frozen=True)
class Keyword:
    name: str

    def __repr__(self) -> str:
        return f":{self.name}"


@dataclass(frozen=True)
class Symbol:
    name: str

    def __repr__(self) -> str:
        return self.name


@dataclass(frozen=True)
class Uri:
    text: str


@dataclass(frozen=True)
class Char:
    text: str


@dataclass(frozen=True)
class BigInt:
    value: int


@dataclass(frozen=True)
class Tagged:
    tag: str
    value: Any


class List(tuple[Any, ...]):
    """A list, which Transit distinguishes from an array."""


class FrozenMap(dict[Any, Any]):
    """A map that is a set element or a map key."""

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))


kw = Keyword


def dumps(value: Any, encoding: str = "json") -> bytes:
    """Encodes a value as "json" or "msgpack"."""
    tree = _Writer(encoding == "json").top(value)
    return json.dumps(tree, ensure_ascii=False).encode() if encoding == "json" else bytes(msgpack.packb(tree))


def loads(data: bytes | str, encoding: str = "json") -> Any:
    """Decodes a value from "json" or "msgpack"."""
    if encoding == "json":
        return _Reader().value(json.loads(data, object_pairs_hook=_Pairs))
    return _Reader().value(msgpack.unpackb(data, object_pairs_hook=_Pairs, strict_map_key=False))


def freeze(value: Any) -> Any:
    """A hashable copy of a value."""
    if isinstance(value, List):
        return List(map(freeze, value))
    if isinstance(value, list):
        return tuple(map(freeze, value))
    if isinstance(value, dict):
        return FrozenMap({key: freeze(item) for key, item in value.items()})
    if isinstance(value, Tagged):
        return Tagged(value.tag, freeze(value.value))
    return value


def _is_cached(text: str, is_key: bool) -> bool:
    return len(text) > 3 and (is_key or text[:2] in ("~:", "~$", "~#"))


def _is_composite(value: Any) -> bool:
    return isinstance(value, (list, tuple, dict, set, frozenset, Tagged))


class _Writer:
    def __init__(self, is_json: bool) -> None:
        self.is_json = is_json
        self.cache: dict[str, int] = {}

    def top(self, value: Any) -> Any:
        return self.value(value) if _is_composite(value) else self.tagged("'", value)

    def value(self, value: Any, is_key: bool = False) -> Any:
        text = self.scalar_text(value, is_key)
        if text is not None:
            return self.cached(text, is_key)
        if isinstance(value, datetime):
            return self.tagged("m", (value - EPOCH) // MILLISECOND)
        if isinstance(value, uuid.UUID):
            halves = (value.bytes[:8], value.bytes[8:])
            return self.tagged("u", [int.from_bytes(half, "big", signed=True) for half in halves])
        if isinstance(value, Tagged):
            return self.tagged(value.tag, value.value)
        if isinstance(value, (List, set, frozenset)):
            return self.tagged("list" if isinstance(value, List) else "set", list(value))
        if isinstance(value, (list, tuple)):
            return [self.value(item) for item in value]
        return self.map(value) if isinstance(value, dict) else value

    def scalar_text(self, value: Any, is_key: bool) -> str | None:
        """The string that represents a value, or None if the encoding has a better form for it."""
        if isinstance(value, str):
            return "~" + value if value[:1] in ("~", "^", "`") else value
        if isinstance(value, (Keyword, Symbol)):
            return ("~:" if isinstance(value, Keyword) else "~$") + value.name
        if isinstance(value, (Uri, Char)):
            return ("~r" if isinstance(value, Uri) else "~c") + value.text
        if isinstance(value, BigInt):
            return f"~n{value.value}"
        if isinstance(value, Decimal):
            return f"~f{value}"
        if isinstance(value, bytes):
            return "~b" + base64.b64encode(value).decode()
        if isinstance(value, float) and not math.isfinite(value):
            return "~zNaN" if math.isnan(value) else "~zINF" if value > 0 else "~z-INF"
        if isinstance(value, datetime) and (self.is_json or is_key):
            return f"~m{(value - EPOCH) // MILLISECOND}"
        if isinstance(value, uuid.UUID) and (self.is_json or is_key):
            return f"~u{value}"
        return self.json_text(value, is_key) if self.is_json else None

    @staticmethod
    def json_text(value: Any, is_key: bool) -> str | None:
        if value is None or isinstance(value, bool):
            return {None: "~_", True: "~?t", False: "~?f"}[value] if is_key else None
        if isinstance(value, int) and (is_key or abs(value) >= 2**53):
            return f"~i{value}"
        return f"~d{value}" if is_key and isinstance(value, float) else None

    def tagged(self, tag: str, value: Any) -> Any:
        return [self.cached("~#" + tag, False), self.value(value)]

    def map(self, entries: dict[Any, Any]) -> Any:
        if any(map(_is_composite, entries)):
            return self.tagged("cmap", [part for entry in entries.items() for part in entry])
        pairs = [(self.value(key, True), self.value(item)) for key, item in entries.items()]
        return ["^ ", *(part for pair in pairs for part in pair)] if self.is_json else dict(pairs)

    def cached(self, text: str, is_key: bool) -> str:
        if not _is_cached(text, is_key):
            return text
        if text in self.cache:
            high, low = divmod(self.cache[text], CACHE_DIGITS)
            return "^" + (chr(48 + high) if high else "") + chr(48 + low)
        if len(self.cache) == CACHE_SIZE:
            self.cache = {}
        self.cache[text] = len(self.cache)
        return text


class _Pairs(tuple[Any, ...]):
    """The entries of an encoded map, in order."""


@dataclass(frozen=True)
class _Tag:
    name: str


def _instant(milliseconds: int | str) -> datetime:
    return EPOCH + int(milliseconds) * MILLISECOND


_SCALARS: dict[str, Callable[[str], Any]] = {
    ":": Keyword,
    "$": Symbol,
    "#": _Tag,
    "r": Uri,
    "c": Char,
    "i": int,
    "d": float,
    "f": Decimal,
    "u": uuid.UUID,
    "m": _instant,
    "b": base64.b64decode,
    "z": SPECIAL_NUMBERS.__getitem__,
    "n": lambda text: BigInt(int(text)),
    "t": datetime.fromisoformat,
    "_": lambda _: None,
    "?": lambda text: text == "t",
}

_TAGS: dict[str, Callable[[Any], Any]] = {
    "'": lambda value: value,
    "list": List,
    "set": lambda items: frozenset(map(freeze, items)),
    "cmap": lambda items: dict(zip(map(freeze, items[::2]), items[1::2], strict=True)),
    "m": _instant,
    "u": lambda halves: uuid.UUID(bytes=b"".join(half.to_bytes(8, "big", signed=True) for half in halves)),
}


class _Reader:
    def __init__(self) -> None:
        self.cache: list[str] = []

    def value(self, tree: Any, is_key: bool = False) -> Any:
        if isinstance(tree, str):
            return self.string(tree, is_key)
        if isinstance(tree, _Pairs):
            return self.map(tree)
        if not isinstance(tree, list):
            return tree
        if tree[:1] == ["^ "]:
            return self.map(zip(tree[1::2], tree[2::2], strict=True))
        items = [self.value(item) for item in tree]
        return self.tagged(*items) if items and isinstance(items[0], _Tag) else items

    def map(self, pairs: Iterable[tuple[Any, Any]]) -> Any:
        entries = [(self.value(key, True), self.value(item)) for key, item in pairs]
        if len(entries) == 1 and isinstance(entries[0][0], _Tag):
            return self.tagged(*entries[0])
        return {freeze(key): item for key, item in entries}

    @staticmethod
    def tagged(tag: _Tag, value: Any) -> Any:
        return _TAGS[tag.name](value) if tag.name in _TAGS else Tagged(tag.name, value)

    def string(self, text: str, is_key: bool) -> Any:
        if text[:1] == "^":
            index = 0
            for digit in text[1:]:
                index = index * CACHE_DIGITS + ord(digit) - 48
            text = self.cache[index]
        elif _is_cached(text, is_key):
            if len(self.cache) == CACHE_SIZE:
                self.cache = []
            self.cache.append(text)
        if text[:1] != "~":
            return text
        return text[1:] if text[1] in "~^`" else _SCALARS[text[1]](text[2:])
