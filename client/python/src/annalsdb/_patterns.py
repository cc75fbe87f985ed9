"""Recognizes a pull, and the keys of its pattern, in the name of a column, which is its text in the query."""

import json
import re
from collections.abc import Iterator
from typing import Any

_PULL = re.compile(r"\([\s,]*pull[\s,]")
_TOKEN = re.compile(r""""(?:\\.|[^"\\])*"|;[^\n]*|[()\[\]{}]|(?:\\.|[^\s,;"()\[\]{}])+""", re.DOTALL)


def is_pull(column: str) -> bool:
    """Whether a column is a pull that `:keys` has not named."""
    return _PULL.match(column) is not None


def pull_keys(column: str) -> dict[str, str]:
    """Returns the top-level keys that a pull names. A wildcard or a pattern that is an input names none.

    Each has the attribute whose values it holds, or "" if `:xform` changes them.
    """
    pattern = _forms(iter(_TOKEN.findall(column)))[0][-1]
    specs: list[Any] = []
    for element in pattern[1:] if isinstance(pattern, list) else ():
        specs += element[1::2] if element[0] == "{" else [element]
    return {key: _attribute(spec) for spec in specs if (key := _key(spec))}


def _forms(tokens: Iterator[str]) -> list[Any]:
    """Reads up to a closing bracket. A collection becomes a list that starts with its opening bracket."""
    forms: list[Any] = []
    for token in tokens:
        if token in ")]}":
            break
        if not token.startswith(";"):
            forms.append([token, *_forms(tokens)] if token in "([{" else token)
    return forms


def _key(spec: Any) -> str | None:
    if isinstance(spec, str):
        return spec[1:] if spec.startswith(":") else None
    if ":as" in spec[2:-1]:
        alias = spec[spec.index(":as", 2) + 1]
        return json.loads(alias, strict=False) if alias[0] == '"' else _key(alias)
    return _key(_subject(spec)) if len(spec) > 2 else None


def _attribute(spec: Any) -> str:
    if isinstance(spec, str):
        return spec[1:]
    return "" if ":xform" in spec else _attribute(_subject(spec))


def _subject(spec: list[Any]) -> Any:
    """The attribute is second in `(limit :a/b 1)` and `(default :a/b 1)`."""
    return spec[2 if spec[1] in ("limit", "default") else 1]
