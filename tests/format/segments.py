"""The segments of docs/format.md, decoded."""

import struct
from collections.abc import Iterator
from decimal import Decimal
from itertools import pairwise
from typing import Any, NamedTuple
from uuid import UUID

from blake3 import blake3

LEAF, INNER, LOG, SCHEMA, STATISTICS, ROOT = range(1, 7)


class Value(NamedTuple):
    tag: int  # 0 for nil, in tuples
    data: Any


class Datom(NamedTuple):
    e: int
    a: int
    v: Value
    t: int
    added: bool


class Tree(NamedTuple):
    top: bytes
    height: int


class Root(NamedTuple):
    lineage: bytes
    instant: int
    schema: bytes
    statistics: bytes
    log: Tree | None
    trees: list[tuple[int, Tree]]  # each with the number of its index, the youngest level first


class Attribute(NamedTuple):
    ident: str
    flags: int


class Bytes:
    """Decodes from the front."""

    def __init__(self, data: bytes, at: int = 0) -> None:
        self.data, self.at = data, at

    def take(self, size: int) -> bytes:
        if size > len(self.data) - self.at:
            raise ValueError(f"{size} bytes are announced, {len(self.data) - self.at} are left")
        self.at += size
        return self.data[self.at - size : self.at]

    def number(self, size: int, signed: bool = False) -> int:
        return int.from_bytes(self.take(size), "little", signed=signed)

    def varint(self) -> int:
        number = shift = 0
        while (byte := self.number(1)) > 127:
            number, shift = number | (byte & 127) << shift, shift + 7
        return number | byte << shift

    def zigzag(self) -> int:
        number = self.varint()
        return number >> 1 ^ -(number & 1)

    def blob(self) -> bytes:
        return self.take(self.varint())

    def text(self) -> str:
        return self.blob().decode()

    def value(self) -> Value:
        match tag := self.number(1):
            case 0:
                return Value(tag, None)
            case 1:  # boolean
                return Value(tag, self.number(1))
            case 2 | 8:  # long, instant
                return Value(tag, self.zigzag())
            case 3:  # ref
                return Value(tag, self.varint())
            case 5 | 6 | 9:  # float, double, uuid
                return value_of(tag, self.take({5: 4, 6: 8, 9: 16}[tag]))
            case 7:  # bigdec
                scale, digits = self.zigzag(), int.from_bytes(self.blob(), "little", signed=True)
                return Value(tag, Decimal(f"{digits}E{-scale}"))
            case 15:  # tuple
                return Value(tag, tuple(self.value() for _ in range(self.varint())))
            case _:
                return value_of(tag, self.blob())

    def packed(self, n: int) -> list[int]:
        if self.number(1) == 0:
            return [self.number(8, signed=True)] * n
        size, numbers = self.number(4), []
        blocks = [(self.number(8, signed=True), self.number(4)) for _ in range(0, n, 128)]
        stored = self.take(size)
        for first, (base, directory) in zip(range(0, n, 128), blocks, strict=True):
            offset, width = directory >> 8, directory & 255
            bits = int.from_bytes(stored[offset : offset + 16 * width], "little")
            for k in range(min(128, n - first)):
                number = base + (bits >> k * width & (1 << width) - 1)
                numbers.append((number + 2**63) % 2**64 - 2**63)
        return numbers

    def pieces(self, n: int) -> list[bytes]:
        offsets, data = self.packed(n + 1), self.take(self.number(4))
        return [data[start:end] for start, end in pairwise(offsets)]

    def texts(self, n: int) -> list[bytes]:
        if self.number(1) == 0:
            return self.pieces(n)
        entries = self.pieces(self.number(4))
        return [entries[code] for code in self.packed(n)]

    def values(self, n: int) -> list[Value]:
        encoding, tag = self.number(1), self.number(1)
        match encoding:
            case 0:
                return [Value(tag, number) for number in self.packed(n)]
            case 1 | 2 | 3:
                return [value_of(tag, self.take(2 << encoding)) for _ in range(n)]
            case 4:
                return [value_of(tag, text) for text in self.texts(n)]
            case _:
                return [self.value() for _ in range(n)]


def value_of(tag: int, data: bytes) -> Value:
    match tag:
        case 4:  # bigint
            return Value(tag, int.from_bytes(data, "little", signed=True))
        case 5 | 6:  # float, double
            return Value(tag, struct.unpack("<f" if tag == 5 else "<d", data)[0])
        case 9:  # uuid
            return Value(tag, UUID(int=int.from_bytes(data, "little")))
        case 14:  # bytes
            return Value(tag, data)
        case _:
            return Value(tag, data.decode())


def place(value: Value) -> tuple[Any, ...]:
    """Compares as the index order does: type, value, scales."""
    tag, data = value
    match tag:
        case 3:  # ref, among longs
            return 2, data, 0
        case 5 | 6:  # float, double
            bits = struct.unpack("<q", struct.pack("<d", data))[0]
            return tag, bits if bits >= 0 else bits ^ 2**63 - 1, 0
        case 7:  # bigdec
            return tag, data, -data.as_tuple().exponent
        case 10 | 11:  # keyword, symbol
            namespace, _, name = data.partition("/")
            return tag, (namespace, name) if namespace and name else ("", data), 0
        case 15:  # tuple
            places = [place(slot) for slot in data]
            return tag, tuple(slot[:2] for slot in places), tuple(slot[2] for slot in places)
        case _:
            return tag, data, 0


