"""Builds the call for each operation. The synchronous and the asynchronous client differ only in how they drive it."""

import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import date
from functools import partial
from typing import Any, Literal
from uuid import UUID

from annalsdb import _calls, _decode, _encode, _results
from annalsdb._calls import MESSAGE_BYTES, Call, CatalogChange, Pipeline, Read, Transact, Unary, basis_of
from annalsdb._edn import query_text
from annalsdb._errors import Unsupported
from annalsdb._forms import entity_form
from annalsdb._freshness import DELETED, Basis, ReadLevel, Seen, checked_level, format_token, parse_token
from annalsdb._proto import common_pb2, database_pb2, query_pb2, transact_pb2
from annalsdb._results import Batch, Report
from annalsdb._serializable import Commit, TxRead, TxState
from annalsdb._values import Edn, Entity, Keyword, Query, TxData

type Index = Literal["eavt", "aevt", "avet", "vaet"]
type Point = int | date

ROW_FORMAT = 3
_OPTIONS = common_pb2.StreamOptions(row_format=ROW_FORMAT, chunk_bytes=1 << 20, answer_bytes=MESSAGE_BYTES)
_VALUE_TYPES = """[:find ?name ?type :in $ [?name ...]
    :where [?a :db/ident ?name] [?a :db/cardinality :db.cardinality/one] [?a :db/valueType ?t] [?t :db/ident ?type]]"""


class Handle:
    """The base of views, which lets a view be recognized among the arguments of a query."""

    _source: Source

    @property
    def name(self) -> str:
        """The name of the database."""
        return self._source.name


