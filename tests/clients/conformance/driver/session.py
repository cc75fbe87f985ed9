"""The state of one case: turns its steps into requests and checks the responses."""

import json
from collections import deque
from functools import partial
from typing import Any

import edn
from edn import Form
from launcher import Servers

from . import compare, snapshots
from .proxy import Proxy
from .relay import Relay
from .runner import Runner

Step = dict[str, Form]

TIMEOUT_MS = 120_000
CHECKS = ("expect", "error", "ordered", "or_error", "or_nil", "store")
ROW_OPERATIONS = ("query", "datoms", "index_range", "log")
VALUE_FIELDS = (
    *("data", "transactions", "with", "args", "entity", "entities"),
    *("components", "as_of", "since", "start", "end"),
)


class Mismatch(Exception):
    """A response is not the expected one."""


class Session:
    """A runner, the database of a case, and the names that its transactions have defined."""

    def __init__(self, runner: Runner, servers: Servers, target: str | None, database: str) -> None:
        self._target = target
        self.runner, self.servers, self.database = runner, servers, database
        self.variables: dict[str, Form] = {"database": database}
        self.keys: dict[str, str] = {}
        self.memory_mib = 0
        self.outstanding: deque[Step] = deque()
        self.relay: Relay | None = None
        self.proxy: Proxy | None = None
        self._snapshots: dict[str, snapshots.Snapshot | None] = {}
        self._tempids: dict[str, str] = {}
        self._reports: list[dict[str, Any] | None] = []

    def call(self, step: Step) -> None:
        """Executes a step and checks its response."""
        self.send(step)
        self.check_next()

    def exchange(self, step: Step) -> dict[str, Any]:
        """Executes a step, and returns its response unchecked."""
        self.runner.send(self._request(step))
        return self.runner.receive()

    def send(self, step: Step) -> None:
        """Sends a step, leaving its response to `check_next`."""
        step = {name: edn.walk(form, self._resolve) for name, form in step.items()}
        self.runner.send(self._request(step))
        self.outstanding.append(step)

    def check_next(self, failure: Form = None) -> bool:
        """Checks the response to the oldest outstanding step, which may fail with `failure`. Returns true if it did."""
        step, response = self.outstanding.popleft(), self.runner.receive()
        if failure and "error" in response:
            step = {**step, "error": failure}
        if plain(step["op"]) == "transact":
            self._reports.append(response.get("ok"))
            self._tempids |= response.get("ok", {}).get("tempids", {})
        if not (_error_matches(step, response["error"]) if "error" in response else _matches(step, response["ok"])):
            shown = " ".join(f":{name} {edn.write(form)[:600]}" for name, form in step.items())
            raise Mismatch(f"{{{shown}}}\n    got {json.dumps(response, ensure_ascii=False)[:1200]}")
        if "name" in step and "ok" in response:
            self._check_sequence(step["name"], response["ok"])
        if "store" in step and "ok" in response:
            self.variables[step["store"]] = response["ok"]["position"]
        return "error" in response

    def connect(self, profile: object, timeout_ms: int = TIMEOUT_MS, read_level: str | None = None) -> None:
        """Gives the runner a new client."""
        target = self._target if profile == self.servers.profile else None
        where: Step = {"target": target} if target else {"profile": str(profile)}
        level = {"read_level": read_level} if read_level else {}
        self.call({"op": "connect", **where, **level, "timeout_ms": {"long": str(timeout_ms)}})

    def allow_earlier_ts(self) -> None:
        """Accepts any t in the next snapshot of each subscription, because transactions were lost."""
        for snapshot in filter(None, self._snapshots.values()):
            snapshot["t"] = 0

    def _request(self, step: Step) -> dict[str, Any]:
        request: dict[str, Any] = {"db": self.database}
        for name, form in step.items():
            if name in ("query", "pattern"):
                request[name] = form if isinstance(form, str) else edn.write(form)
            elif name == "steps":
                request[name] = [self._request(edn.fields(inner)) for inner in form]
            elif name in VALUE_FIELDS and plain(step["op"]) != "log":
                request[name] = edn.walk(form, _with_string_keys)
            elif name not in CHECKS:
                request[name] = plain(form)
        defaults = {"if_not_exists": False, "schema_on_read": False, "keep_history": True, "min_interval_ms": 0}
        return {**defaults, "args": [], "components": [], "start": None, "end": None, **request}

    def _check_sequence(self, name: str, snapshot: snapshots.Snapshot | None) -> None:
        previous, self._snapshots[name] = self._snapshots.get(name), snapshot
        if snapshot and (reason := snapshots.inconsistency(previous, snapshot)):
            raise Mismatch(f"{name}: {reason}\n    got {json.dumps(snapshot, ensure_ascii=False)[:1200]}")

    def _resolve(self, form: Form) -> Form:
        match form:
            case {"tagged": ["var", {"symbol": name}]}:
                return self.variables[name]
            case {"tagged": ["times", [{"long": count}, template]]}:
                return [edn.walk(template, partial(_numbered, n)) for n in range(int(count))]
            case {"tagged": ["padding", {"long": length}]}:
                return "x" * int(length)
            case {"tagged": ["edn", inner]}:
                return {"edn": edn.write(inner)}
            case {"tagged": ["annals/id", {"keyword": ident}]}:
                return self._entity_id(ident)
            case {"tagged": ["annals/id", str(name)]}:
                return {"long": self._tempids[name]} if name in self._tempids else compare.ANY_ENTITY
            case {"tagged": ["annals/t" | "annals/tx" | "annals/now" as tag, {"long": number}]}:
                report = self._reports[int(number) - 1]
                if report is None:
                    raise Mismatch(f"transaction {number} did not commit")
                if tag == "annals/now":
                    return {"instant": report["instant"]}
                return {"long": str(report[tag.removeprefix("annals/")])}
        return form

    def _entity_id(self, ident: str) -> Form:
        """Returns the entity that has this ident, or else the one that had it."""
        query = f"[:find ?e :where [?e :db/ident :{ident}]]"
        for view in ({}, {"history": True}):
            self.runner.send({"op": "query", "db": self.database, "query": query, "args": [], **view})
            match response := self.runner.receive():
                case {"ok": [[{"long": digits} | {"number": digits}]]}:
                    return {"long": digits}
        raise Mismatch(f"cannot resolve the ident :{ident}: got {json.dumps(response)}")


