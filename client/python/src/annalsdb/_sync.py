"""The blocking client. `_async.py` is its twin."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, islice
from typing import TYPE_CHECKING, Any, Generic, cast
from uuid import UUID

import grpc

from annalsdb import _encode, _profile, _results, _session
from annalsdb._access import Identity
from annalsdb._calls import Call, list_databases, whoami
from annalsdb._follow import Follow, Transaction
from annalsdb._forms import declarations
from annalsdb._freshness import ReadLevel, Seen, checked_level, format_token
from annalsdb._live import Driver, LiveSession, Subscription, subscribe
from annalsdb._nesting import committing
from annalsdb._pipeline import Feed, in_background
from annalsdb._pool import Attempts, Pool
from annalsdb._profile import FilePath
from annalsdb._requests import Handle, Index, Point, Source
from annalsdb._results import Batch, Datom, LogEntry, Report, Shape
from annalsdb._schema import F, Forms, Schema
from annalsdb._serializable import Retries, TxRead, TxState
from annalsdb._session import ConnectionState, Session
from annalsdb._snapshots import Snapshot
from annalsdb._values import Entity, Query, TxData

if TYPE_CHECKING:
    import pandas
    import polars
    import pyarrow

    from annalsdb._arrow import Column


def connect(
    profile: FilePath | None = None,
    *,
    endpoints: Sequence[str] | str | None = None,
    ca: FilePath | None = None,
    cert: FilePath | None = None,
    key: FilePath | None = None,
    access_key: str | Callable[[], str] | None = None,
    timeout: float | None = 60,
    read_level: ReadLevel = "linearizable",
    multiplex: bool = True,
    route_by_database: bool = False,
) -> Client:
    """Returns a client. It connects on first use.

    Settings come from the arguments, then from `$ANNALS_ENDPOINTS`, `$ANNALS_CA`, `$ANNALS_CERT` and `$ANNALS_KEY`,
    then from the file `profile`, `$ANNALS_PROFILE` or `./.annals/profile.toml`. `timeout` is the default for all calls,
    in seconds. It includes retries, and limits the wait for the next rows rather than the whole result. `None`
    means no limit.

    `ca`, `cert` and `key` are each the path of a PEM file, or a string with the PEM text.

    `access_key` (or `$ANNALS_ACCESS_KEY`) is an access key or a JWT, which is used instead of a certificate. For a
    token that expires, pass a function. It is called before every request, so it should cache its token.

    By default, a read includes every transaction that was acknowledged before it, and needs a majority of the
    transactors. With `read_level="session"` it needs none, but may miss the commits of other clients.

    A busy client sends its concurrent short reads on a shared stream. If a proxy must see each call, pass
    `multiplex=False`.

    With `route_by_database`, the reads of a database prefer one peer server, on which all clients agree. Each server
    then caches only its share of the databases.
    """
    found = _profile.find(profile, access_key, endpoints=endpoints, ca=ca, cert=cert, key=key)
    pool = Pool(found, timeout, grpc.secure_channel, multiplex=multiplex, route_by_database=route_by_database)
    return Client(pool, read_level)


class Client:
    """Connections to a cluster. Create one with `connect` and share it between threads.

    Calls are spread over the peer servers and retried when one fails. At every read level, reads see everything
    that this client has written or read before.
    """

    def __init__(self, pool: Pool, read_level: ReadLevel = "linearizable") -> None:
        self._pool, self._seen, self._read_level = pool, Seen(), checked_level(read_level)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections and live sessions, and cancels the calls in flight."""
        for channel in self._pool.close():
            channel.close()

    def database(self, name: str) -> Database:
        """Returns a handle to a database, without checking that it exists."""
        return Database(self._pool, Source(name, self._seen, level=self._read_level))

    def create_database(
        self, name: str, *, exist_ok: bool = False, schema_on_read: bool = False, keep_history: bool = True
    ) -> Database:
        """Creates a database. With `schema_on_read`, the first use of an attribute declares it."""
        _run(self._pool, Source(name, self._seen).create(exist_ok, schema_on_read, keep_history))
        return self.database(name)

    def delete_database(self, name: str) -> None:
        """Deletes a database and its history."""
        list(_drive(self._pool, Source(name, self._seen).delete()))

    def list_databases(self) -> list[str]:
        """Returns the names of the databases, in order. The list is linearizable at every read level."""
        return _run(self._pool, list_databases())

    def whoami(self) -> Identity:
        """Returns the principal that the servers take this client for, and its grants."""
        return _run(self._pool, whoami())


