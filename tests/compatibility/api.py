"""Lists the public Rust API from rustdoc's JSON, and compares it with the listing of a release.

Usage: api.py check|freeze LISTING CRATE.json...

A listing has one fact per line: a subject, a tab and a statement, such as `annals_edn::Span<TAB>field start: u32`.
Every fact of the release must still hold. A new fact is a break only if it adds a member to an exhaustive subject.
Items that only `internal` modules export are not listed, and no listed fact may mention them.
"""

from __future__ import annotations

import gc
import gzip
import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

Json = Any
Fact = tuple[str, str]
Scope = dict[str, str]  # what `Self` and the parameters of an alias stand for

FORMAT_VERSION, TOOLCHAIN = 61, "1.100.1"
TYPES = ("struct", "enum", "union", "trait")
# Implemented by the compiler, and either unstable or changed by almost any private field.
IGNORED_TRAITS = {"Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"}
# prost derives these only while all fields of a message have them.
GENERATED_TRAITS = {"Copy", "Eq", "Hash"}
# A path in or to a module for other crates of the workspace.
INTERNAL = re.compile(r"\bannals\w*(::\w+)*::internal\b")
# The JSON does not define the aliases of other projects.
FOREIGN_ALIASES = {
    "futures_core::BoxFuture": "pin::Pin<boxed::Box<dyn future::Future<Output = {}> + marker::Send>>",
    "futures_core::BoxStream": "pin::Pin<boxed::Box<dyn futures_core::Stream<Item = {}> + marker::Send>>",
}


class Item(NamedTuple):
    """An item, identified by the crate whose JSON refers to it and its id there."""

    crate: str
    id: int


