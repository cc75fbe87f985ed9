"""The logs of a standalone store, as §12 of docs/format.md describes them."""

from base64 import b64decode
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from blake3 import blake3

FORMAT = "annals standalone 1\n"


@dataclass
class State:
    """A database after a log entry: its root segment, if it has one, and the encoded transactions after that."""

    incarnation: str
    lineage: bytes = bytes(16)
    root: bytes | None = None
    transactions: list[bytes] = field(default_factory=list)


def read_lines(file: Path) -> list[str]:
    """The lines after the header, once the hash and the number are right."""
    digest, content = file.read_bytes().split(b"\n", 1)
    header, *lines = content.decode().splitlines()
    if digest.decode() != f"blake3 {blake3(content).hexdigest()}" or int(header.split()[0]) != int(file.name):
        raise ValueError(f"{file} is damaged")
    return lines


def read_log(folder: Path, lineage_of: Callable[[bytes], bytes]) -> State | None:
    """The newest state of a name, or None if its database is deleted."""
    while True:
        newest = max(folder.glob("roots/*"), default=None)
        position, *index = read_lines(newest) if newest else ["0"]
        entries: list[list[str]] = []
        while (file := folder / "entries" / f"{int(position) + len(entries) + 1:020}").exists():
            entries.append(read_lines(file))
        if max(folder.glob("roots/*"), default=None) == newest:
            break
    state = State(index[0], lineage_of(bytes.fromhex(index[1])), bytes.fromhex(index[1])) if index else None
    for entry in entries:
        state = apply(state, entry, lineage_of)
    return state


def apply(state: State | None, entry: list[str], lineage_of: Callable[[bytes], bytes]) -> State | None:
    kind, incarnation, *rest = entry[0].split()
    if kind == "restore" and (not state or state.incarnation == incarnation):
        return State(incarnation, lineage_of(bytes.fromhex(rest[0])), bytes.fromhex(rest[0]))
    lines = [b64decode(line) for line in entry[1:]]
    if kind == "create" and not state:
        return State(incarnation)
    if state and state.incarnation == incarnation:
        if kind == "delete":
            return None
        if kind == "transact" and lines[0] == state.lineage:
            state.transactions += lines[1:-1]
            state.lineage = lines[-1]
            return state
    if kind == "transact" and rest[1] == "tentative":
        return state
    raise ValueError(f"'{entry[0]}' does not follow the previous entry")