class View(Handle):
    """A read-only view of a database. It can also be an argument of a query, for a source such as `$old`."""

    def __init__(self, pool: Pool, source: Source) -> None:
        self._pool, self._source = pool, source

    def as_of(self, point: Point) -> View:
        """Returns the database as of a `t`, a transaction id or an instant, inclusive."""
        return View(self._pool, self._source.narrowed(as_of=_encode.time_point(point)))

    def since(self, point: Point) -> View:
        """Returns only what was asserted after a `t`, a transaction id or an instant."""
        return View(self._pool, self._source.narrowed(since=_encode.time_point(point)))

    def history(self) -> View:
        """Returns every assertion and retraction."""
        return View(self._pool, self._source.narrowed(history=True))

    def speculate(self, data: TxData, *, timeout: float | None = None) -> tuple[View, Report]:
        """Returns the database as a transaction would leave it, and the report. Nothing is written."""
        source, report = _run(self._pool, self._source.speculate(data, timeout))
        return View(self._pool, source), report

    def query(self, query: Query, *args: Any, limit: int | None = None, timeout: float | None = None) -> Rows[Any]:
        """Runs a query, and returns its rows. `args` are its `:in` inputs, except `$`.

        A row is a tuple, a dictionary if the query has `:keys`, or a plain value for `[?x ...]` and `?x .`.
        """
        read = self._source.query(query, args, limit, timeout)
        return Rows(_Result(self._pool, read, self._source), _results.as_written)

    def subscribe(self, query: Query, *args: Any, min_interval: float = 0) -> Subscription[Snapshot]:
        """Subscribes to a query, on a live session that the client opens and closes."""
        catch_up = partial(_run, self._pool, self._source.sync(None, None, format_token))
        return subscribe(self._pool, self._source, _session.query(query, args), min_interval, catch_up)

    def explain(self, query: Query, *args: Any, analyze: bool = False, timeout: float | None = None) -> str:
        """Returns the plan of a query. With `analyze`, runs it and reports the rows and time of each step."""
        return _run(self._pool, self._source.explain(query, args, analyze, timeout))

    def pull(self, pattern: str, entity: Entity, *, timeout: float | None = None) -> dict[str, Any] | None:
        """Returns the attributes of an entity that `pattern` selects, or `None` if it has none of them."""
        return self.pull_many(pattern, [entity], timeout=timeout)[0]

    def pull_many(
        self, pattern: str, entities: Iterable[Entity], *, timeout: float | None = None
    ) -> list[dict[str, Any] | None]:
        """Pulls several entities in one call."""
        return _run(self._pool, self._source.pull(pattern, entities, timeout))

    def entity(self, entity: Entity, *, timeout: float | None = None) -> dict[str, Any] | None:
        """Returns every attribute of an entity, or `None` if it does not exist."""
        return _run(self._pool, self._source.entity(entity, timeout))[0]

    def datoms(
        self, index: Index, *components: Any, limit: int | None = None, timeout: float | None = None
    ) -> Rows[Datom]:
        """Returns the datoms of an index that start with `components`, in index order."""
        read = self._source.datoms(index, components, limit, timeout)
        return Rows(_Result(self._pool, read), _results.named(Datom._make))

    def index_range(
        self,
        attribute: str,
        start: Any = None,
        end: Any = None,
        *,
        limit: int | None = None,
        timeout: float | None = None,
    ) -> Rows[Datom]:
        """Returns the datoms of an indexed attribute with `start <= value < end`, in order. `None` is unbounded."""
        read = self._source.index_range(attribute, start, end, limit, timeout)
        return Rows(_Result(self._pool, read), _results.named(Datom._make))

    def log(
        self, start: Point | None = None, end: Point | None = None, *, timeout: float | None = None
    ) -> Rows[LogEntry]:
        """Returns the datoms of the transactions from `start` up to but excluding `end`, oldest first."""
        return Rows(_Result(self._pool, self._source.log(start, end, timeout)), _results.named(LogEntry._make))