def plain(form: Form) -> Any:
    """Returns numbers and keywords as JSON numbers and strings."""
    match form:
        case {"long": digits}:
            return int(digits)
        case {"keyword": name}:
            return name
        case {"map": entries}:
            return {plain(key): plain(value) for key, value in entries}
        case list():
            return [plain(item) for item in form]
    return form


def _numbered(n: int, form: Form) -> Form:
    if isinstance(form, str):
        return form.format(n=n)
    return {"long": str(n)} if form == {"symbol": "n"} else form


def _with_string_keys(form: Form) -> Form:
    if isinstance(form, dict) and "map" in form:
        return {"map": [[plain(key), value] for key, value in form["map"]]}
    return form


def _error_matches(step: Step, error: dict[str, Any]) -> bool:
    if "error" not in step:
        return bool(step.get("or_error")) and error["kind"] != "fault"
    expected = plain(step["error"])
    exact = all(error.get(name) == expected[name] for name in ("kind", "code", "request_id") if name in expected)
    texts = expected.keys() & {"hint", "where", "text"}
    contained = all(error.get(name) and expected[name] in error[name] for name in texts)
    hidden = "without" not in expected or expected["without"] not in json.dumps(error)
    return exact and contained and hidden and (error["kind"] != "fault" or expected.get("kind") == "fault")


def _matches(step: Step, got: Any) -> bool:
    if "error" in step or "expect" not in step:
        return "error" not in step
    operation, expected = plain(step["op"]), step["expect"]
    if step.get("or_nil") and got == [[None]]:
        return True
    if operation in ROW_OPERATIONS:
        return (compare.ordered if step.get("ordered") else compare.unordered)(expected, got)
    if operation in ("pull", "entity", "fill"):
        return compare.matches(expected, got)
    if operation == "next":
        return snapshots.matches(expected, got, bool(step.get("ordered")))
    if operation == "submit":
        return _outcomes_match(plain(expected), got)
    if operation in ("list", "explain"):
        return expected in got
    if operation == "whoami":
        return bool(plain(expected).items() <= got.items())
    return bool(plain(expected) == got)


def _outcomes_match(expected: list[int | str | list[str]], got: list[int | str]) -> bool:
    """Concurrent transactions may be committed in any order, but each has a `t` of its own. A list is a choice."""
    if len(expected) != len(got):
        return False
    expected = [y if isinstance(x, list) and y in x else x for x, y in zip(expected, got, strict=True)]
    ts = [outcome for outcome in got if isinstance(outcome, int)]
    codes = [None if outcome == "any" or isinstance(outcome, int) else outcome for outcome in expected]
    if codes != [None if isinstance(outcome, int) else outcome for outcome in got]:
        return False
    return len(set(ts)) == len(ts) and all(t in ts for t in expected if isinstance(t, int))
