"""A client of Datahike's HTTP API in its three formats, and the interpreter of datahike_cases.edn.

Values have the Python types of `transit`.
"""

import base64
import hashlib
import json
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Any

import transit
from cluster import Endpoint, Response
from edn import Form, read
from transit import EPOCH, MILLISECOND, BigInt, Keyword, List, Symbol, Tagged, freeze, kw

MEDIA_TYPES = {"transit": "application/transit+json", "edn": "application/edn", "json": "application/json"}
POSTED = {"create-database", "delete-database", "database-exists", "connect", "release", "db", "transact"}
_CLOSERS = {"[": "]", "(": ")", "{": "}", "#{": "}"}
# Convert the body of each kind of form that tests/support/edn.py reads.
_KINDS: dict[str, Callable[[Any], Any]] = {
    "map": lambda entries: {freeze(_value(key)): _value(item) for key, item in entries},
    "list": lambda items: List(_value(items)),
    "set": lambda items: frozenset(freeze(_value(items))),
    "tagged": lambda tagged: Tagged(tagged[0], _value(tagged[1])),
    "instant": lambda millis: EPOCH + int(millis) * MILLISECOND,
    "bigint": lambda digits: BigInt(int(digits)),
    **{"keyword": kw, "symbol": Symbol, "uuid": uuid.UUID, "bigdec": Decimal, "long": int, "double": float},
}


def edn(text: str) -> Any:
    """Reads one form."""
    return _value(read(text))


def _value(form: Form) -> Any:
    if isinstance(form, dict):
        ((kind, body),) = form.items()
        return _KINDS[kind](body)
    return [_value(item) for item in form] if isinstance(form, list) else form


def to_edn(value: Any) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{to_edn(key)} {to_edn(item)}" for key, item in value.items()) + "}"
    if isinstance(value, list | tuple | frozenset):
        opener = "(" if isinstance(value, List) else "#{" if isinstance(value, frozenset) else "["
        return opener + " ".join(map(to_edn, value)) + _CLOSERS[opener]
    if isinstance(value, Tagged):
        return f"#{value.tag}{to_edn(value.value)}"
    if isinstance(value, datetime | uuid.UUID):
        return f'#inst "{value.isoformat()}"' if isinstance(value, datetime) else f'#uuid "{value}"'
    if isinstance(value, Decimal | BigInt):
        return f"{value}M" if isinstance(value, Decimal) else f"{value.value}N"
    return "nil" if value is None else repr(value) if isinstance(value, Keyword | Symbol) else json.dumps(value)


