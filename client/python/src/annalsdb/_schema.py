"""What the modules of `annals schema types` need. Nothing here checks at run time."""

from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeAlias

from annalsdb._values import Edn, Frame

# The type of an element of a transaction. It is covariant so that a typed handle can be passed as an untyped one.
if TYPE_CHECKING:
    from typing_extensions import TypeVar

    F = TypeVar("F", covariant=True, default=Mapping[str, Any] | Sequence[Any] | Edn)
else:
    from typing import TypeVar

    F = TypeVar("F", covariant=True)  # `default` needs Python 3.13

Forms: TypeAlias = Iterable[F] | Edn | Frame
"""A transaction whose elements have the type `F`. By default, it is `TxData`."""


class Schema(Generic[F]):
    """The base of the class `Schema` that `annals schema types` generates."""