class Database(View, Generic[F]):  # noqa: UP046 (F is covariant)
    """A database: a view of its present state that also commits transactions."""

    @property
    def read_token(self) -> str:
        """Lets any client read what this one has written or read so far, with `at_least`. Empty before that."""
        return self._source.read_token()

    def at_least(self, token: str | None) -> Database[F]:
        """Returns a handle whose reads include the basis of a `read_token`, such as one from a cookie.

        `None` and the empty string are no constraint. A malformed token raises `Incorrect`.
        """
        return Database(self._pool, self._source.at_least(token))

    def with_read_level(self, level: ReadLevel) -> Database[F]:
        """Returns a handle that reads at `"linearizable"`, `"session"` or a maximum staleness (a `timedelta`)."""
        return Database(self._pool, self._source.with_level(level))

    def typed[U](self, schema: type[Schema[U]]) -> Database[U]:
        """Returns a handle whose transactions a type checker checks against the `Schema` of `annals schema types`."""
        return Database(self._pool, self._source)

    def declare(self, definitions: Iterable[Mapping[str, Any]], *, timeout: float | None = None) -> None:
        """Installs the attributes and enumerated values whose current or former names do not exist yet.

        Unlike a transaction of the same maps, it never undoes a schema change, so it is safe at startup. It raises
        `Incorrect` if an attribute differs.
        """
        for forms in declarations(definitions):
            self.transact(forms, timeout=timeout)

    def run_transaction[T](self, function: Callable[[Tx[F]], T], timeout: float | None = None) -> T:
        """Runs `function` as a serializable transaction, and returns its result.

        After a conflict it runs again, so it should have no other effects. No run starts after `timeout` seconds; the
        last `Conflict` is raised instead. If the function raises or one of its reads fails, nothing is committed.

        If the transaction conflicts with a commit that the function has made other than through `tx`, it does not run
        again, and the error is `NESTED_COMMIT`. Any other such commit causes a `RuntimeWarning`.
        """
        with Retries(timeout, self._pool.timeout) as retries:
            while True:
                state = TxState(threading.Lock())
                try:
                    with state.running():
                        result = function(Tx(self._pool, self._source, state))
                    state.require_finished(result)
                    if state.writes:
                        state.report = _commit(self._pool, self._source.commit(state))
                    return result
                except Exception:
                    if not (conflict := state.conflict):
                        raise
                finally:
                    retries.end(state.scope)
                for pause in retries.pauses(state.scope, conflict, self._source.newest().incarnation):
                    time.sleep(pause)

    def transact(self, data: Forms[F], *, tx_id: UUID | None = None, timeout: float | None = None) -> Report:
        """Commits a transaction once, however often it has to be retried.

        Pass your own `tx_id` to extend that guarantee across calls or restarts of your program.
        """
        return _commit(self._pool, self._source.transact(cast(TxData, data), tx_id, timeout))

    def pipeline(
        self,
        transactions: Iterable[Forms[F]],
        *,
        on_report: Callable[[Report], object] | None = None,
        timeout: float | None = None,
    ) -> list[Report]:
        """Commits transactions in order, as the source produces them, without waiting for each. Returns the reports.

        For a slow or endless source, pass `on_report`. It receives each report as it arrives, and none is kept. The
        source is then iterated on another thread, so that a failure is raised even while the source is blocked.

        It stops at the first failure. Earlier transactions stay committed; `AnnalsError.committed` is their number.
        """
        pipeline, reports = self._source.pipeline(timeout), list[Report]()
        feed, deliver = Feed(pipeline), on_report or reports.append

        def commit_window() -> None:
            with committing() as record:
                for report in _drive(self._pool, pipeline):
                    deliver(record(report))

        source = cast("Iterable[TxData]", transactions)
        read, commit = partial(feed.read, source), partial(feed.commit, commit_window)
        with pipeline.cancellable():
            try:
                if on_report:
                    reading = in_background(read)
                    commit()
                    reading.result()
                else:
                    sending = in_background(commit)
                    try:
                        read()
                    except Exception:
                        sending.result()
                        raise
                    sending.result()
            finally:
                feed.stop()
        return reports

    def live(
        self, min_interval: float = 0, *, on_state: Callable[[ConnectionState], object] | None = None
    ) -> LiveSession[F]:
        """Opens a live session, whose updates are at least `min_interval` seconds apart.

        `on_state` is called whenever `LiveSession.state` changes. It must not block.
        """
        return LiveSession(self._pool, Session(self._source, min_interval, on_state))

    def follow(self, after_t: int | str | None = None) -> Generator[Transaction]:
        """Yields every transaction after a `position`, a read token or a `t`, or else after this call. It is endless.

        It resumes after a failure without a gap or a repetition. If a restore or a rollback has lost the position, or a
        transaction that was yielded, it raises `DIVERGED`. A bare `t` cannot be checked, so store positions.
        """
        after = _run(self._pool, self._source.sync(None, None, format_token)) if after_t is None else after_t
        return Driver(self._pool, Follow(self._source, after)).results()

    def sync(self, t: int | None = None, *, timeout: float | None = None) -> int:
        """Makes later reads see `t`, or everything that any client has committed so far. Returns the `t` reached."""
        return _run(self._pool, self._source.sync(t, timeout, lambda basis: basis.t))


class Tx(View, Generic[F]):  # noqa: UP046 (F is covariant)
    """A transaction of `Database.run_transaction`: one snapshot and its own writes, until the function returns."""

    def __init__(self, pool: Pool, source: Source, state: TxState) -> None:
        super().__init__(pool, source.within(state))
        self._state = state

    @property
    def report(self) -> Report | None:
        """The report of the commit, with the final ids. `None` before the commit, or if nothing was written."""
        return self._state.report

    def transact(self, data: Forms[F]) -> None:
        """Buffers a write, which later reads see. The next read or the commit validates it."""
        self._state.write(cast(TxData, data))

    def preview(self, *, timeout: float | None = None) -> Report:
        """Returns one report of the writes so far. The ids of new entities are valid only in this transaction."""
        return _run(self._pool, self._source.preview(self._state, timeout))


