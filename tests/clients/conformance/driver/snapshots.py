"""Checks what `next` returns: against the expectation of its step, and against the previous snapshot."""

import json
from collections import Counter
from typing import Any

import edn
from edn import Form

from . import compare

Snapshot = dict[str, Any]


def matches(expected: Form, got: Snapshot, ordered: bool) -> bool:
    """Compares the fields that `expected` has. A number in place of a list is its length."""

    def field_matches(name: str, form: Form) -> bool:
        value = got.get(name)
        match form:
            case {"long": digits}:
                return int(digits) == (len(value) if isinstance(value, list) else value)
            case list() if isinstance(value, list):
                return (compare.ordered if ordered and name == "rows" else compare.unordered)(form, value)
        return bool(form == value)

    return all(field_matches(name, form) for name, form in edn.fields(expected).items())


def inconsistency(previous: Snapshot | None, current: Snapshot) -> str | None:
    """Returns why `current` cannot follow `previous`, if it cannot."""
    if previous and current["t"] < previous["t"]:
        return f"t went back from {previous['t']}"
    if "rows" not in current:
        return None
    before, after = (previous or {}).get("rows", []), current["rows"]
    if previous and "rows" in previous and before == after:
        return "the snapshot changes nothing"
    if not _is_difference(before, after, current["added"], current["removed"]):
        return "added and removed are not the difference from the previous snapshot"
    if "entered" in current and not _is_difference(_ids(before), _ids(after), current["entered"], current["left"]):
        return "entered and left are not the difference from the previous snapshot"
    return None


def _is_difference(before: list[Form], after: list[Form], added: list[Form], removed: list[Form]) -> bool:
    old, new = _bag(before), _bag(after)
    return (_bag(added), _bag(removed)) == (new - old, old - new)


def _ids(datoms: list[Form]) -> list[Form]:
    return list({json.dumps(datom[0]): datom[0] for datom in datoms}.values())


def _bag(forms: list[Form]) -> Counter[str]:
    return Counter(json.dumps(edn.walk(form, _sorted_map)) for form in forms)


def _sorted_map(form: Form) -> Form:
    return {"map": sorted(form["map"], key=json.dumps)} if isinstance(form, dict) and "map" in form else form
