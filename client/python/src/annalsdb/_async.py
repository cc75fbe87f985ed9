"""The asyncio client. `_sync.py` is its twin."""

from __future__ import annotations

import asyncio
import time
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Coroutine,
    Iterable,
    Mapping,
    Sequence,
)
from contextlib import aclosing
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Generic, cast
from uuid import UUID

import grpc

from annalsdb import _encode, _pipeline, _profile, _results, _session
from annalsdb._access import Identity
from annalsdb._calls import Call, list_databases, whoami
from annalsdb._follow import Follow, Transaction
from annalsdb._forms import declarations
from annalsdb._freshness import ReadLevel, Seen, checked_level, format_token
from annalsdb._live_async import AsyncLiveSession, AsyncSubscription, drive
from annalsdb._multiplex import END_TIMEOUT_S
from annalsdb._nesting import committing
from annalsdb._pending_reads import PendingRead
from annalsdb._pool import Attempts, Pool, record_statuses
from annalsdb._profile import FilePath
from annalsdb._requests import Handle, Index, Point, Source
from annalsdb._results import Batch, Datom, LogEntry, Report, Shape
from annalsdb._schema import F, Forms, Schema
from annalsdb._serializable import Buffered, Retries, TxRead, TxState
from annalsdb._session import ConnectionState, Session
from annalsdb._snapshots import Snapshot
from annalsdb._values import Entity, Query, TxData

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from annalsdb._arrow import Column


_END_OF_STREAM = grpc.aio.EOF
# Closing a client with more calls than this waits for the given events and time per call.
_FEW_CALLS, _CANCELLATION_EVENTS, _CANCELLATION_S = 32, 4, 0.001
# Limits the wait for those events on an event loop that other tasks keep busy.
_DRAIN_TIMEOUT_S = 5.0


def connect_async(
    profile: FilePath | None = None,
    *,
    endpoints: Sequence[str] | str | None = None,
    ca: FilePath | None = None,
    cert: FilePath | None = None,
    key: FilePath | None = None,
    access_key: str | Callable[[], str | Awaitable[str]] | None = None,
    timeout: float | None = 60,
    read_level: ReadLevel = "linearizable",
    multiplex: bool = True,
    route_by_database: bool = False,
) -> AsyncClient:
    """Returns a client for asyncio. The arguments are those of `connect`. Cancelling a task cancels its call.

    A function that is passed as `access_key` may be asynchronous. If it is not, it must not block.
    """
    found = _profile.find(profile, access_key, endpoints=endpoints, ca=ca, cert=cert, key=key)
    pool = Pool(found, timeout, grpc.aio.secure_channel, asyncio.get_running_loop, multiplex, route_by_database)
    return AsyncClient(pool, read_level)


