"""Reads and prints EDN. Forms are held in the JSON encoding of the client conformance suite.

A list is {"list": […]}.
"""

import base64
import json
import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

Form = Any

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TOKEN = re.compile(r'[\s,]+|;.*|("(?:[^"\\]|\\.)*"|#\{|#_|[][(){}]|\\.[^][(){}\s,";]*|[^][(){}\s,";]+)')
CLOSERS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
CONSTANTS = {
    "nil": None,
    "true": True,
    "false": False,
    "##NaN": {"double": "NaN"},
    "##Inf": {"double": "Infinity"},
    "##-Inf": {"double": "-Infinity"},
}
CHARACTERS = {"newline": "\n", "space": " ", "tab": "\t", "return": "\r", "formfeed": "\f", "backspace": "\b"}


def read(text: str) -> Form:
    """Returns the only form of `text`."""
    tokens = (match[1] for match in TOKEN.finditer(text) if match[1])
    form = _form(next(tokens), tokens)
    assert next(tokens, None) is None, text
    return form


def _form(token: str, rest: Iterator[str]) -> Form:
    if token in CLOSERS:
        items = []
        while (item := next(rest)) != CLOSERS[token]:
            if item == "#_":
                _form(next(rest), rest)
            else:
                items.append(_form(item, rest))
        if token == "{":
            return {"map": [items[at : at + 2] for at in range(0, len(items), 2)]}
        return items if token == "[" else {"list" if token == "(" else "set": items}
    if token in CONSTANTS:
        return CONSTANTS[token]
    if token[0] == "#":
        return _tagged(token[1:], _form(next(rest), rest))
    return _atom(token)


def _atom(token: str) -> Form:
    if token[0] == '"':
        return json.loads(token, strict=False)
    if token[0] == ":":
        return {"keyword": token[1:]}
    if token[0] == "\\":
        name = token[1:]
        return {"char": name if len(name) == 1 else CHARACTERS.get(name) or chr(int(name[1:], 16))}
    if not re.match(r"[-+]?\d", token):
        return {"symbol": token}
    if token[-1] in "NM":
        return {"bigint" if token[-1] == "N" else "bigdec": token[:-1]}
    if re.fullmatch(r"[-+]?\d+", token):
        return {"long" if -(2**63) <= int(token) < 2**63 else "bigint": token}
    return {"double": token}


def _tagged(tag: str, form: Form) -> Form:
    """Keeps a form that the driver cannot interpret as it was written, for the server to judge."""
    try:
        match tag, form:
            case "inst", str():
                moment = datetime.fromisoformat(form + "-01-01"[len(form) - 4 :])
                moment = moment.replace(tzinfo=moment.tzinfo or UTC)
                return {"instant": str((moment - EPOCH) // timedelta(milliseconds=1))}
            case (("uuid" | "uri"), str()):
                return {tag: form}
            case "bytes", str():
                return {"bytes": base64.b64decode(form, validate=True).hex()}
            case "float", {"double": text}:
                return {"float": text}
    except ValueError:
        pass
    return {"tagged": [tag, form]}


def write(form: Form) -> str:
    """Returns `form` as EDN text."""
    if isinstance(form, list):
        return f"[{' '.join(map(write, form))}]"
    if not isinstance(form, dict):
        return "nil" if form is None else json.dumps(form, ensure_ascii=False)
    ((kind, body),) = form.items()
    return WRITERS[kind](body)


def _double(text: str) -> str:
    return {"NaN": "##NaN", "Infinity": "##Inf", "-Infinity": "##-Inf"}.get(text, text)


WRITERS: dict[str, Callable[[Any], str]] = {
    "list": lambda items: f"({write(items)[1:-1]})",
    "set": lambda items: f"#{{{write(items)[1:-1]}}}",
    "map": lambda entries: f"{{{write([part for entry in entries for part in entry])[1:-1]}}}",
    "tagged": lambda tagged: f"#{tagged[0]} {write(tagged[1])}",
    "keyword": ":{}".format,
    "symbol": str,
    "edn": str,
    "long": str,
    "bigint": "{}N".format,
    "bigdec": "{}M".format,
    "double": _double,
    "float": lambda text: f"#float {_double(text)}",
    "char": lambda char: f"\\u{ord(char):04x}" if ord(char) < 0x10000 else f"\\{char}",
    "instant": lambda millis: f'#inst "{(EPOCH + timedelta(milliseconds=int(millis))).isoformat("T", "milliseconds")}"',
    "uuid": lambda text: f"#uuid {write(text)}",
    "uri": lambda text: f"#uri {write(text)}",
    "bytes": lambda digits: f'#bytes "{base64.b64encode(bytes.fromhex(digits)).decode()}"',
}


def fields(form: Form) -> dict[str, Form]:
    """Returns the entries of a map whose keys are keywords, by name."""
    return {key["keyword"]: value for key, value in form["map"]}


def walk(form: Form, change: Callable[[Form], Form]) -> Form:
    """Applies `change` to every part of `form`, innermost first."""
    match form:
        case list():
            form = [walk(item, change) for item in form]
        case {"map": entries}:
            form = {"map": [[walk(part, change) for part in entry] for entry in entries]}
        case {"tagged": [tag, inner]}:
            form = {"tagged": [tag, walk(inner, change)]}
        case {"list": items} | {"set": items}:
            form = {kind: [walk(item, change) for item in items] for kind in form}
    return change(form)