def tagged(value: Json) -> tuple[str, Json]:
    """Splits a serialized Rust enum into its variant and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Workspace:
    """The items of all crates and their public paths, including hidden ones and re-exports between crates."""

    def __init__(self, crates: dict[str, Json]) -> None:
        self.crates = crates
        self.definitions = {
            (entry["kind"], *entry["path"]): Item(name, int(number))
            for name, crate in crates.items()
            for number, entry in crate["paths"].items()
            if entry["crate_id"] == 0 and number in crate["index"]
        }
        self.paths: dict[Item, list[str]] = {}
        for name, crate in crates.items():
            self.visit(Item(name, crate["root"]), name, ())
        # A type in a private module can be used through the signatures that mention it.
        for (kind, *path), item in self.definitions.items():
            if kind in TYPES:
                self.paths.setdefault(item, [f"{path[0]}::_::{path[-1]}"])

    def data(self, item: Item) -> Json:
        return self.crates[item.crate]["index"][str(item.id)]

    def inner(self, item: Item) -> tuple[str, Json]:
        """The kind and the content of an item. Items of other projects have the kind `foreign`."""
        entry = self.crates[item.crate]["index"].get(str(item.id))
        return tagged(entry["inner"]) if entry and entry["crate_id"] == 0 else ("foreign", None)

    def resolve(self, item: Item) -> Item:
        """Follows a reference into the defining crate, and through an alias that only renames a type."""
        if self.inner(item)[0] == "foreign":
            entry = self.crates[item.crate]["paths"][str(item.id)]
            if entry["path"][0] in self.crates:
                item = self.definitions[(entry["kind"], *entry["path"])]
        kind, alias = self.inner(item)
        if kind == "type_alias" and not alias["generics"]["params"]:
            target = alias["type"].get("resolved_path")
            if target and not target["args"]:
                return self.resolve(Item(item.crate, target["id"]))
        return item

    def exports(self, module: Item) -> dict[tuple[str, bool], Item]:
        """The items of a module by name and namespace. Explicit names shadow those of globs."""
        named: dict[tuple[str, bool], Item] = {}
        globbed: dict[tuple[str, bool], Item] = {}
        for number in self.inner(module)[1]["items"]:
            item = Item(module.crate, number)
            kind, content = self.inner(item)
            name = content["name"] if kind == "use" else self.data(item)["name"]
            item = self.resolve(Item(module.crate, content["id"]) if kind == "use" else item)
            if kind == "use" and content["is_glob"]:
                globbed.update(self.exports(item))
            else:
                named[name, self.inner(item)[0] in ("function", "macro")] = item
        return {**globbed, **named}

    def visit(self, item: Item, path: str, parents: tuple[Item, ...]) -> None:
        self.paths.setdefault(item, []).append(path)
        if self.inner(item)[0] == "module" and item not in parents:
            for (name, _), child in self.exports(item).items():
                self.visit(child, f"{path}::{name}", (*parents, item))

    def name(self, item: Item) -> str:
        """The one name of a type in a listing: preferably its shortest public path in its own crate."""
        if self.inner(item)[0] != "foreign":
            paths = [path for path in self.paths[item] if not INTERNAL.match(path)] or self.paths[item]
            return min(paths, key=lambda path: (not path.startswith(f"{item.crate}::"), len(path), path))
        # Other projects move items between their private modules.
        path = self.crates[item.crate]["paths"][str(item.id)]["path"]
        return f"{path[1] if path[0] in ('std', 'core', 'alloc') else path[0]}::{path[-1]}"


class Printer(NamedTuple):
    """Prints the types of one crate, with aliases expanded and without lifetimes other than 'static."""

    workspace: Workspace
    crate: str
    scope: Scope

    def type(self, value: Json) -> str:
        kind, content = tagged(value or {"tuple": []})
        if kind in ("generic", "primitive"):
            return self.scope.get(content, str(content))
        if kind == "resolved_path":
            return self.path(content)
        if kind in ("borrowed_ref", "raw_pointer"):
            pointer = "*" if kind == "raw_pointer" else "&'static " if content["lifetime"] == "'static" else "&"
            return f"{pointer}{'mut ' * content['is_mutable']}{self.type(content['type'])}"
        if kind == "tuple":
            return f"({', '.join(map(self.type, content))})"
        if kind == "slice":
            return f"[{self.type(content)}]"
        if kind == "array":
            return f"[{self.type(content['type'])}; {content['len']}]"
        if kind == "impl_trait":
            return f"impl {self.bounds(content)}"
        if kind == "dyn_trait":
            return f"dyn {' + '.join(sorted(self.path(bound['trait']) for bound in content['traits']))}"
        if kind == "function_pointer":
            return f"fn{self.signature(content['sig'])}"
        if kind == "qualified_path":
            return f"<{self.type(content['self_type'])}>::{content['name']}"
        raise ValueError(f"unsupported kind of type: {kind}")

    def path(self, path: Json) -> str:
        item = self.workspace.resolve(Item(self.crate, path["id"]))
        style, content = tagged(path["args"] or {"angle_bracketed": {"args": [], "constraints": []}})
        if style == "parenthesized":
            inputs = self.type({"tuple": content["inputs"]})
            return f"{self.workspace.name(item)}{inputs} -> {self.type(content['output'])}"
        arguments = [self.term(argument) for argument in content["args"] if "lifetime" not in argument]
        kind, alias = self.workspace.inner(item)
        if kind == "type_alias":
            inside = Printer(self.workspace, item.crate, {})
            for at, parameter in enumerate(p for p in alias["generics"]["params"] if "lifetime" not in p["kind"]):
                given = arguments[at] if at < len(arguments) else inside.type(parameter["kind"]["type"]["default"])
                inside.scope[parameter["name"]] = given
            return inside.type(alias["type"])
        for constraint in content["constraints"]:
            relation, term = tagged(constraint["binding"])
            bound = f" = {self.term(term)}" if relation == "equality" else f": {self.bounds(term)}"
            arguments.append(constraint["name"] + bound)
        name = self.workspace.name(item)
        return FOREIGN_ALIASES[name].format(*arguments) if name in FOREIGN_ALIASES else name + angled(arguments)

    def term(self, term: Json) -> str:
        kind, content = tagged(term)
        return self.type(content) if kind == "type" else str(content["expr"])

    def bounds(self, bounds: Json) -> str:
        traits = [bound["trait_bound"] for bound in bounds if "trait_bound" in bound]
        names = ["?" * (bound["modifier"] == "maybe") + self.path(bound["trait"]) for bound in traits]
        return " + ".join(sorted(names + ["'static"] * ({"outlives": "'static"} in bounds)))

    def generics(self, generics: Json) -> str:
        """The parameters and then their bounds, whether these are written inline or in a where clause."""
        names: list[str] = []
        bounds: dict[str, Json] = {}
        for parameter in generics["params"]:
            kind, content = tagged(parameter["kind"])
            if kind != "lifetime" and not content.get("is_synthetic"):
                default = f" = {self.type(content['default'])}" if kind == "type" and content["default"] else ""
                names.append(parameter["name"] + default)
                bounds[parameter["name"]] = content.get("bounds", [])
        for predicate in (p["bound_predicate"] for p in generics["where_predicates"] if "bound_predicate" in p):
            subject = self.type(predicate["type"])
            bounds[subject] = bounds.get(subject, []) + predicate["bounds"]
        return angled(names + sorted(f"{name}: {self.bounds(of)}" for name, of in bounds.items() if self.bounds(of)))

    def signature(self, signature: Json) -> str:
        inputs = ("self: " * (name == "self") + self.type(value) for name, value in signature["inputs"])
        return f"({', '.join(inputs)}) -> {self.type(signature['output'])}"

    def declarations(self, item: Item, name: str) -> Iterator[str]:
        """The statements about a function, a constant, an alias or an associated item."""
        kind, content = self.workspace.inner(item)
        if kind == "function":
            qualifiers = "async " * content["header"]["is_async"] + "unsafe " * content["header"]["is_unsafe"]
            yield f"{qualifiers}fn {name}{self.generics(content['generics'])}{self.signature(content['sig'])}"
            if content["header"]["is_const"]:
                yield f"const fn {name}"
        elif kind in ("type_alias", "assoc_type"):
            value = f" = {self.type(content['type'])}" if content["type"] else f": {self.bounds(content['bounds'])}"
            yield f"type {name}{self.generics(content['generics'])}{value}"
        elif kind in ("constant", "assoc_const", "static"):
            yield f"{kind} {name}: {self.type(content['type'])}"
        else:
            yield f"use {self.workspace.name(item)} as {name}" if kind == "foreign" else f"{kind} {name}"