@dataclass(frozen=True)
class Source:
    """A database and a view of it."""

    name: str
    seen: Seen
    view: common_pb2.DatabaseValue | None = None
    """Everything but the name, and the read level unless a speculation pins it."""
    level: ReadLevel = "linearizable"
    floors: tuple[Basis, ...] = ()
    """From read tokens. They are untrusted, so they never enter `seen`."""
    tx: TxState | None = None
    write_count: int | None = None
    """How many writes of `tx` a read sees, if not all."""

    def with_level(self, level: ReadLevel) -> Source:
        return replace(self, level=checked_level(level))

    def at_least(self, token: str | None) -> Source:
        return replace(self, floors=(*self.floors, parse_token(token))) if token else self

    def read_token(self) -> str:
        return format_token(self._minimum() or self.newest())

    def within(self, tx: TxState) -> Source:
        return Source(self.name, self.seen, tx=tx)

    def pinned(self) -> Source:
        """Returns a source that does not see the later writes of its transaction."""
        if self.tx is None:
            return self
        self.tx.require_open()
        return replace(self, write_count=len(self.tx.writes))

    def reject_in_transaction(self, method: str) -> None:
        if self.tx:
            raise Unsupported("UNSUPPORTED", f"a transaction does not support {method}()", "call it on the database")

    def narrowed(self, **view: Any) -> Source:
        """Returns this source with some fields of its view replaced."""
        value = common_pb2.DatabaseValue()
        if self.view is not None:
            value.CopyFrom(self.view)
        for name in view:
            value.view.ClearField(name)
        value.view.MergeFrom(common_pb2.View(**view))
        return replace(self, view=value)

    def value_types(self, attributes: list[Keyword]) -> Call[Batch]:
        """Reads the types of the cardinality-one attributes among these, outside of any view or transaction."""
        return Source(self.name, self.seen, level="session").query(_VALUE_TYPES, (attributes,), None, None)

    def create(self, exist_ok: bool, schema_on_read: bool, keep_history: bool) -> Call[None]:
        flexibility = database_pb2.SCHEMA_FLEXIBILITY_READ if schema_on_read else database_pb2.SCHEMA_FLEXIBILITY_WRITE
        options = database_pb2.DatabaseOptions(schema_flexibility=flexibility, keep_history=keep_history)
        request = database_pb2.CreateDatabaseRequest(name=self.name, options=options, if_not_exists=exist_ok)
        return CatalogChange(
            _calls.CREATE, request, None, lambda r: self.note(Basis(r.database.incarnation, r.database.t))
        )

    def delete(self) -> Call[None]:
        request = database_pb2.DeleteDatabaseRequest(name=self.name)
        return CatalogChange(_calls.DELETE, request, None, lambda _: self.note(DELETED))

    def sync[T](self, t: int | None, timeout: float | None, result: Callable[[Basis], T]) -> Call[T]:
        def finish(response: database_pb2.SyncResponse) -> T:
            note(basis := Basis(response.incarnation, response.t, response.mark))
            return result(basis)

        note = self.covering_note() if t is None else self.note
        request = database_pb2.SyncRequest(database=self.name, t=_encode.unsigned("t", t))
        return Unary(_calls.SYNC, request, timeout, finish)

    def transact(self, data: TxData, tx_id: UUID | None, timeout: float | None) -> Call[Report]:
        request = self._transact_request(_encode.transaction(data), tx_id)
        return Transact(request, timeout, self._commit_note(), self.seen.unknown_ids).noting(self.note)

    def commit(self, tx: TxState) -> Call[Report]:
        state = common_pb2.TransactionState(token=tx.token, writes=tx.writes)
        request = self._transact_request(common_pb2.TransactionData(transaction=state), None)
        return Commit(request, self._commit_note(), self.seen.unknown_ids, tx).noting(self.note)

    def preview(self, tx: TxState, timeout: float | None) -> Call[Report]:
        def finish(response: query_pb2.SpeculateResponse) -> Report:
            self.note(basis_of(response))
            return _results.report(response.reports[-1], committed=False)

        request = query_pb2.SpeculateRequest(answer_bytes=MESSAGE_BYTES)
        self.fill(request.database)
        call = Unary(_calls.SPECULATE, request, timeout, finish).noting(self.note).reading(self.name)
        return TxRead(call, tx, list(tx.writes) or [_encode.transaction([])], [request.database])

    def _transact_request(self, data: common_pb2.TransactionData, tx_id: UUID | None) -> transact_pb2.TransactRequest:
        return transact_pb2.TransactRequest(
            database=self.name,
            tx_id=tx_id.bytes if tx_id else _calls.new_tx_id(),
            data=data,
            answer_bytes=MESSAGE_BYTES,
        )

    def pipeline(self, timeout: float | None) -> Pipeline:
        pipeline = Pipeline(self.name, timeout, self._commit_note(), self.seen.unknown_ids)
        pipeline.note = self.note
        return pipeline

    def speculate(self, data: TxData, timeout: float | None) -> Call[tuple[Source, Report]]:
        """The new source is pinned to a basis and a clock, so every read of it sees the same entity ids."""
        self.reject_in_transaction("speculate")
        request = query_pb2.SpeculateRequest(answer_bytes=MESSAGE_BYTES)
        value = request.database
        self.fill(value)
        if not value.speculated:
            value.with_instant_ms = time.time_ns() // 1_000_000
        value.speculated.append(_encode.transaction(data))

        def finish(response: query_pb2.SpeculateResponse) -> tuple[Source, Report]:
            self.note(basis_of(response))
            value.incarnation, value.seen_incarnation, value.seen_mark = response.incarnation, b"", response.mark
            value.read_level.exactly_t = response.basis_t
            return replace(self, view=value), _results.report(response.reports[-1], committed=False)

        return Unary(_calls.SPECULATE, request, timeout, finish).noting(self.note).reading(self.name)

    def query(self, query: Query, args: Sequence[Any], limit: int | None, timeout: float | None) -> Call[Batch]:
        request = query_pb2.QueryRequest(query=query_text(query))
        put_inputs(request, args, self.tx)
        inputs = [at for at, x in enumerate(args) if isinstance(x, Handle)]
        # The header describes the first database of the query, which may be one of the inputs.
        others = any(isinstance(x, Handle) or (isinstance(x, Edn) and "#annals/db" in x.text) for x in args)
        own = self.tx is not None or not others  # a transaction has only one database
        return self._read("query", request, limit, timeout, own, inputs)

    def explain(self, query: Query, args: Sequence[Any], analyze: bool, timeout: float | None) -> Call[str]:
        self.reject_in_transaction("explain")
        request = query_pb2.ExplainRequest(analyze=analyze)
        request.query.query = query_text(query)
        self.fill(request.query.database)
        put_inputs(request.query, args)
        call = Unary(_calls.EXPLAIN, request, timeout, lambda response: str(response.text))
        return call.noting(self.note).reading(self.name)

    def pull(self, pattern: str, entities: Iterable[Entity], timeout: float | None) -> Call[list[Any]]:
        return self._entities(_calls.PULL, query_pb2.PullRequest(pattern=pattern), entities, timeout)

    def entity(self, entity: Entity, timeout: float | None) -> Call[list[dict[str, Any] | None]]:
        return self._entities(_calls.ENTITY, query_pb2.EntityRequest(), [entity], timeout)

    def datoms(self, index: Index, components: Sequence[Any], limit: int | None, timeout: float | None) -> Call[Batch]:
        names = {"a", "e", "v"} if index == "vaet" else {"a", "e"}
        values = [_identifier(x) if index[at : at + 1] in names else x for at, x in enumerate(components)]
        return self._index(index, query_pb2.DATOMS_MODE_DATOMS, values, limit, timeout)

    def index_range(
        self, attribute: str, start: Any, end: Any, limit: int | None, timeout: float | None
    ) -> Call[Batch]:
        return self._index("avet", query_pb2.DATOMS_MODE_RANGE, [Keyword(attribute), start, end], limit, timeout)

    def log(self, start: Point | None, end: Point | None, timeout: float | None) -> Call[Batch]:
        first, last = (None if point is None else _encode.time_point(point) for point in (start, end))
        return self._read("log", query_pb2.LogRequest(start=first, end=last), None, timeout)

    def note(self, basis: Basis) -> None:
        self.seen.note(self.name, basis)

    def covering_note(self) -> _calls.Note:
        """Returns `note` for a request that is built afterwards, and whose response includes the session basis."""
        return partial(self.seen.note, self.name, covered=self.seen.count)

    def newest(self) -> Basis:
        return self.seen.newest(self.name)

    def fill(self, value: common_pb2.DatabaseValue) -> None:
        """Describes this source in a request."""
        if self.view is not None:
            value.CopyFrom(self.view)
        value.name = self.name
        if value.speculated or self.tx:
            return
        minimum = self._minimum() if self.seen.satisfies(self.name, self.level) else None
        if minimum is None:
            value.read_level.linearizable.SetInParent()
        else:
            value.seen_incarnation, value.read_level.at_least_t, value.seen_mark = minimum

    def _index(
        self, index: Index, mode: query_pb2.DatomsMode, values: list[Any], limit: int | None, timeout: float | None
    ) -> Call[Batch]:
        datoms = query_pb2.DatomsRequest(index=f"INDEX_KIND_{index.upper()}", mode=mode)
        for value in values:
            _encode.put(datoms.component_values.add(), value)
        return self._read("datoms", datoms, limit, timeout)

    def _read(
        self,
        kind: str,
        fields: Any,
        limit: int | None,
        timeout: float | None,
        own: bool = True,
        inputs: Sequence[int] = (),
    ) -> Call[Batch]:
        """`inputs` are the indexes of the inputs of a query that are views."""
        request = query_pb2.ReadChunkRequest()
        inner = getattr(request, kind)
        inner.CopyFrom(fields)
        inner.options.CopyFrom(_OPTIONS)
        if limit is not None:
            inner.options.limit = _encode.unsigned("limit", limit)
        note = self._fill_read(inner.database)
        read = Read(request, timeout, note if own else lambda _: None)
        read.text = inner.query if kind == "query" else None
        return self.pinned()._recorded(read, inner.database, *(inner.inputs[at].database for at in inputs))

    def _entities(
        self, method: _calls.Method, request: Any, entities: Iterable[Entity], timeout: float | None
    ) -> Call[list[Any]]:
        def finish(response: query_pb2.PullResponse) -> list[Any]:
            note(basis_of(response))
            values = [_decode.value(value) for value in response.values]
            # Any id resolves, even one without datoms.
            return [None if method is _calls.ENTITY and x and list(x) == ["db/id"] else x for x in values]

        note = self._fill_read(request.database)
        request.entity_refs.extend([_encode.entity_ref(entity) for entity in entities])
        request.answer_bytes = MESSAGE_BYTES
        read = Unary(method, request, timeout, finish)
        read.text = request.pattern if method is _calls.PULL else "[*]"
        return self._recorded(read, request.database)

    def _recorded[T](self, read: Call[T], *values: common_pb2.DatabaseValue) -> Call[T]:
        read.note, read.database = self.note, self.name
        return TxRead(read, self.tx, self.tx.writes[: self.write_count], values) if self.tx else read

    def _minimum(self) -> Basis | None:
        """Returns the latest of the session basis and the floors, or `None` if their incarnations differ."""
        bases = (self.newest(), *self.floors)
        latest = max(bases)
        return latest if all(basis.incarnation in (b"", latest.incarnation) for basis in bases) else None

    def _commit_note(self) -> _calls.Committed:
        """Returns the function that records the commits of a call. A replayed one may precede the call."""

        def committed(response: transact_pb2.TransactResponse) -> Report:
            report, note = response.report, self.note if response.replayed else covering_note
            note(Basis(report.incarnation, report.t, report.mark))
            return _results.report(report)

        covering_note = self.covering_note()
        return committed

    def _fill_read(self, value: common_pb2.DatabaseValue) -> _calls.Note:
        """Fills `value`, and returns the function that records the basis of a read of it, if that is committed."""

        def note(basis: Basis) -> None:
            if self.tx:
                # The writes of a transaction have the t after its snapshot.
                self.note(Basis(basis.incarnation, basis.t - 1) if value.transaction.writes else basis)
            elif basis.incarnation and not value.speculated:
                covering_note(basis)
                if value.read_level.HasField("linearizable"):
                    self.seen.confirmed_at[self.name] = started

        started, covering_note = time.monotonic(), self.covering_note()
        self.fill(value)
        return note


def put_inputs(request: Any, args: Sequence[Any], tx: TxState | None = None) -> None:
    """Appends the arguments of a query to the `inputs` of a message."""
    for argument in args:
        if isinstance(argument, Handle):
            if argument._source.tx is not tx:
                raise ValueError("a query cannot combine a view of a transaction with a view from outside it")
            argument._source.fill(request.inputs.add().database)
        elif isinstance(argument, Edn):
            request.inputs.add().edn = argument.text
        else:
            _encode.put(request.inputs.add().value, argument)


def _identifier(entity: Any) -> Any:
    return Keyword(entity) if isinstance(entity, str) and not entity.isdecimal() else entity_form(entity)
