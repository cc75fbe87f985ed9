"""Loads the cases of `suite/`, and translates the query cases of tests/conformance into the same steps."""

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import takewhile
from pathlib import Path

import edn
from edn import Form
from launcher import ROOT

from . import compare
from .actions import step_of
from .session import Step, plain

SUITE = Path(__file__).resolve().parents[1] / "suite"
NATIVE_ARGUMENTS = {"keyword", "long", "instant", "uuid", "bigdec"}
# These record how an input of the wrong type behaves in EDN. The server would convert a native one.
MISTYPED_INPUTS = {"money/ranges", "query/attribute-variable", "reads/inputs-scalar", "team/inputs-used-twice"}


@dataclass
class Case:
    """Steps to run against a new database, which is created with `options`."""

    id: str
    steps: list[Step]
    options: Step = field(default_factory=dict)
    setup: list[Step] | None = None
    """If `steps` only read: the transactions before them. Consecutive cases with the same setup share a database."""

    def shares_with(self, other: Case) -> bool:
        """Whether this case can run on the database that `other` has left."""
        return self.setup is not None and (self.options, self.setup) == (other.options, other.setup)


def scripted(name: str) -> Iterator[Case]:
    """Yields the cases of a file of `suite/`."""
    before: list[Form] = []
    for case in map(edn.fields, edn.read((SUITE / f"{name}.edn").read_text())):
        if "before-each" in case:
            before = case["before-each"]
        else:
            yield Case(f"{name}/{case['id']}", [step_of(step) for step in [*before, *case["steps"]]])


def types() -> Iterator[Case]:
    """Yields a case per type. EDN literals are the reference, so an error made in both directions does not cancel."""
    for entry in map(edn.fields, edn.read((SUITE / "types.edn").read_text())):
        text = _install(entry)
        values = [edn.write(value) for value in entry["values"]]
        for n, v in enumerate(values):
            found = f"[?e :t/n ?n]] :expect [[{n}]]"
            search = f"""{{:op :query :query [:find ?n :where [?e :t/v {v}] {found}}}
                         {{:op :query :args [{v}] :query [:find ?n :in $ ?v :where [?e :t/v ?v] {found}}}"""
            text += f"""
                {{:op :transact :data [{{:t/n {n} :t/v {v}}}]}}
                {search if entry.get("searchable", True) else ""}
                {{:op :pull :pattern [:t/v] :entity [:t/n {n}] :expect {{:t/v {v}}}}}
                {{:op :transact :data #edn [[:db/retractEntity [:t/n {n}]]]}}"""
        entities = " ".join(f"{{:t/n {n} :t/v {v}}}" for n, v in enumerate(values))
        rows = " ".join(f"[{n} {v}]" for n, v in enumerate(values))
        pulled = " ".join(f"[{{:t/n {n} :t/v {v}}}]" for n, v in enumerate(values))
        repeated = " ".join(f"[{k} {values[0]}]" for k in range(64))
        text += f"""
            {{:op :transact :data #edn [{entities}]}}
            {{:op :query :query [:find ?n ?v :where [?e :t/v ?v] [?e :t/n ?n]] :expect [{rows}]}}
            {{:op :query :query [:find (pull ?e [:t/n :t/v]) :where [?e :t/v]] :expect [{pulled}]}}
            {{:op :query :query [:find ?k ?v :where [?e :t/n 0] [?e :t/v ?v] [(range 64) [?k ...]]]
              :expect [{repeated}]}}"""
        for n, v in enumerate(values):
            text += f"{{:op :pull :pattern [:t/v] :entity [:t/n {n}] :expect {{:t/v {v}}}}}"
        yield Case(f"types/{entry['id']}", [step_of(step) for step in edn.read(f"[{text}]")])


