"""Decides whether a result is the expected one, within the tolerances that README.md lists."""

import struct
from collections.abc import Callable
from decimal import Decimal

import edn
from edn import Form

ANY = {"keyword": "any"}
ANY_ENTITY = {"tagged": ["annals/id", "?"]}


def matches(expected: Form, got: Form, *, in_map: bool = False) -> bool:
    """Collections within maps are unordered, because pulls return the values of an attribute in any order."""
    if isinstance(got, dict) and "edn" in got:
        got = edn.walk(edn.read(got["edn"]), lambda form: form["list"] if _kind(form) == "list" else form)

    def inner(x: Form, y: Form) -> bool:
        return matches(x, y, in_map=in_map)

    got_items = got.get("set") if isinstance(got, dict) else got if isinstance(got, list) else None
    match expected:
        case _ if expected == ANY:
            return True
        case _ if expected == ANY_ENTITY:
            return _kind(got) in ("long", "number")
        case {"set": items}:
            return got_items is not None and unordered(items, got_items, inner)
        case {"list": items} | [*items]:
            several = in_map and all(_kind(item) == _kind(items[0]) for item in items)
            return got_items is not None and (unordered if several else ordered)(items, got_items, inner)
        case {"map": entries}:
            return _kind(got) == "map" and unordered(entries, got["map"], _entry)
        case {"tagged": [tag, form]}:
            return _kind(got) == "tagged" and got["tagged"][0] == tag and inner(form, got["tagged"][1])
        case {"char": char}:
            return bool(got in (expected, char))
    return _scalar(expected, got)


def ordered(expected: list[Form], got: list[Form], same: Callable[[Form, Form], bool] = matches) -> bool:
    """Compares two sequences element by element."""
    return len(expected) == len(got) and all(map(same, expected, got, strict=True))


def unordered(expected: list[Form], got: list[Form], same: Callable[[Form, Form], bool] = matches) -> bool:
    """Compares two multisets. Elements with wildcards are matched last."""
    left = list(got)
    for item in sorted(expected, key=lambda item: repr(item).count(repr(ANY_ENTITY))):
        at = next((at for at, other in enumerate(left) if same(item, other)), None)
        if at is None:
            return False
        del left[at]
    return not left


def _entry(expected: list[Form], got: list[Form]) -> bool:
    named = expected[0] in ({"keyword": got[0]}, {"symbol": got[0]})
    return (named or matches(expected[0], got[0])) and matches(expected[1], got[1], in_map=True)


def _kind(form: Form) -> str:
    return next(iter(form)) if isinstance(form, dict) else type(form).__name__


def _scalar(expected: Form, got: Form) -> bool:
    kind, got_kind = _kind(expected), _kind(got)
    if kind in ("long", "bigint") and got_kind in ("long", "bigint", "number"):
        return Decimal(expected[kind]) == Decimal(got[got_kind])
    if kind in ("double", "float") and got_kind in ("double", "float", "number"):
        x, y = float(expected[kind]), float(got[got_kind])
        return x == y or (x != x and y != y) or (kind == "float" and struct.pack("f", x) == struct.pack("f", y))
    if kind == got_kind == "bigdec":
        return Decimal(expected[kind]).as_tuple() == Decimal(got[kind]).as_tuple()
    return kind == got_kind and bool(expected == got)
