"""A reader of stores and backups, written from docs/format.md alone.

reader.py STORE                           lists its databases
reader.py STORE DATABASE log              prints what 'annals --store STORE log DATABASE' prints
reader.py STORE DATABASE INDEX [history]  prints what 'annals --store STORE datoms DATABASE INDEX [--history]' prints,
                                          without the facts of t 0, which lie in no store. INDEX is eavt, aevt or avet

A standalone database must have a root, and the log entries after it must neither change the schema nor excise.
"""

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import lz4.block  # type: ignore[import-untyped]
from blake3 import blake3

import printing
import segments
import standalone
from segments import Bytes, Datom, Root, Tree, Value, place

INDEXES = ("eavt", "aevt", "avet")


class Store:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.format = (folder / "format").read_text()
        if self.format not in ("annals store 1\n", standalone.FORMAT):
            raise ValueError(f"{folder} has a format that is not known here")

    def databases(self) -> dict[str, tuple[Root | None, list[bytes]]]:
        """The newest root of each, and in a standalone store the transactions after it."""
        if self.format != standalone.FORMAT:
            return {name: (root, []) for name, root in self.roots().items()}
        found: dict[str, tuple[Root | None, list[bytes]]] = {}
        for log in sorted(self.folder.glob("logs/*")):
            if state := standalone.read_log(log, lambda name: self.root(name).lineage):
                found[log.name] = self.root(state.root) if state.root else None, state.transactions
        return found

    def manifest(self) -> dict[str, Any]:
        """What a backup records about its source."""
        first, content = (self.folder / "annals-manifest").read_bytes().split(b"\n", 1)
        if first.decode() != f"blake3 {blake3(content).hexdigest()}":
            raise ValueError("the manifest is corrupt")
        manifest: dict[str, Any] = json.loads(content)
        return manifest

    def root(self, name: bytes) -> Root:
        return segments.read_root(self.segment(name, segments.ROOT))

    def roots(self) -> dict[str, Root]:
        """The newest root of each, by name, or by incarnation where no name was kept."""
        found = []
        for roots in (self.folder / "roots").iterdir():
            newest = max(roots.iterdir(), key=lambda root: int(root.name))
            root = self.root(bytes.fromhex(newest.read_text()))
            name = self.folder / "databases" / roots.name
            created = int(roots.name[:12], 16) if roots.name[12] == "7" else root.instant
            found.append((name.read_text() if name.exists() else roots.name, max(root.instant, created), root))
        return {name: root for name, _, root in sorted(found, key=lambda named: named[:2])}

    def segment(self, name: bytes, kind: int) -> Bytes:
        """The payload of a segment, once its hash is right."""
        data = (self.folder / "seg" / name.hex()[:2] / name.hex()).read_bytes()
        if blake3(data).digest() != name:
            raise ValueError(f"segment {name.hex()} is damaged")
        found, codec, decoded = segments.read_header(Bytes(data))
        if found != kind:
            raise ValueError(f"segment {name.hex()} is of kind {found}, not {kind}")
        return Bytes(lz4.block.decompress(data[40:], uncompressed_size=decoded) if codec else data[40:])

    def leaves(self, tree: Tree, kind: int = segments.LEAF) -> Iterator[Bytes]:
        if tree.height == 0:
            yield self.segment(tree.top, kind)
        else:
            for child in segments.read_inner(self.segment(tree.top, segments.INNER)):
                yield from self.leaves(Tree(child, tree.height - 1), kind)


class Database:
    def __init__(self, store: Store, root: Root | None, later: list[bytes]) -> None:
        self.later = [segments.read_transaction(Bytes(transaction)) for transaction in later]
        changes_schema = any(datom.e >> 42 == 1 for _, _, datoms in self.later for datom in datoms)
        if not root or changes_schema or any(transaction[0] != 1 for transaction in later):
            raise ValueError("this database needs an index first: run 'annals gc'")
        self.store, self.root = store, root
        self.attributes = segments.read_schema(store.segment(root.schema, segments.SCHEMA))
        self.tx_instant = next(a for a, attribute in self.attributes.items() if attribute.ident == "db/txInstant")

    def log(self) -> Iterator[tuple[int, list[Datom]]]:
        lineage = bytes(16)
        for leaf in self.store.leaves(self.root.log, segments.LOG) if self.root.log else ():
            for digest, t, instant, datoms in segments.read_log(leaf):
                lineage = blake3(lineage + digest).digest()[:16]
                yield t, [self.instant(t, instant), *datoms]
        if lineage != self.root.lineage:
            raise ValueError("the log is not the one that the root was made of")
        for t, instant, datoms in self.later:
            yield t, [self.instant(t, instant), *datoms]

    def instant(self, t: int, instant: int) -> Datom:
        return Datom(2 << 42 | t, self.tx_instant, Value(8, instant), t, True)

    def datoms(self, index: int, history: bool = False) -> list[Datom]:
        facts = {}
        for _, tree in reversed([tree for tree in self.root.trees if tree[0] == index]):
            for leaf in self.store.leaves(tree):
                for e, a, v, added, ended in segments.read_leaf(leaf):
                    facts[e, a, place(v), added] = v, ended
        for e, a, v, t, is_added in (datom for _, _, datoms in self.later for datom in datoms):
            if is_added:
                facts[e, a, place(v), t] = v, None
            for key, (held, ended) in () if is_added else facts.items():
                if key[:3] == (e, a, place(v)) and ended is None:
                    facts[key] = held, t
        datoms = [datoms[0] for _, datoms in self.log()]
        for (e, a, _, added), (v, ended) in facts.items():
            if index == 2 and not self.attributes[a].flags & 14:
                continue  # neither unique nor indexed: a ref, which is there to be found from its value
            if history or ended is None:
                datoms.append(Datom(e, a, v, added, True))
            if history and ended is not None:
                datoms.append(Datom(e, a, v, ended, False))
        return sorted(datoms, key=lambda d: (*components(index, d), -d.t))

    def line(self, datom: Datom) -> str:
        e, a, v, t, added = datom
        return f"[{e} :{self.attributes[a].ident} {printing.text(*v)} {2 << 42 | t} {printing.text(1, added)}]"

    def lines(self, what: str, view: str = "") -> Iterator[str]:
        if what == "log":
            for t, datoms in self.log():
                yield f"{{:t {t} :data [{' '.join(map(self.line, datoms))}]}}"
        else:
            yield from map(self.line, self.datoms(INDEXES.index(what), view == "history"))


def components(index: int, datom: Datom) -> tuple[object, ...]:
    e, a, v = datom.e, datom.a, place(datom.v)
    return ((e, a, v), (a, e, v), (a, v, e))[index]


def main(folder: str, name: str = "", *view: str) -> None:
    store = Store(Path(folder))
    databases = store.databases()
    for line in Database(store, *databases[name]).lines(*view) if name else databases:
        print(line)


if __name__ == "__main__":
    main(*sys.argv[1:])