class AsyncClient:
    """Connections to a cluster. Create one with `connect_async` and share it between tasks and event loops.

    Calls are spread over the peer servers and retried when one fails. At every read level, reads see everything
    that this client has written or read before.
    """

    def __init__(self, pool: Pool, read_level: ReadLevel = "linearizable") -> None:
        self._pool, self._seen, self._read_level = pool, Seen(), checked_level(read_level)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Closes the connections and live sessions, and cancels the calls in flight."""
        tasks, calls = self._pool.stream_tasks(), self._pool.open_calls()
        await self._pool.pending_reads.cancel()
        for channel in self._pool.close():
            await channel.close()
        if tasks:
            await asyncio.wait(tasks, timeout=END_TIMEOUT_S)
        if calls > _FEW_CALLS:
            await _drain_cancellations(calls)

    def database(self, name: str) -> AsyncDatabase:
        """Returns a handle to a database, without checking that it exists."""
        return AsyncDatabase(self._pool, Source(name, self._seen, level=self._read_level))

    async def create_database(
        self, name: str, *, exist_ok: bool = False, schema_on_read: bool = False, keep_history: bool = True
    ) -> AsyncDatabase:
        """Creates a database. With `schema_on_read`, the first use of an attribute declares it."""
        await _run(self._pool, Source(name, self._seen).create(exist_ok, schema_on_read, keep_history))
        return self.database(name)

    async def delete_database(self, name: str) -> None:
        """Deletes a database and its history."""
        await _collect(self._pool, Source(name, self._seen).delete())

    async def list_databases(self) -> list[str]:
        """Returns the names of the databases, in order. The list is linearizable at every read level."""
        return await _run(self._pool, list_databases())

    async def whoami(self) -> Identity:
        """Returns the principal that the servers take this client for, and its grants."""
        return await _run(self._pool, whoami())


class AsyncView(Handle):
    """A read-only view of a database. It can also be an argument of a query, for a source such as `$old`."""

    def __init__(self, pool: Pool, source: Source) -> None:
        self._pool, self._source = pool, source

    def as_of(self, point: Point) -> AsyncView:
        """Returns the database as of a `t`, a transaction id or an instant, inclusive."""
        return self._view(self._source.narrowed(as_of=_encode.time_point(point)))

    def since(self, point: Point) -> AsyncView:
        """Returns only what was asserted after a `t`, a transaction id or an instant."""
        return self._view(self._source.narrowed(since=_encode.time_point(point)))

    def history(self) -> AsyncView:
        """Returns every assertion and retraction."""
        return self._view(self._source.narrowed(history=True))

    async def speculate(self, data: TxData, *, timeout: float | None = None) -> tuple[AsyncView, Report]:
        """Returns the database as a transaction would leave it, and the report. Nothing is written."""
        source, report = await _run(self._pool, self._source.speculate(data, timeout))
        return AsyncView(self._pool, source), report

    def query(self, query: Query, *args: Any, limit: int | None = None, timeout: float | None = None) -> AsyncRows[Any]:
        """Runs a query, and returns its rows. `args` are its `:in` inputs, except `$`.

        A row is a tuple, a dictionary if the query has `:keys`, or a plain value for `[?x ...]` and `?x .`.
        """
        read = self._source.query(query, args, limit, timeout)
        return AsyncRows(_Result(self._pool, read, self._source), _results.as_written)

    def subscribe(self, query: Query, *args: Any, min_interval: float = 0) -> AsyncSubscription[Snapshot]:
        """Subscribes to a query, on a live session of its own that ends with the subscription."""
        message, session = _session.query(query, args), Session(self._source, min_interval, None)
        subscription = AsyncSubscription[Snapshot](session, message)
        session.closes_when_empty = True
        AsyncLiveSession(self._pool, session)
        return subscription

    async def explain(self, query: Query, *args: Any, analyze: bool = False, timeout: float | None = None) -> str:
        """Returns the plan of a query. With `analyze`, runs it and reports the rows and time of each step."""
        return await _run(self._pool, self._source.explain(query, args, analyze, timeout))

    async def pull(self, pattern: str, entity: Entity, *, timeout: float | None = None) -> dict[str, Any] | None:
        """Returns the attributes of an entity that `pattern` selects, or `None` if it has none of them."""
        return (await self.pull_many(pattern, [entity], timeout=timeout))[0]

    async def pull_many(
        self, pattern: str, entities: Iterable[Entity], *, timeout: float | None = None
    ) -> list[dict[str, Any] | None]:
        """Pulls several entities in one call."""
        return await _run(self._pool, self._source.pull(pattern, entities, timeout))

    async def entity(self, entity: Entity, *, timeout: float | None = None) -> dict[str, Any] | None:
        """Returns every attribute of an entity, or `None` if it does not exist."""
        return (await _run(self._pool, self._source.entity(entity, timeout)))[0]

    def datoms(
        self, index: Index, *components: Any, limit: int | None = None, timeout: float | None = None
    ) -> AsyncRows[Datom]:
        """Returns the datoms of an index that start with `components`, in index order."""
        read = self._source.datoms(index, components, limit, timeout)
        return AsyncRows(_Result(self._pool, read), _results.named(Datom._make))

    def index_range(
        self,
        attribute: str,
        start: Any = None,
        end: Any = None,
        *,
        limit: int | None = None,
        timeout: float | None = None,
    ) -> AsyncRows[Datom]:
        """Returns the datoms of an indexed attribute with `start <= value < end`, in order. `None` is unbounded."""
        read = self._source.index_range(attribute, start, end, limit, timeout)
        return AsyncRows(_Result(self._pool, read), _results.named(Datom._make))

    def log(
        self, start: Point | None = None, end: Point | None = None, *, timeout: float | None = None
    ) -> AsyncRows[LogEntry]:
        """Returns the datoms of the transactions from `start` up to but excluding `end`, oldest first."""
        return AsyncRows(_Result(self._pool, self._source.log(start, end, timeout)), _results.named(LogEntry._make))

    def _view(self, source: Source) -> AsyncView:
        return (_AsyncTxView if source.tx else AsyncView)(self._pool, source)


class AsyncDatabase(AsyncView, Generic[F]):  # noqa: UP046 (F is covariant)
    """A database: a view of its present state that also commits transactions."""

    @property
    def read_token(self) -> str:
        """Lets any client read what this one has written or read so far, with `at_least`. Empty before that."""
        return self._source.read_token()

    def at_least(self, token: str | None) -> AsyncDatabase[F]:
        """Returns a handle whose reads include the basis of a `read_token`, such as one from a cookie.

        `None` and the empty string are no constraint. A malformed token raises `Incorrect`.
        """
        return AsyncDatabase(self._pool, self._source.at_least(token))

    def with_read_level(self, level: ReadLevel) -> AsyncDatabase[F]:
        """Returns a handle that reads at `"linearizable"`, `"session"` or a maximum staleness (a `timedelta`)."""
        return AsyncDatabase(self._pool, self._source.with_level(level))

    def typed[U](self, schema: type[Schema[U]]) -> AsyncDatabase[U]:
        """Returns a handle whose transactions a type checker checks against the `Schema` of `annals schema types`."""
        return AsyncDatabase(self._pool, self._source)

    async def declare(self, definitions: Iterable[Mapping[str, Any]], *, timeout: float | None = None) -> None:
        """Installs the attributes and enumerated values whose current or former names do not exist yet.

        Unlike a transaction of the same maps, it never undoes a schema change, so it is safe at startup. It raises
        `Incorrect` if an attribute differs.
        """
        for forms in declarations(definitions):
            await self.transact(forms, timeout=timeout)

    async def run_transaction[T](
        self, function: Callable[[AsyncTx[F]], Awaitable[T]], timeout: float | None = None
    ) -> T:
        """Runs `function` as a serializable transaction, and returns its result.

        After a conflict it runs again, so it should have no other effects. No run starts after `timeout` seconds; the
        last `Conflict` is raised instead. If the function raises or one of its reads fails, nothing is committed.

        If the transaction conflicts with a commit that the function has made other than through `tx`, it does not run
        again, and the error is `NESTED_COMMIT`. Any other such commit causes a `RuntimeWarning`.
        """
        with Retries(timeout, self._pool.timeout) as retries:
            while True:
                state = TxState(asyncio.Lock())
                try:
                    with state.running():
                        state.require_awaitable(started := function(AsyncTx(self._pool, self._source, state)))
                        result = await started
                    if state.writes:
                        state.report = await _commit(self._pool, self._source.commit(state))
                    return cast(T, None) if isinstance(result, Buffered) else result
                except Exception:
                    if not (conflict := state.conflict):
                        raise
                finally:
                    retries.end(state.scope)
                for pause in retries.pauses(state.scope, conflict, self._source.newest().incarnation):
                    await asyncio.sleep(pause)

    async def transact(self, data: Forms[F], *, tx_id: UUID | None = None, timeout: float | None = None) -> Report:
        """Commits a transaction once, however often it has to be retried.

        Pass your own `tx_id` to extend that guarantee across calls or restarts of your program.
        """
        return await _commit(self._pool, self._source.transact(cast(TxData, data), tx_id, timeout))

    async def pipeline(
        self,
        transactions: Iterable[Forms[F]] | AsyncIterable[Forms[F]],
        *,
        on_report: Callable[[Report], object] | None = None,
        timeout: float | None = None,
    ) -> list[Report]:
        """Commits transactions in order, as the source produces them, without waiting for each. Returns the reports.

        For a slow or endless source, pass `on_report`, a function or a coroutine function. It receives each report as
        it arrives, and none is kept. A source that waits should be asynchronous, or else it blocks the event loop.

        It stops at the first failure. Earlier transactions stay committed; `AnnalsError.committed` is their number.
        """
        pipeline, reports = self._source.pipeline(timeout), list[Report]()
        deliver: Callable[[Report], object] = on_report or reports.append

        async def commit_window() -> None:
            with committing() as record, pipeline.cancellable():
                await _await_reads(self._pool, pipeline)
                async with aclosing(_drive(self._pool, pipeline)) as window:
                    async for report in window:
                        if isawaitable(delivered := deliver(record(report))):
                            await delivered

        await _pipeline.run_async(
            pipeline, cast("Iterable[TxData] | AsyncIterable[TxData]", transactions), commit_window
        )
        return reports

    def live(
        self, min_interval: float = 0, *, on_state: Callable[[ConnectionState], object] | None = None
    ) -> AsyncLiveSession[F]:
        """Opens a live session, whose updates are at least `min_interval` seconds apart.

        `on_state` is called whenever `AsyncLiveSession.state` changes. It must not block.
        """
        return AsyncLiveSession(self._pool, Session(self._source, min_interval, on_state))

    def follow(self, after_t: int | str | None = None) -> AsyncGenerator[Transaction]:
        """Yields every transaction after a `position`, a read token or a `t`, or else after this call. It is endless.

        It resumes after a failure without a gap or a repetition. If a restore or a rollback has lost the position, or a
        transaction that was yielded, it raises `DIVERGED`. A bare `t` cannot be checked, so store positions.
        """
        if after_t is not None:
            return drive(self._pool, Follow(self._source, after_t))
        sync = self._source.sync(None, None, format_token)
        return self._follow_from(PendingRead(lambda: _run(self._pool, sync), self._pool.pending_reads))

    async def _follow_from(self, position: PendingRead[str]) -> AsyncGenerator[Transaction]:
        async with aclosing(drive(self._pool, Follow(self._source, await position.result()))) as transactions:
            async for transaction in transactions:
                yield transaction

    async def sync(self, t: int | None = None, *, timeout: float | None = None) -> int:
        """Makes later reads see `t`, or everything that any client has committed so far. Returns the `t` reached."""
        return await _run(self._pool, self._source.sync(t, timeout, lambda basis: basis.t))


class _AsyncTxView(AsyncView):
    """A coroutine starts when it is awaited, but a read sees only the writes before it was called."""

    def pull(
        self, pattern: str, entity: Entity, *, timeout: float | None = None
    ) -> Coroutine[Any, Any, dict[str, Any] | None]:
        return AsyncView(self._pool, self._source.pinned()).pull(pattern, entity, timeout=timeout)

    def pull_many(
        self, pattern: str, entities: Iterable[Entity], *, timeout: float | None = None
    ) -> Coroutine[Any, Any, list[dict[str, Any] | None]]:
        return AsyncView(self._pool, self._source.pinned()).pull_many(pattern, entities, timeout=timeout)

    def entity(self, entity: Entity, *, timeout: float | None = None) -> Coroutine[Any, Any, dict[str, Any] | None]:
        return AsyncView(self._pool, self._source.pinned()).entity(entity, timeout=timeout)


class AsyncTx(_AsyncTxView, Generic[F]):  # noqa: UP046 (F is covariant)
    """A transaction of `AsyncDatabase.run_transaction`: one snapshot and its own writes, until the function returns."""

    def __init__(self, pool: Pool, source: Source, state: TxState) -> None:
        super().__init__(pool, source.within(state))
        self._state = state

    @property
    def report(self) -> Report | None:
        """The report of the commit, with the final ids. `None` before the commit, or if nothing was written."""
        return self._state.report

    def transact(self, data: Forms[F]) -> Awaitable[None]:
        """Buffers a write at once, so `await` is optional. Later reads see it, and they or the commit validate it."""
        self._state.write(cast(TxData, data))
        return Buffered()

    def preview(self, *, timeout: float | None = None) -> Coroutine[Any, Any, Report]:
        """Returns one report of the writes so far. The ids of new entities are valid only in this transaction."""
        return _run(self._pool, self._source.preview(self._state, timeout))


class AsyncRows[T]:
    """A result at the basis of its call. All but its first chunk is fetched as it is iterated, each time.

    The read starts at once, and its error is raised where the rows are used. Until then, the client's commits wait for
    its response, so that it does not include them.
    """

    def __init__(self, result: _Result, shape: Shape[T]) -> None:
        self._result, self._shape = result, shape

    async def __aiter__(self) -> AsyncIterator[T]:
        async with aclosing(self._result.batches()) as batches:
            async for batch in batches:
                for row in self._shape(batch):
                    yield row

    def __bool__(self) -> bool:
        raise TypeError("the rows may not have arrived yet; test `await rows.all()` instead")

    async def all(self) -> list[T]:
        """Returns every row."""
        return await self._take(None)

    async def first(self) -> T | None:
        """Returns the first row, or `None` if there is none."""
        return next(iter(await self._take(1)), None)

    async def one(self, default: T = _results.NO_DEFAULT) -> T:
        """Returns the only row. Raises `LookupError` if there are several, or none and no `default`."""
        return _results.only(await self._take(2), default)

    def tuples(self) -> AsyncRows[tuple[Any, ...]]:
        """Returns the rows as tuples, whatever the shape of the query."""
        return AsyncRows(self._result, _results.tuples)

    def dicts(self) -> AsyncRows[dict[str, Any]]:
        """Returns the rows as dictionaries, keyed by `:keys` or by the variables of `:find` without their `?`."""
        return AsyncRows(self._result, _results.dicts)

    def into[U](self, factory: Callable[..., U]) -> AsyncRows[U]:
        """Returns the rows as instances of a class, such as a dataclass or a Pydantic model.

        A column, or a key of the only pull, fills the field with its name, ignoring namespace, case and punctuation.
        Nested maps fill the classes in the annotations. A pull that finds nothing gives `None`.
        """
        return AsyncRows(self._result, _results.objects(factory))

    async def to_arrow(self) -> pyarrow.Table:
        """Returns the result as an Arrow table. Needs the extra `arrow`."""
        from annalsdb import _arrow

        return _arrow.table(await self._result.collect())

    async def to_pandas(self) -> pandas.DataFrame:
        """Returns the result as a data frame, with a column for each key of a single pull. Needs the extra `pandas`."""
        from annalsdb import _pandas

        return _pandas.frame(await self._result.frame_columns())

    async def to_polars(self) -> polars.DataFrame:
        """Returns the result as a data frame, with a column for each key of a single pull. Needs the extra `polars`."""
        from annalsdb import _polars

        return _polars.frame(await self._result.frame_columns())

    async def _take(self, count: int | None) -> list[T]:
        rows: list[T] = []
        async with aclosing(self._result.batches()) as batches:
            async for batch in batches:
                rows += self._shape(batch)
                if count and len(rows) >= count:
                    return rows[:count]
        return rows


class _Result:
    """A read that has started. It holds the first chunk and no stream, so it can be dropped at any time."""

    def __init__(self, pool: Pool, call: Call[Batch], source: Source | None = None) -> None:
        self._pool, self._call, self._source = pool, call, source
        self._first = PendingRead(partial(_collect, pool, call), pool.pending_reads)

    async def batches(self) -> AsyncGenerator[Batch]:
        for batch in await self._first.result():
            yield batch
        if rest := self._call.rest():
            async with aclosing(_results_of(self._pool, rest)) as batches:
                async for batch in batches:
                    yield batch

    async def collect(self) -> list[Batch]:
        return [batch async for batch in self.batches()]

    async def frame_columns(self) -> list[Column]:
        from annalsdb import _arrow

        columns = _arrow.frame_columns(await self.collect())
        if not (self._source and (attributes := _arrow.untyped_attributes(columns))):
            return columns
        batches = await _collect(self._pool, self._source.value_types(attributes))
        return _arrow.with_types(columns, dict(row for batch in batches for row in _results.tuples(batch)))


async def _commit(pool: Pool, call: Call[Report]) -> Report:
    with committing() as record, call.cancellable():
        await _await_reads(pool, call)
        return record(await _run(pool, call))


async def _await_reads(pool: Pool, commit: Call[Report]) -> None:
    if error := await pool.pending_reads.wait(pool.timeout if commit.timeout is None else commit.timeout):
        raise commit.final(error)


async def _drain_cancellations(calls: int) -> None:
    """Older versions of grpc.aio hang at exit if the event loop ends with hundreds of their events pending."""
    await asyncio.sleep(min(calls * _CANCELLATION_S, END_TIMEOUT_S))
    # Each iteration of the loop consumes one event, and a slow host runs few of them during that sleep.
    deadline = time.monotonic() + _DRAIN_TIMEOUT_S
    for _ in range(calls * _CANCELLATION_EVENTS):
        if time.monotonic() > deadline:
            break
        await asyncio.sleep(0)


async def _run[T](pool: Pool, call: Call[T]) -> T:
    (result,) = await _collect(pool, call)
    return result


async def _collect[T](pool: Pool, call: Call[T]) -> list[T]:
    return [result async for result in _drive(pool, call)]


def _drive[T](pool: Pool, call: Call[T]) -> AsyncGenerator[T]:
    return _read_in_transaction(pool, call) if isinstance(call, TxRead) else _results_of(pool, call)


async def _read_in_transaction[T](pool: Pool, call: TxRead[T]) -> AsyncGenerator[T]:
    async with call.state.read_lock:
        with call.state.reading():
            results = [result async for result in _results_of(pool, call)]
    for result in results:
        yield result


async def _results_of[T](pool: Pool, call: Call[T]) -> AsyncGenerator[T]:
    """Yields the results of a call, retrying as `Attempts` decides. A stream is read to its status, not reset."""
    attempts = Attempts(pool, call)
    while not call.done:
        access_key, statuses = await attempts.access_key_async(), []
        try:
            if (probe := attempts.connect()) is not None:
                await probe
            streams = call.method.streams
            sent: Any = attempts.send(access_key) if streams else _unary(attempts, call, access_key)
            if call.method.style == "stream_stream":
                statuses = record_statuses(sent)
            while (response := await (sent.read() if streams else sent)) is not _END_OF_STREAM:
                for result in attempts.accept(response):
                    yield result
                    attempts.progressed()
                if not streams:
                    break
            pause = attempts.failed(None) if streams and not call.done else 0
        except grpc.RpcError as failure:
            pause = 0 if call.done else attempts.failed(statuses[0] if statuses else failure)
        except asyncio.CancelledError:
            if not attempts.explains_cancellation():
                raise
            pause = 0 if call.done else attempts.failed(None)
        finally:
            attempts.release()
        if pause:
            await asyncio.sleep(pause)
            attempts.resume()


async def _unary(attempts: Attempts, call: Call[Any], access_key: str | None) -> Any:
    if (shared := attempts.multiplex(access_key)) is not None and (response := await shared) is not None:
        return call.method.parse(response)
    return await attempts.send(access_key)
