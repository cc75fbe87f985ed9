"""The workload's transactions and query, and the checker of what its clients observed.

Every transaction increments a counter with a stored function and adds `PARTS` entities that carry its name. Some also
compare and swap a register. Nothing is unique, so a transaction that is applied twice appears twice.
The log may also hold a fence, which is an empty transaction, for each swap that was rejected after a resend.

The final log is a total order, so no search for one is needed. The history is linearizable if every result equals what
a serial execution of the log gives at some position, and these positions agree with real time.
"""

import json
import re
from dataclasses import dataclass, field
from math import inf

PARTS = 3
SCHEMA = """
[{:db/ident :entry/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :state/counter :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :state/register :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]
[{:db/ident :state :state/counter 0 :state/register "initial"}
 {:entry/name "initial"}
 {:db/ident :increment
  :db/fn "{:params [?e] :where [[?e :state/counter ?n] [(inc ?n) ?m]] :tx [[:db/add ?e :state/counter ?m]]}"}]
"""
SCHEMA_T = 2
FENCE = re.compile(r'\[\[\d+ :db/txInstant #inst "[^"]*" \d+ true\]\]')
QUERY = """[:find ?counter ?register ?name (count ?e)
            :where [:state :state/counter ?counter] [:state :state/register ?register] [?e :entry/name ?name]]"""


class Violation(AssertionError):
    """The history is not linearizable."""


@dataclass
class Write:
    """A transaction, from the start of its first attempt until its outcome is known, which may be never."""

    name: str
    start: float = 0
    expected: str | None = None  # What the register must hold for the transaction to commit.
    end: float = inf
    report: str | None = None
    is_rejected: bool = False

    def text(self) -> str:
        swap = f'[:db/cas :state :state/register "{self.expected}" "{self.name}"]' if self.expected else ""
        return "[[:increment :state] " + f'{{:entry/name "{self.name}"}} ' * PARTS + swap + "]\n"


@dataclass
class Read:
    start: float
    end: float
    result: str


@dataclass
class History:
    writes: list[Write] = field(default_factory=list)
    reads: list[Read] = field(default_factory=list)


@dataclass
class Serial:
    """A serial execution of the log. A position is a number of transactions since the schema, without fences."""

    names: list[str]
    transactions: list[tuple[int, str]]
    registers: list[str]

    def rows(self, position: int) -> list[list[object]]:
        counts = {"initial": 1} | dict.fromkeys(self.names[:position], PARTS)
        return sorted([position, self.registers[position], name, count] for name, count in counts.items())


def require(holds: object, violation: str) -> None:
    if not holds:
        raise Violation(violation)


def check(history: History, log: str) -> int:
    """Checks a history against the output of `annals log`, and returns the number of its transactions."""
    serial = replay(history, log)
    check_real_time([(write, positions_of_write(write, serial)) for write in history.writes], history.reads, serial)
    return len(serial.names)


def replay(history: History, log: str) -> Serial:
    writes = {write.name: write for write in history.writes}
    serial = Serial([], [], ["initial"])
    fences = 0
    for number, line in enumerate(log.splitlines()[SCHEMA_T:], 1):
        t, datoms = parse_transaction(line)
        require(t == SCHEMA_T + number, f"gap in the log: {line}")
        if FENCE.fullmatch(datoms):
            fences += 1
            continue
        position = number - fences
        names = re.findall(r':entry/name "([^"]*)"', line)
        require(names and names == names[:1] * PARTS and names[0] in writes, f"not a whole transaction: {line}")
        write, register = writes[names[0]], serial.registers[-1]
        require(write.name not in serial.names, f"applied twice: {line}")
        require(not write.is_rejected, f"rejected but applied: {line}")
        require(write.expected in (None, register), f"evaluated against an old register: {line}")
        counter = re.findall(r":state/counter (\d+) \d+ true", line)
        require(counter == [str(position)], f"evaluated against an old counter: {line}")
        serial.names.append(write.name)
        serial.transactions.append((t, datoms))
        serial.registers.append(write.name if write.expected else register)
    failed_swaps = [write for write in history.writes if write.expected and write.name not in serial.names]
    require(fences <= len(failed_swaps), f"{fences} empty transactions for the failed swaps {failed_swaps}")
    return serial


def parse_transaction(text: str) -> tuple[int, str]:
    """The t and the datoms of a report or of a line of the log."""
    found = re.search(r"\{:t (\d+) .*?:(?:datoms|data) (\[.*\])\}", text)
    assert found, text
    return int(found[1]), found[2]


def positions_of_write(write: Write, serial: Serial) -> list[float]:
    """When a write can have taken effect. One that commits does so between two positions."""
    if write.is_rejected:
        return [position for position, register in enumerate(serial.registers) if register != write.expected]
    if write.name not in serial.names:
        require(write.report is None, f"acknowledged but lost: {write}")
        return [inf]
    index = serial.names.index(write.name)
    if write.report:
        logged = serial.transactions[index]
        require(parse_transaction(write.report) == logged, f"the report differs from the log: {write}, {logged}")
    return [index + 0.5]


def position_of_read(read: Read, serial: Serial) -> int:
    rows = sorted(json.loads(read.result))
    position: int = rows[0][0] if rows else 0
    require(position <= len(serial.names) and rows == serial.rows(position), f"not a state of the log: {read}")
    return position


def check_real_time(writes: list[tuple[Write, list[float]]], reads: list[Read], serial: Serial) -> None:
    """Gives each operation its earliest position that is not before an operation that ended before it started."""
    operations: list[tuple[Write | Read, list[float]]] = [*writes]
    operations += [(read, [position_of_read(read, serial)]) for read in reads]
    placed: list[tuple[float, float]] = []
    for operation, positions in sorted(operations, key=lambda pair: pair[0].start):
        earliest = max((position for end, position in placed if end < operation.start), default=0)
        possible = [position for position in positions if position >= earliest]
        require(possible, f"out of real-time order: position {earliest} was visible before {operation}")
        placed.append((operation.end, possible[0]))
