"""Compares the output of reader.py with that of `annals`, and the segments in docs/format.md with their bytes."""

import re
from collections import Counter
from collections.abc import Callable, Iterable
from itertools import zip_longest
from pathlib import Path
from typing import Any

import pytest

import printing
import segments
from launcher import ANNALS, ROOT, Servers, command
from reader import Database, Store
from segments import Bytes, Value

COMPATIBILITY = ROOT / "tests/compatibility"
# The store whose segments the page shows.
SHOWN = COMPATIBILITY / "vectors"
FROZEN = [SHOWN, COMPATIBILITY / "symbols-by-code-point", COMPATIBILITY / "id-levels"]
FROZEN += sorted([*COMPATIBILITY.glob("format-*/*/store"), *COMPATIBILITY.glob("standalone-*")])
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


def more_than_a_leaf() -> str:
    """Many rows, and a long string that is added and retracted until its history fills two leaves."""
    schema = """[{:db/ident :row/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
                 {:db/ident :row/word :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]"""
    rows = "".join(f'{{:row/number {at * at} :row/word "word {at % 7}"}}' for at in range(1, 1001))
    fact = f'[:thing/key "a"] :thing/string "{"0" * 70_000}"'
    return f"{schema} [{rows}]" + 6 * f"[[:db/add {fact}]] [[:db/retract {fact}]]"


def test_a_new_backup(tmp_path: Path) -> None:
    files = [COMPATIBILITY / f"transactions/{part}/things.edn" for part in ("indexed", "tail")]
    texts = [file.read_text() for file in (*files, Path(__file__).with_name("values.edn"))]
    with Servers(tmp_path / "server") as server:

        def create(database: str, *transactions: str) -> None:
            server.annals("db", "create", database)
            for text in transactions:
                server.annals("transact", database, input=text)
                # Each backup runs an index job.
                server.annals("backup", database, tmp_path / "backup")

        server.start_dev()
        create("things", *texts, more_than_a_leaf(), "[{:db/excise :row/word}]")
        for word in ("first", "second"):  # Two databases of one name.
            create("twin", f"[{{:db/ident :twin/{word}}}]")
            server.annals("db", "delete", "twin")
    test_a_store(tmp_path / "backup")
    recorded = Store(tmp_path / "backup").manifest()["databases"].values()
    states = sorted((database["name"], database["state"]) for database in recorded)
    assert states == [("things", "current"), ("twin", "current"), ("twin", "deleted")]


@pytest.mark.parametrize("folder", FROZEN, ids=lambda folder: str(folder.relative_to(COMPATIBILITY)))
def test_a_store(folder: Path) -> None:
    def annals_says(*arguments: str) -> list[str]:
        lines = command(ANNALS, "--store", folder, *arguments).split("\n")[:-1]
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
            words = ["log", name] if what == "log" else ["datoms", name, what, *history]
            for ours, theirs in zip_longest(
                database.lines(what, *(["history"] if history else [])), annals_says(*words)
            ):
                assert ours == theirs, f"{' '.join(words)}: the reader says\n{ours}\n'annals' says\n{theirs}"


def test_a_flipped_bit_is_found_in_any_segment(tmp_path: Path) -> None:
    (tmp_path / "format").write_bytes((SHOWN / "format").read_bytes())
    for file in SHOWN.glob("seg/*/*"):
        data = bytearray(file.read_bytes())
        data[len(data) // 2] ^= 1
        damaged = tmp_path / file.relative_to(SHOWN)
        damaged.parent.mkdir(parents=True, exist_ok=True)
        damaged.write_bytes(data)
        with pytest.raises(ValueError, match="damaged"):
            Store(tmp_path).segment(bytes.fromhex(file.name), data[5])


def test_the_page_shows_a_segment_of_each_kind() -> None:
    """Its lines have an offset, fields, and their meaning, which has the values of the fields in order."""
    kinds, store, page = set(), Store(SHOWN), ROOT / "docs/format.md"
    for name, lines in re.findall(r"^```\n([0-9a-f]{8})….*\n((?:.+\n)+?)```$", page.read_text(), re.MULTILINE):
        [file] = SHOWN.glob(f"seg/*/{name}*")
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
        return printing.text(*value)
    if isinstance(value, list):
        return " ".join(map(told, value))
    return "" if isinstance(value, bytes) else str(value)