def is_generated(data: Json) -> bool:
    return "generated" in Path(data["span"]["filename"]).parts


def data_facts(printer: Printer, item: Item, subject: str) -> Iterator[Fact]:
    """The fields or variants of a struct, an enum or a variant."""
    workspace = printer.workspace
    kind, content = workspace.inner(item)
    if kind == "enum":
        complete = True
        for variant in (Item(item.crate, number) for number in content["variants"]):
            name = workspace.data(variant)["name"]
            yield subject, f"variant {name}"
            yield from data_facts(printer, variant, f"{subject}.{name}")
    else:
        shape, body = tagged(content["kind"])
        fields = body["fields"] if isinstance(body, dict) else body or []
        complete = not body["has_stripped_fields"] if isinstance(body, dict) else None not in fields
        # A private field takes away the constructor of a tuple struct. With named fields, "exhaustive" covers that.
        if complete or shape == "plain":
            yield subject, f"has the {shape} form"
        for field in (workspace.data(Item(item.crate, number)) for number in fields if number is not None):
            yield subject, f"field {field['name']}: {printer.type(field['inner']['struct_field'])}"
    if complete and "non_exhaustive" not in workspace.data(item)["attrs"] and not is_generated(workspace.data(item)):
        yield subject, "exhaustive"


def trait_facts(printer: Printer, item: Item, subject: str) -> Iterator[Fact]:
    content = printer.workspace.inner(item)[1]
    yield subject, f"supertraits {printer.bounds(content['bounds'])}"
    yield subject, "exhaustive"
    if content["is_dyn_compatible"]:
        yield subject, "dyn compatible"
    for member in (Item(item.crate, number) for number in content["items"]):
        name, (kind, details) = printer.workspace.data(member)["name"], printer.workspace.inner(member)
        yield from ((subject, statement) for statement in printer.declarations(member, name))
        if not details[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]]:
            yield subject, f"required {name}"


def impl_facts(workspace: Workspace, item: Item) -> Iterator[Fact]:
    content = workspace.inner(item)[1]
    trait = content["trait"]["path"].split("::")[-1] if content["trait"] else None
    if content["blanket_impl"] or content["is_negative"] or trait in IGNORED_TRAITS:
        return
    if trait in GENERATED_TRAITS and is_generated(workspace.data(item)):
        return
    subject = Printer(workspace, item.crate, {}).type(content["for"])
    printer = Printer(workspace, item.crate, {"Self": subject})
    # The bounds of an auto trait would mention private fields.
    generics = "" if trait in ("Send", "Sync", "Unpin") else printer.generics(content["generics"])
    header = f"impl{generics} {printer.path(content['trait'])}" if trait else f"impl{generics}"
    if trait and INTERNAL.search(header):
        return
    if trait:
        yield subject, header
    for member in (Item(item.crate, number) for number in content["items"]):
        if not trait or workspace.inner(member)[0] == "assoc_type":
            for statement in printer.declarations(member, workspace.data(member)["name"]):
                yield subject, f"{header} {statement}"