def live_types() -> Iterator[Case]:
    """Yields a case per type, whose values enter and leave a query, a pull and a scope, and appear in the log."""
    for entry in map(edn.fields, edn.read((SUITE / "types.edn").read_text())):
        values = list(enumerate(map(edn.write, entry["values"])))
        numbers = " ".join(f"{{:t/n {n}}}" for n, _ in values)
        entities = " ".join(f"[:t/n {n}]" for n, _ in values)
        additions = " ".join(f"[:db/add [:t/n {n}] :t/v {v}]" for n, v in values)
        retractions = " ".join(f"[:db/retract [:t/n {n}] :t/v]" for n, _ in values)
        rows = " ".join(f"[{n} {v}]" for n, v in values)
        pulled = " ".join(f"[{{:t/n {n} :t/v {v}}}]" for n, v in values)
        datoms = " ".join(f"[:any :t/v {v}]" for _, v in values)
        logged = " ".join(f"[:any :t/v {v} :any true]" for _, v in values)
        text = f"""{_install(entry)} {{:op :transact :data [{numbers}]}} {{:op :live}}
            {{:op :subscribe :name "q" :kind :query :query [:find ?n ?v :where [?e :t/v ?v] [?e :t/n ?n]]}}
            {{:op :subscribe :name "p" :kind :pull :pattern [:t/n :t/v] :entities [{entities}]}}
            {{:op :subscribe :name "s" :kind :scope :query [:find ?e :where [?e :t/n]]}}
            {{:op :next :name "q"}} {{:op :next :name "p"}} {{:op :next :name "s"}}
            {{:op :submit :transactions [#edn [{additions}]] :expect [3]}}
            {{:op :next :name "q" :expect {{:rows [{rows}]}}}}
            {{:op :next :name "p" :expect {{:rows [{pulled}]}}}}
            {{:op :next :name "s" :expect {{:added [{datoms}]}}}}
            {{:op :submit :transactions [#edn [{retractions}]] :expect [4]}}
            {{:op :next :name "q" :expect {{:rows []}}}}
            {{:op :next :name "s" :expect {{:added [] :removed [{datoms}]}}}}
            {{:op :follow :name "log" :after-t 2}}
            {{:op :next :name "log" :expect {{:datoms [[:any :db/txInstant :any :any true] {logged}]}}}}"""
        yield Case(f"live/types/{entry['id']}", [step_of(step) for step in edn.read(f"[{text}]")])


def _install(entry: dict[str, Form]) -> str:
    """Returns the step that installs `:t/v` with the type of an entry of types.edn, and the key `:t/n`."""
    return f"""{{:op :transact
                 :data [{{:db/ident :t/v :db/cardinality :db.cardinality/one {edn.write(entry["schema"])[1:-1]}}}
                        {{:db/ident :t/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                          :db/unique :db.unique/identity}}]}}"""


def queries() -> list[Case]:
    """Returns the cases of tests/conformance that have a query or a pull, with equal setups next to each other."""
    return sorted(map(_split, _recorded()), key=lambda case: repr((case.options, case.setup)))


def _split(case: Case) -> Case:
    setup = list(takewhile(lambda step: step["op"] == "transact", case.steps))
    rest = case.steps[len(setup) :]
    return case if any(step["op"] == "transact" for step in rest) else replace(case, setup=setup, steps=rest)


def _recorded() -> Iterator[Case]:
    directory = ROOT / "tests/conformance"
    different = {key for key, _ in edn.read((directory / "differences.edn").read_text())["map"]}
    native = dict(edn.read((directory / "native-dialect.edn").read_text())["map"])
    for file in sorted([*directory.glob("oracle/*.edn"), *directory.glob("annals/*.edn")]):
        for case in map(edn.fields, edn.read(file.read_text())):
            if case["id"] in different or case.keys() & {"datomic-only", "database", "unindexed"}:
                continue
            replaced = _replacements(case)
            if case["id"] in native:
                replaced |= _replacements(edn.fields(native[case["id"]]))
            expected = [replaced.get(number, result) for number, result in enumerate(case["expect"], 1)]
            translate = partial(_translate, _as_text if case["id"] in MISTYPED_INPUTS else _argument)
            steps = [step for step in map(translate, map(edn.fields, case["steps"]), expected, strict=True) if step]
            options = plain(case.get("options", {"map": []}))
            if any(step["op"] != "transact" for step in steps):
                schema_on_read = options.get("schema-flexibility") == "read"
                created = {"schema_on_read": schema_on_read, "keep_history": options.get("keep-history", True)}
                yield Case(f"queries/{case['id']}", steps, created)