class Rows[T]:
    """A result at the basis of its call. All but its first chunk is fetched as it is iterated, each time."""

    def __init__(self, result: _Result, shape: Shape[T]) -> None:
        self._result, self._shape = result, shape

    def __iter__(self) -> Iterator[T]:
        return chain.from_iterable(map(self._shape, self._result.batches()))

    def __bool__(self) -> bool:
        """Returns whether there is a row."""
        return any(batch.chunk.row_count for batch in self._result.batches())

    def all(self) -> list[T]:
        """Returns every row."""
        return list(self)

    def first(self) -> T | None:
        """Returns the first row, or `None` if there is none."""
        return next(iter(self), None)

    def one(self, default: T = _results.NO_DEFAULT) -> T:
        """Returns the only row. Raises `LookupError` if there are several, or none and no `default`."""
        return _results.only(list(islice(self, 2)), default)

    def tuples(self) -> Rows[tuple[Any, ...]]:
        """Returns the rows as tuples, whatever the shape of the query."""
        return Rows(self._result, _results.tuples)

    def dicts(self) -> Rows[dict[str, Any]]:
        """Returns the rows as dictionaries, keyed by `:keys` or by the variables of `:find` without their `?`."""
        return Rows(self._result, _results.dicts)

    def into[U](self, factory: Callable[..., U]) -> Rows[U]:
        """Returns the rows as instances of a class, such as a dataclass or a Pydantic model.

        A column, or a key of the only pull, fills the field with its name, ignoring namespace, case and punctuation.
        Nested maps fill the classes in the annotations. A pull that finds nothing gives `None`.
        """
        return Rows(self._result, _results.objects(factory))

    def to_arrow(self) -> pyarrow.Table:
        """Returns the result as an Arrow table. Needs the extra `arrow`."""
        from annalsdb import _arrow

        return _arrow.table(list(self._result.batches()))

    def to_pandas(self) -> pandas.DataFrame:
        """Returns the result as a data frame, with a column for each key of a single pull. Needs the extra `pandas`."""
        from annalsdb import _pandas

        return _pandas.frame(self._result.frame_columns())

    def to_polars(self) -> polars.DataFrame:
        """Returns the result as a data frame, with a column for each key of a single pull. Needs the extra `polars`."""
        from annalsdb import _polars

        return _polars.frame(self._result.frame_columns())


class _Result:
    """A read that has run. It holds the first chunk and no stream, so it can be dropped at any time."""

    def __init__(self, pool: Pool, call: Call[Batch], source: Source | None = None) -> None:
        self._pool, self._call, self._source = pool, call, source
        self._first = list(_drive(pool, call))

    def batches(self) -> Generator[Batch]:
        yield from self._first
        if rest := self._call.rest():
            yield from _results_of(self._pool, rest)

    def frame_columns(self) -> list[Column]:
        from annalsdb import _arrow

        columns = _arrow.frame_columns(list(self.batches()))
        if not (self._source and (attributes := _arrow.untyped_attributes(columns))):
            return columns
        batches = list(_drive(self._pool, self._source.value_types(attributes)))
        return _arrow.with_types(columns, dict(row for batch in batches for row in _results.tuples(batch)))


def _commit(pool: Pool, call: Call[Report]) -> Report:
    with committing() as record, call.cancellable():
        return record(_run(pool, call))


def _run[T](pool: Pool, call: Call[T]) -> T:
    (result,) = _drive(pool, call)
    return result


def _drive[T](pool: Pool, call: Call[T]) -> Generator[T]:
    return _read_in_transaction(pool, call) if isinstance(call, TxRead) else _results_of(pool, call)


def _read_in_transaction[T](pool: Pool, call: TxRead[T]) -> Generator[T]:
    with call.state.read_lock, call.state.reading():
        results = list(_results_of(pool, call))
    yield from results


def _results_of[T](pool: Pool, call: Call[T]) -> Generator[T]:
    """Yields the results of a call, retrying as `Attempts` decides. A stream is read to its status, not reset."""
    attempts = Attempts(pool, call)
    while not call.done:
        access_key = attempts.access_key()
        try:
            attempts.connect()
            streams, shared = call.method.streams, attempts.multiplex(access_key)
            sent = attempts.send(access_key) if shared is None else call.method.parse(shared)
            for response in sent if streams else [sent]:
                for result in attempts.accept(response):
                    yield result
                    attempts.progressed()
            pause = attempts.failed(None) if streams and not call.done else 0
        except grpc.RpcError as failure:
            pause = 0 if call.done else attempts.failed(failure)
        finally:
            attempts.release()
        if pause:
            time.sleep(pause)
            attempts.resume()
