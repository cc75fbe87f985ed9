"""What the modules of `annals schema types` need. Nothing here checks at run time."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Generic, TypeVar

from annalsdb._values import Edn, Frame

# The type of an element of a transaction. It is covariant so that a typed handle can be passed as an untyped one.
F = TypeVar("F", covariant=True, default=Mapping[str, Any] | Sequence[Any] | Edn)

type Forms[E] = Iterable[E] | Edn | Frame
"""A transaction whose elements have the type `E`."""


class Schema(Generic[F]):
    """The base of the class `Schema` that `annals schema types` generates."""