def _replacements(entry: dict[str, Form]) -> dict[int, Form]:
    return {plain(number): result for number, result in entry.get("annals", {"map": []})["map"]}


def _translate(argument: Callable[[Form], Form], step: dict[str, Form], expected: Form) -> Step | None:
    outcome = {} if expected == compare.ANY else edn.fields(expected)
    checks: Step = {"or_error": not outcome, "ordered": step.get("ordered", False)}
    if "error" in outcome:
        code = outcome["error"]
        checks["error"] = {"map": [[{"keyword": "code"}, code]] if isinstance(code, str) else []}
    if "tx" in step:
        return {"op": "transact", "data": _as_text(step["tx"]), **checks}
    view = edn.fields(step["view"]) if step.get("view") else {}
    text = edn.write([*step.values(), expected])
    if "filter" in view or "#annals/db" in text or ("with" in step and "#annals/" in edn.write(expected)):
        return None
    for name in ("as-of", "since"):
        if point := view.get(name):
            checks[name.replace("-", "_")] = {"tagged": ["annals/t", point]} if "long" in point else point
    if view.get("history"):
        checks["history"] = True
    if "with" in step:
        checks["with"] = [_as_text(step["with"])]
    if "q" in step:
        if "result" in outcome:
            checks["expect"] = _rows(step["q"], outcome["result"])
            # A recorded nil is an empty result, or a scalar that is nil.
            checks["or_nil"] = outcome["result"] is None
        return {"op": "query", "query": step["q"], "args": [argument(x) for x in step.get("args", [])], **checks}
    if "pull" in step and "eid" in step:
        if "result" in outcome:
            checks["expect"] = outcome["result"]
        return {"op": "pull", "pattern": step["pull"], "entity": _as_text(step["eid"]), **checks}
    return None


def _as_text(form: Form) -> Form:
    return {"tagged": ["edn", form]}


def _argument(form: Form) -> Form:
    native = isinstance(form, str | bool) or (isinstance(form, dict) and form.keys() <= NATIVE_ARGUMENTS)
    return form if native else _as_text(form)


def _items(form: Form) -> list[Form]:
    return list(form if isinstance(form, list) else form.get("list", form.get("set")))


def _sections(query: Form) -> dict[str, list[Form]]:
    if isinstance(query, str):
        query = edn.read(re.sub(r"\^\S+", "", query))  # without metadata
    if isinstance(query, dict) and "map" in query:
        return edn.fields(query)
    sections: dict[str, list[Form]] = {}
    current: list[Form] = []
    for item in _items(query):
        if isinstance(item, dict) and "keyword" in item:
            current = sections.setdefault(item["keyword"], [])
        else:
            current.append(item)
    return sections


def _rows(query: Form, result: Form) -> list[Form]:
    """Returns a recorded result as rows of cells, whatever the shape of its `:find`."""
    if result is None:
        return []
    sections = _sections(query)
    keys = next((_items(sections[name]) for name in ("keys", "strs", "syms") if sections.get(name)), [])

    def cells(row: Form) -> Form:
        if not keys:
            return row
        named = {key if isinstance(key, str) else next(iter(key.values())): value for key, value in row["map"]}
        return [named[key["symbol"]] for key in keys]

    match _items(sections["find"]):
        case [_, {"symbol": "."}]:
            return [[result]]
        case [[_, {"symbol": "..."}]]:
            return [[value] for value in _items(result)]
        case [list()]:
            return [cells(result)]
    return [cells(row) for row in _items(result)]
