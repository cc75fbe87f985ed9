"""The value types that Python has no class for."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol


class _Text(str):
    __slots__ = ()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({super().__repr__()})"


class Keyword(_Text):
    """A keyword, without its colon. It compares equal to its name: `Keyword("a/b") == "a/b"`."""

    __slots__ = ()


class Symbol(_Text):
    """A symbol."""

    __slots__ = ()


class Uri(_Text):
    """A value of a `uri` attribute."""

    __slots__ = ()


class Char(_Text):
    """A character, as some query functions return it."""

    __slots__ = ()


class BigInt(int):
    """A value of a `bigint` attribute. A plain `int` also works, unless it has between 54 and 64 bits."""

    __slots__ = ()


class Entries(list[tuple[Any, Any]]):
    """A map that a `dict` cannot hold, as pairs: its keys are collections, or are equal in Python (1 and 1.0)."""


@dataclass(frozen=True)
class Edn:
    """EDN text for the server to parse, such as rules or a whole transaction. Never build it from user input."""

    text: str


@dataclass(frozen=True)
class Tagged:
    """The EDN form `#tag value`."""

    tag: str
    value: Any


class Frame(Protocol):
    """A data frame of pandas or Polars, or an Arrow table."""

    @property
    def columns(self) -> Any: ...


def kw(name: str) -> Keyword:
    """Returns a keyword to use as a value. Dictionary keys and attribute parameters need only a `str`."""
    return Keyword(name)


Entity = int | str | tuple[str, Any] | Mapping[str, Any] | Edn
"""An id, an ident, a lookup ref `(attribute, value)` or a map with `db/id`. In a transaction a `str` is a tempid."""

type Query = str | list[Any] | Mapping[str, Any]
"""A query as EDN text, or as data with `kw` and `Symbol`, in which a tuple that starts with a symbol is a call."""

TxData = Iterable[Mapping[str, Any] | Sequence[Any] | Edn] | Edn | Frame
"""A transaction: entity maps and operations such as `add(...)`, or a data frame whose columns are attributes."""
