"""Compares what reader.py and 'annals' say of stores, and what docs/format.md says of segments with their bytes.

check.py ANNALS PAGE SHOWN STORE...    SHOWN is the store whose segments the page shows
"""

import re
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import zip_longest
from pathlib import Path
from typing import Any

import edn
import segments
from reader import Database, Store
from segments import Bytes, Value

VIEWS = ("log", "eavt", "eavt --history", "aevt --history", "avet --history")
READS: dict[int, Callable[[Bytes], Iterable[Any]]] = {
    segments.LEAF: segments.read_leaf,
    segments.INNER: segments.read_inner,
    segments.LOG: segments.read_log,
    segments.SCHEMA: segments.read_schema,
    segments.STATISTICS: segments.read_statistics,
    segments.ROOT: segments.read_root,
}


class Traced(Bytes):
    """Remembers from where to where it read what, the parts of a field before the field."""

    def __init__(self, data: bytes, at: int = 0) -> None:
        super().__init__(data, at)
        self.reads: list[tuple[int, int, Any]] = []


def traced(method: Callable[..., Any]) -> Callable[..., Any]:
    def read(self: Traced, *arguments: Any, **named: Any) -> Any:
        start = self.at
        result = method(self, *arguments, **named)
        self.reads.append((start, self.at, result))
        return result

    return read


for name in ("take", "number", "varint", "zigzag", "text", "value", "packed", "pieces", "values"):
    setattr(Traced, name, traced(getattr(Bytes, name)))


def read_whole(store: Store, file: Path) -> Traced:
    """A segment with its payload decoded, read to the last byte."""
    stored = file.read_bytes()
    kind = stored[5]
    data = Traced(stored[:40] + store.segment(bytes.fromhex(file.name), kind).data)
    segments.read_header(data)
    for _ in READS[kind](data):
        pass
    padding = bytes(8 if kind in (segments.LEAF, segments.LOG) else 0)
    assert data.data[data.at :] == padding, f"{file} goes on behind its last field"
    if kind == segments.LOG:
        transactions = data.reads[-1][2]
        inner = Traced(data.data, data.at - sum(map(len, transactions)))
        for _ in transactions:
            segments.read_transaction(inner)
        assert inner.at == data.at, f"{file} has a transaction that goes on behind its last field"
        data.reads += inner.reads
    return data


def check_store(annals: str, folder: Path) -> None:
    def annals_says(*arguments: str) -> list[str]:
        command = [annals, "--store", str(folder), *arguments]
        lines = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split("\n")[:-1]
        return [line for line in lines if not line.endswith(f" {2 << 42} true]")]  # t 0 lies in no store

    store = Store(folder)
    for file in folder.glob("seg/*/*"):
        read_whole(store, file)
    databases = store.databases()
    assert sorted(annals_says("db", "list")) == list(databases)
    for name, (root, later) in databases.items():
        if not root:
            continue
        database = Database(store, root, later)
        live = Counter(datom.a for datom in Database(store, root, []).datoms(0) if datom.a != database.tx_instant)
        assert live == Counter(segments.read_statistics(store.segment(database.root.statistics, segments.STATISTICS)))
        for view in VIEWS:
            what, *history = view.split()
            command = ["log", name] if what == "log" else ["datoms", name, what, *history]
            for ours, theirs in zip_longest(
                database.lines(what, *(["history"] if history else [])), annals_says(*command)
            ):
                assert ours == theirs, f"{' '.join(command)}: the reader says\n{ours}\n'annals' says\n{theirs}"


def check_damage(shown: Path) -> None:
    """One bit that flipped is found, in any segment."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "format").write_bytes((shown / "format").read_bytes())
        for file in shown.glob("seg/*/*"):
            data = bytearray(file.read_bytes())
            data[len(data) // 2] ^= 1
            damaged = folder / file.relative_to(shown)
            damaged.parent.mkdir(parents=True, exist_ok=True)
            damaged.write_bytes(data)
            try:
                Store(folder).segment(bytes.fromhex(file.name), data[5])
            except ValueError as error:
                assert "damaged" in str(error), error
            else:
                raise AssertionError(f"nobody noticed the damage in {file.name}")


def check_page(page: Path, shown: Path) -> None:
    """The page shows a segment of each kind: lines of an offset, fields, and what they mean, their values in order."""
    kinds, store = set(), Store(shown)
    for name, lines in re.findall(r"^```\n([0-9a-f]{8})….*\n((?:.+\n)+?)```$", page.read_text(), re.MULTILINE):
        [file] = shown.glob(f"seg/*/{name}*")
        data = read_whole(store, file)
        kinds.add(data.data[5])
        for line in re.sub(r"\n {20,}", "  ", lines).splitlines():
            check_line(data, line)
    assert kinds == set(READS), f"{page} shows segments of the kinds {kinds} only"


def check_line(data: Traced, line: str) -> None:
    parts = re.fullmatch(r" *(\d+)  ([0-9a-f…]+(?: [0-9a-f…]+)*) {2,}(\S.*)", line)
    assert parts, f"this is not an offset, bytes and what they mean: {line}"
    at, meaning = int(parts[1]), parts[3]
    for field in parts[2].split():
        begin = bytes.fromhex(field.rstrip("…"))
        reads = [read for read in data.reads if read[0] == at and data.data[at : read[1]].startswith(begin)]
        reads = [read for read in reads if field.endswith("…") or read[1] - at == len(begin)]
        assert reads, f"no field at {at} is {field}: {line}"
        _, at, value = reads[-1]
        if said := told(value):
            before, *after = re.split(rf"(?<!\w){re.escape(said)}(?!\w)", meaning, maxsplit=1)
            assert after, f"{field} is {said}, which is not in '{before}': {line}"
            meaning = after[0]


def told(value: Any) -> str:
    """As the page writes it; bytes speak for themselves."""
    if isinstance(value, Value):
        return edn.text(*value)
    if isinstance(value, list):
        return " ".join(map(told, value))
    return "" if isinstance(value, bytes) else str(value)


def main(annals: str, page: str, shown: str, *stores: str) -> int:
    checks: dict[str, Callable[[], None]] = {
        page: lambda: check_page(Path(page), Path(shown)),
        "damage": lambda: check_damage(Path(shown)),
    }
    checks |= {store: lambda store=store: check_store(annals, Path(store)) for store in (shown, *stores)}
    failed = 0
    for name, check in checks.items():
        try:
            check()
            print(f"{name}: ok")
        except Exception as error:
            failed += 1
            print(f"{name}: FAILED, {type(error).__name__}: {error}")
    print(f"test result: {len(checks) - failed} passed; {failed} failed; 0 skipped")
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
