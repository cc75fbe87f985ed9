"""Vectors for the query functions `cosine`, `dot` and `l2`: `bytes` values that hold little-endian float32."""

import math
import struct
from collections.abc import Iterable, Mapping, Set
from decimal import Decimal
from numbers import Real
from typing import Any, SupportsFloat


def vector(values: Iterable[SupportsFloat]) -> bytes:
    """Packs numbers as a vector, rounded to float32.

    `values` is a list, a tuple, an `array.array` or a one-dimensional NumPy array. Raises `ValueError` if it is empty
    or has more dimensions, or if a number is NaN, infinite or too large for float32.
    """
    numbers = _numbers(values)
    try:
        data = struct.pack(f"<{len(numbers)}f", *numbers)
    except OverflowError, struct.error:
        raise ValueError("an element of the vector is too large for float32") from None
    _check(numbers)
    return data


def floats(data: bytes | bytearray | memoryview) -> list[float]:
    """Unpacks a vector. Raises `ValueError` for bytes that `vector` cannot have returned."""
    if not isinstance(data, bytes | bytearray | memoryview):
        raise TypeError(f"a packed vector is bytes, not {type(data).__name__}")
    data = bytes(data)
    if len(data) % 4:
        raise ValueError(f"the length of a vector must be a multiple of 4 bytes, but it is {len(data)}")
    numbers = list(struct.unpack(f"<{len(data) // 4}f", data))
    _check(numbers)
    return numbers


def _numbers(values: Any) -> list[Any]:
    if isinstance(values, str | bytes | bytearray | Mapping | Set):
        raise TypeError(f"a vector is a sequence of numbers, not {type(values).__name__}")
    if getattr(values, "ndim", 1) != 1:
        raise ValueError(f"a vector must have one dimension, but this array has {values.ndim}")
    if getattr(getattr(values, "dtype", None), "kind", None) in ("m", "M"):  # `tolist` can turn times into integers
        raise TypeError(f"the elements of a vector must be real numbers, not {values.dtype}")
    numbers: list[Any] = values.tolist() if hasattr(values, "tolist") else list(values)
    for kind in dict.fromkeys(map(type, numbers)):
        if issubclass(kind, Iterable) and not issubclass(kind, str):
            raise ValueError(f"a vector must have one dimension, but an element has the type {kind.__name__}")
        if not issubclass(kind, Real | Decimal):
            raise TypeError(f"the elements of a vector must be real numbers, not {kind.__name__}")
    return numbers


def _check(numbers: list[Any]) -> None:
    if not numbers:
        raise ValueError("a vector cannot be empty")
    for index, number in enumerate(numbers):
        if not math.isfinite(number):
            raise ValueError(f"element {index} of the vector is {number!s}, which is not a finite float32")