def all_facts(workspace: Workspace) -> Iterator[Fact]:
    for item, paths in workspace.paths.items():
        kind, content = workspace.inner(item)
        printer = Printer(workspace, item.crate, {})
        if kind in TYPES:
            subject = workspace.name(item)
            yield subject, kind + printer.generics(content["generics"])
            public = (path for path in paths if "::_::" not in path and not INTERNAL.match(path))
            yield from ((subject, f"path ::{path}") for path in public)
            yield from (trait_facts if kind == "trait" else data_facts)(printer, item, subject)
        else:
            for module, _, name in (path.rpartition("::") for path in paths):
                yield from ((module or name, statement) for statement in printer.declarations(item, name))
    for name, crate in workspace.crates.items():
        for item in (Item(name, int(number)) for number in crate["index"]):
            if workspace.inner(item)[0] == "impl":
                yield from impl_facts(workspace, item)


def facts(workspace: Workspace) -> set[Fact]:
    """The facts of a listing."""
    return {fact for fact in all_facts(workspace) if not INTERNAL.search(fact[0]) and fact[1] != "module internal"}


def leaks(current: set[Fact], workspace: Workspace) -> Iterator[Fact]:
    """The places where programs would see internal items."""
    for subject, statement in current:
        if INTERNAL.search(statement):
            yield subject, f"exposes an internal item: {statement}"
    for item in (item for item in workspace.paths if workspace.inner(item)[0] == "module"):
        data = workspace.data(item)
        if data["name"] == "internal" and {"other": "#[doc(hidden)]"} not in data["attrs"]:
            yield workspace.name(item), "needs #[doc(hidden)]"


def breaks(listing: str, current: set[Fact], workspace: Workspace) -> Iterator[Fact]:
    """Compares the current facts with a listing, after translating the names of types that have moved."""
    types = (item for item in workspace.paths if workspace.inner(item)[0] in TYPES)
    names = {path: workspace.name(item) for item in types for path in workspace.paths[item]}
    listing = re.sub(r"(?<![:\w])annals\w*(::\w+)+", lambda path: names.get(path[0], path[0]), listing)
    listing = listing.replace("convert::Infallible", "never")  # an alias of `!` since Rust 1.100
    released = {line.partition("\t")[::2] for line in listing.splitlines()}
    for subject, statement in released - current:
        if not statement.startswith("required "):
            yield subject, f"removed or changed: {statement}"
    for subject, statement in current - released:
        if statement.startswith(("field ", "variant ", "required ")) and (subject, "exhaustive") in released:
            yield subject, f"added: {statement}"


def main(command: str, listing: str, *files: str) -> int:
    gc.disable()  # it would repeatedly scan millions of JSON objects
    crates = {Path(file).stem: json.loads(Path(file).read_bytes()) for file in files}
    if any(crate["format_version"] != FORMAT_VERSION for crate in crates.values()):
        remedy = f"run `rustup toolchain install {TOOLCHAIN}`, and set RUSTUP_TOOLCHAIN={TOOLCHAIN}"
        print(f"SKIPPED the public Rust API: this toolchain has another rustdoc format; {remedy}")
        return int(command == "freeze")
    workspace = Workspace(crates)
    current = facts(workspace)
    found = sorted(leaks(current, workspace))
    if command == "freeze" and not found:
        text = "".join(f"{subject}\t{statement}\n" for subject, statement in sorted(current))
        Path(listing).write_bytes(gzip.compress(text.encode(), mtime=0))
        return 0
    text = gzip.decompress(Path(listing).read_bytes()).decode()
    found += sorted(breaks(text, current, workspace))
    for subject, problem in found:
        print(f"{subject}: {problem}")
    # Each crate counts as one test. An implementation for a foreign type belongs to the first crate that it mentions.
    failed = {re.findall(r"annals\w*|$", subject + problem)[0] for subject, problem in found}
    print(f"test result: {len(set(re.findall(r'(?m)^annals[a-z_]*', text)) - failed)} passed; {len(failed)} failed")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
