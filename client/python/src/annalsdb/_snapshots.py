"""The results of subscriptions, and the snapshots that show them.

A result is immutable and consists of small parts, which its successor shares unless they change. So an update can be
prepared aside and then published at once, and comparing two results skips everything that they share.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass, field
from decimal import Decimal
from functools import cached_property
from itertools import accumulate, chain, islice
from typing import Any, NamedTuple

from annalsdb import _results
from annalsdb._errors import AnnalsError, Fault
from annalsdb._proto.common_pb2 import ResultHeader
from annalsdb._proto.live_pb2 import LiveChange
from annalsdb._values import Keyword, Tagged

_BLOCK_ROWS = 256
# A prime, so that regularly spaced entity ids spread evenly.
_BUCKETS = 251


class Fact(NamedTuple):
    """A datom of a scope."""

    e: int
    a: Keyword
    v: Any


@dataclass(frozen=True)
class Snapshot:
    """The result of a query or a pull at one basis. Its rows are shared with other snapshots, so do not modify them."""

    t: int
    added: list[Any]
    """The rows that the previous snapshot did not have."""
    removed: list[Any]
    """The rows that only the previous snapshot had."""
    error: AnnalsError | None
    """Why the query fails at this basis. For `added` and `removed`, its result then counts as empty."""
    _result: RowList = field(repr=False, compare=False)

    @cached_property
    def rows(self) -> list[Any]:
        """All rows, in the order and shape of `View.query` or `View.pull_many`. Raises `error`, if there is one."""
        if self.error:
            raise self.error
        return list(self._result.rows())


@dataclass(frozen=True)
class ScopeSnapshot:
    """The entities of a scope at one basis."""

    t: int
    added: list[Fact]
    """The datoms that the previous snapshot did not have, including those of the entities that entered."""
    removed: list[Fact]
    """The datoms that only the previous snapshot had, including those of the entities that left."""
    entered: list[int]
    left: list[int]
    error: AnnalsError | None
    """Why the query fails at this basis. For the differences, the scope then counts as empty."""
    _result: EntitySet = field(repr=False, compare=False)

    @cached_property
    def entities(self) -> dict[int, tuple[Fact, ...]]:
        """The datoms of every member, by entity id. Raises `error`, if there is one."""
        if self.error:
            raise self.error
        return dict(sorted(chain.from_iterable(bucket.items() for bucket in self._result.buckets)))


@dataclass(frozen=True, eq=False)
class RowList:
    """The result of a query or a pull."""

    blocks: tuple[list[Any], ...] = ()
    header: ResultHeader = field(default_factory=ResultHeader)
    error: AnnalsError | None = None

    def rows(self) -> Iterable[Any]:
        return chain.from_iterable(self.blocks)

    def changed(self, change: LiveChange) -> RowList:
        """Returns the result after a change."""
        blocks, header = ([], change.header) if change.reset else (list(self.blocks), self.header)
        rows = iter(_results.as_written(_results.Batch(header, change.rows)))
        for splice in change.splices:
            _splice(blocks, splice.at, splice.removed, list(islice(rows, splice.inserted)))
        return RowList(tuple(blocks), header, None if change.reset else self.error)

    def snapshot(self, t: int, previous: RowList) -> tuple[Snapshot, bool]:
        """Returns a snapshot, and whether its rows differ from `previous`."""
        before, after = (list(chain.from_iterable(blocks)) for blocks in _unshared(previous.blocks, self.blocks, id))
        removed, added = _difference(before, after)
        differs = bool(added or removed) or self._is_reordered(previous)
        return Snapshot(t, added, removed, self.error, self), differs

    def _is_reordered(self, previous: RowList) -> bool:
        pairs = zip(previous.rows(), self.rows(), strict=True)
        return any(x is not y and _identity(x) != _identity(y) for x, y in pairs)


@dataclass(frozen=True, eq=False)
class EntitySet:
    """The result of a scope."""

    buckets: tuple[dict[int, tuple[Fact, ...]], ...] = ({},) * _BUCKETS
    error: AnnalsError | None = None

    def changed(self, change: LiveChange) -> EntitySet:
        """Returns the result after a change."""
        base = EntitySet() if change.reset else self
        edited: dict[int, list[Fact]] = {e: [] for e in change.left}

        def facts_of(e: int) -> Sequence[Fact]:
            return edited.get(e, base.buckets[e % _BUCKETS].get(e, ()))

        for e, retracted in _by_entity(change.retracted).items():
            edited[e] = _unshared(facts_of(e), retracted, _identity)[0]
        for e, asserted in _by_entity(change.asserted).items():
            edited[e] = [*facts_of(e), *asserted]
        buckets = list(base.buckets)
        for at in {e % _BUCKETS for e in edited}:
            buckets[at] = dict(buckets[at])
        for e, facts in edited.items():
            if facts:
                buckets[e % _BUCKETS][e] = tuple(facts)
            else:
                buckets[e % _BUCKETS].pop(e, None)
        return EntitySet(tuple(buckets), base.error)

    def snapshot(self, t: int, previous: EntitySet) -> tuple[ScopeSnapshot, bool]:
        """Returns a snapshot, and whether its datoms differ from `previous`."""
        changes = [
            (e, old.get(e, ()), new.get(e, ()))
            for old, new in zip(previous.buckets, self.buckets, strict=True)
            if old is not new
            for e in old.keys() | new.keys()
            if old.get(e) is not new.get(e)
        ]
        snapshot = ScopeSnapshot(t, [], [], [], [], self.error, self)
        for e, before, after in sorted(changes):
            removed, added = _difference(before, after)
            snapshot.removed.extend(removed)
            snapshot.added.extend(added)
            if not (before and after):
                (snapshot.left if before else snapshot.entered).append(e)
        return snapshot, bool(snapshot.added or snapshot.removed)


def _splice(blocks: list[list[Any]], at: int, removed: int, inserted: list[Any]) -> None:
    """Replaces the affected blocks. Every block but the last keeps at least half of `_BLOCK_ROWS`."""
    starts = [0, *accumulate(map(len, blocks))]
    if at + removed > starts[-1]:
        raise Fault("INTERNAL", "the server changed a row that the result does not have")
    first = max(0, min(bisect_right(starts, at), len(blocks)) - 1)
    end = bisect_right(starts, at + removed)
    rows = list(chain.from_iterable(blocks[first:end]))
    rows[at - starts[first] : at - starts[first] + removed] = inserted
    if len(rows) < _BLOCK_ROWS // 2 and end < len(blocks):
        rows, end = rows + blocks[end], end + 1
    count = -(-len(rows) // _BLOCK_ROWS)
    blocks[first:end] = [rows[len(rows) * n // count : len(rows) * (n + 1) // count] for n in range(count)]


def _by_entity(chunk: Any) -> dict[int, list[Fact]]:
    facts: dict[int, list[Fact]] = {}
    for fact in map(Fact._make, _results.cells(chunk)):
        facts.setdefault(fact.e, []).append(fact)
    return facts


def _difference[T](before: Sequence[T], after: Sequence[T]) -> tuple[list[T], list[T]]:
    """Returns what was removed and what was added. Comparing by `id` first spares most rows the slow comparison."""
    return _unshared(*_unshared(before, after, id), _identity)


def _unshared[T](left: Sequence[T], right: Sequence[T], key: Callable[[T], Hashable]) -> tuple[list[T], list[T]]:
    """Returns both multisets without their intersection."""
    if not (left and right):
        return list(left), list(right)
    left_keys, right_keys = list(map(key, left)), list(map(key, right))
    return _without(left, left_keys, Counter(right_keys)), _without(right, right_keys, Counter(left_keys))


def _without[T](items: Sequence[T], keys: list[Hashable], others: Counter[Hashable]) -> list[T]:
    kept = []
    for item, key in zip(items, keys, strict=True):
        if others[key]:
            others[key] -= 1
        else:
            kept.append(item)
    return kept


def _identity(value: Any) -> Hashable:
    """Distinguishes what Python considers equal, such as 1, 1.0 and `True`, or 1.5M and 1.50M."""
    match value:
        case list() | tuple():
            return tuple(map(_identity, value))
        case dict():
            return frozenset(map(_identity, value.items()))
        case Tagged():
            return Tagged, value.tag, _identity(value.value)
        case float() | Decimal():
            return id(type(value)), str(value)
    return id(type(value)), value