def to_json(value: Any) -> Any:
    if isinstance(value, dict):
        return {key.name if isinstance(key, Keyword) else key: to_json(item) for key, item in value.items()}
    if isinstance(value, list | tuple | frozenset):
        items = [to_json(item) for item in value]
        return ["!set", items] if isinstance(value, frozenset) else items
    if isinstance(value, Tagged):
        return [f"!{value.tag}", to_json(value.value)]
    if isinstance(value, Keyword | Symbol):
        return ["!kw" if isinstance(value, Keyword) else "!sym", value.name]
    if isinstance(value, datetime):
        return ["!date", str((value - EPOCH) // MILLISECOND)]
    if isinstance(value, Decimal | BigInt):
        return float(value) if isinstance(value, Decimal) else value.value
    return ["!uuid", str(value)] if isinstance(value, uuid.UUID) else value


def from_json(tree: Any) -> Any:
    match tree:
        case dict():
            return {kw(key): from_json(item) for key, item in tree.items()}
        case int() if not -(2**63) <= tree < 2**63:
            return BigInt(tree)
        case ["!kw", name]:
            return kw(name)
        case ["!sym", name]:
            return Symbol(name)
        case ["!uuid", text]:
            return uuid.UUID(text)
        case ["!date", str(text)]:
            return EPOCH + int(text) * MILLISECOND
        case ["!set", items]:
            return frozenset(freeze(from_json(item)) for item in items)
        case [str(tag), value] if tag.startswith("!datahike/"):
            return Tagged(tag[1:], from_json(value))
    return [from_json(item) for item in tree] if isinstance(tree, list) else tree


def encode(value: Any, format: str) -> bytes:
    if format == "transit":
        return bytes(transit.dumps(value))
    return (to_edn(value) if format == "edn" else json.dumps(to_json(value))).encode()


def decode(response: Response) -> Any:
    if response.headers["content-type"] == MEDIA_TYPES["transit"]:
        return transit.loads(response.body)
    return edn(response.text) if response.headers["content-type"] == MEDIA_TYPES["edn"] else from_json(response.json)


def get(value: Any, *keys: Any) -> Any:
    """Follows keys through maps, vectors and tagged values. A string is treated as a keyword."""
    for key in keys:
        value = value.value if isinstance(value, Tagged) else value
        value = value[kw(key) if isinstance(key, str) and key not in value else key]
    return value


class Rejected(Exception):
    def __init__(self, response: Response) -> None:
        body = decode(response)
        self.status, self.message, self.data = response.status, get(body, "msg"), get(body, "ex-data")
        self.code = get(self.data, "code")
        super().__init__(f"{self.status} {body}")


@dataclass
class Client:
    """Sends what Datahike's client sends. With `in_url`, a read has its arguments in the URL, as in newer versions."""

    endpoint: Endpoint
    format: str = "transit"
    prefix: str = "/datahike"
    in_url: bool = False
    names: dict[str, Any] = field(default_factory=dict)

    def send(self, function: str, *arguments: Any, headers: dict[str, str] | None = None) -> Response:
        body, media_type = encode(list(arguments), self.format), MEDIA_TYPES[self.format]
        sent = {"accept": media_type} | ({"authorization": f"token {self.endpoint.key}"} if self.endpoint.key else {})
        path, endpoint = f"{self.prefix}/{function}", self.endpoint.with_key(None)
        if self.in_url and function not in POSTED:
            params = {"args": base64.urlsafe_b64encode(body).decode().rstrip("="), "f": self.format}
            return endpoint.get(path, params=params, headers=sent | (headers or {}))
        sent |= {"content-type": media_type} | (headers or {})
        if function in POSTED:
            return endpoint.post(path, body, headers=sent)
        return endpoint.request("GET", path, body, params={"args-id": hashlib.sha256(body).hexdigest()}, headers=sent)

    def call(self, function: str, *arguments: Any) -> Any:
        response = self.send(function, *arguments)
        assert response.headers["content-type"] == MEDIA_TYPES[self.format], response
        if response.status != 200:
            raise Rejected(response)
        return decode(response)

    def create(self, options: str = "{:schema-flexibility :read}") -> Any:
        """Creates a database, binds `config` and `conn`, and returns the connection."""
        store = {kw("backend"): kw("memory"), kw("id"): uuid.uuid4()}
        self.names["config"] = self.call("create-database", {kw("store"): store} | edn(options))
        self.names["conn"] = self.call("connect", self.names["config"])
        return self.names["conn"]

    def run(self, text: str) -> Any:
        """Evaluates an expression in the language of datahike_cases.edn."""
        return self.evaluate(edn(text))

    def evaluate(self, form: Any) -> Any:
        if isinstance(form, Symbol):
            if form.name == "current":
                return self.call("db", self.names["conn"])
            return uuid.uuid4() if form.name == "new-id" else self.names.get(form.name, form)
        if isinstance(form, List) and form and isinstance(form[0], Symbol):
            return self._apply(form[0].name, list(form[1:]), form)
        if isinstance(form, dict):
            return {key: self.evaluate(item) for key, item in form.items()}
        return [self.evaluate(item) for item in form] if isinstance(form, list) else form

    def _apply(self, name: str, forms: list[Any], whole: Any) -> Any:
        if name.startswith("d/"):
            return self.call(name[2:].rstrip("?"), *map(self.evaluate, forms))
        match name, forms:
            case "def", [symbol, form]:
                self.names[symbol.name] = self.evaluate(form)
            case "is", [form, expected]:
                found, wanted = freeze(self.evaluate(form)), freeze(self.evaluate(expected))
                assert found == wanted, f"{to_edn(form)} is {to_edn(found)}, not {to_edn(wanted)}"
            case "fails", [status, code, form]:
                try:
                    raise AssertionError(f"{to_edn(form)} is {self.evaluate(form)}")
                except Rejected as error:
                    assert (error.status, error.code) == (status, code), f"{to_edn(form)}: {error}"
            case "only-in", [formats, *steps]:
                self.evaluate(steps if kw(self.format) in formats else [])
            case "at", [form, *keys]:
                return get(self.evaluate(form), *keys)
            case "size", [form]:
                return len(self.evaluate(form))
            case "facts", [form]:
                return [datom.value[:3] for datom in self.evaluate(form) if datom.value[1] != kw("db/txInstant")]
            case _:
                return whole
        return None