def read_header(data: Bytes) -> tuple[int, int, int]:
    """Kind, codec, and bytes of the payload once decoded."""
    if data.take(4) != b"ANSG":
        raise ValueError("this is no segment")
    version, kind, codec, _zero = data.number(1), data.number(1), data.number(1), data.number(1)
    if version > {ROOT: 4, SCHEMA: 2}.get(kind, 1):
        raise ValueError(f"format {version} of segments is newer than this reader")
    _incarnation, _build, decoded, _stored = data.take(16), data.number(8), data.number(4), data.number(4)
    return kind, codec, decoded


def read_root(data: Bytes) -> Root:
    def tree(there: int) -> Tree | None:
        if not there:
            return None
        top, height = data.take(32), data.number(1)
        _ = [data.varint() for _ in range(6)]  # rows, bounds of t, bytes
        return Tree(top, height)

    _t, lineage, _counter, instant, _exact = data.varint(), data.take(16), data.varint(), data.zigzag(), data.varint()
    _options, parts = data.number(1), data.number(1)
    _previous, schema, statistics = data.take(32 * (parts & 1)), data.take(32), data.take(32)
    log, _client_ids, _words, trees = tree(parts & 2), tree(parts & 4), tree(parts & 8), []
    _newer_client_ids = [tree(1) for _ in range(data.varint() if parts & 16 else 0)]
    for _ in range(data.varint()):
        for index in range(3):
            there = data.number(1)
            trees += [(index, found) for part in (1, 2) if (found := tree(there & part))]
    return Root(lineage, instant, schema, statistics, log, trees)


def read_inner(data: Bytes) -> Iterator[bytes]:
    delta = data.number(1)
    for _ in range(data.varint()):
        flags = data.number(1)
        _separator = flags & 1 and data.varint(), flags & 2 and data.varint(), flags & 4 and data.value()
        yield data.take(32)
        _ = [data.varint() for _ in range(6 + delta)]  # rows, bounds of t, bytes


def read_leaf(data: Bytes) -> Iterator[tuple[int, int, Value, int, int | None]]:
    """Entity, attribute, value, t added, t ended of each row."""
    n, index, history = data.number(4), data.number(1), data.number(1)
    attributes = [(data.number(4), data.number(4)) for _ in range(data.number(2))]
    entities, added = data.packed(n), data.packed(n)
    ended: list[int] | list[None] = data.packed(n) if history else [None] * n
    codes = [code for code, (_, rows) in enumerate(attributes) for _ in range(rows)]
    if index == 0 and len(attributes) > 1:
        codes = data.packed(n)
    columns = [iter(data.values(rows)) for _, rows in attributes]
    for e, code, t, end in zip(entities, codes, added, ended, strict=True):
        yield e, attributes[code][0], next(columns[code]), t, end


def read_log(data: Bytes) -> Iterator[tuple[bytes, int, int, list[Datom]]]:
    """Digest, t, instant and datoms of each transaction."""
    n, _first = data.number(4), data.number(8)
    _instants, _counters, _chosen = data.packed(n), data.packed(n), data.packed(n)
    _ids, _requests, digests = data.take(16 * n), data.take(8 * n), [data.take(32) for _ in range(n)]
    for digest, transaction in zip(digests, data.pieces(n), strict=True):
        if transaction[0] != 4 and blake3(transaction).digest() != digest:
            raise ValueError("a transaction is not the one that was committed")
        yield digest, *read_transaction(Bytes(transaction))


def read_transaction(data: Bytes) -> tuple[int, int, list[Datom]]:
    _format, t, instant = data.number(1), data.varint(), data.zigzag()
    _id, _request, _counter = data.take(16 * data.number(1)), data.take(8), data.varint()
    _tempids = [(data.text(), data.varint()) for _ in range(data.varint())]
    datoms, e = [], 0
    for _ in range(data.varint()):
        head = data.varint()
        e += 0 if head & 2 else data.zigzag()
        datoms.append(Datom(e, head >> 2, data.value(), t, bool(head & 1)))
    return t, instant, datoms


def read_schema(data: Bytes) -> dict[int, Attribute]:
    _revision, _next, attributes = data.varint(), data.varint(), {}
    for _ in range(data.varint()):
        number, ident, _type, flags = data.varint(), data.text(), data.number(1), data.number(1)
        attributes[number] = Attribute(ident, flags)
        if data.number(1):
            composite = data.number(1) == 0
            _slots = [data.varint() if composite else data.number(1) for _ in range(data.varint())]
    idents = [(data.varint(), data.text()) for _ in range(data.varint())]
    _former = [(data.text(), data.varint()) for _ in range(data.varint())]
    _predicates = [(data.varint(), data.text()) for _ in range(data.varint())]
    _always = [(data.text(), data.varint()) for _ in range(data.varint())]
    if any(ident in ("db.ref/target", "db.ref/onDelete") for _, ident in idents):
        _references = [[(data.varint(), data.text()) for _ in range(data.varint())] for _property in range(2)]
    return attributes


def read_statistics(data: Bytes) -> dict[int, int]:
    """How many datoms each attribute has now."""
    datoms = {}
    for _ in range(data.varint()):
        attribute, datoms[attribute] = data.varint(), data.varint()
        bounds = data.number(1)
        _least, _greatest = bounds & 1 and data.value(), bounds & 2 and data.value()
        for _sketch in ("entities", "values"):
            form = data.number(1)
            _registers = data.take(2 * data.varint() if form == 1 else 256 if form else 0)
    return datoms
