"""Live sessions of the blocking client. `_live_async.py` is its twin."""

import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, Generic, cast

import grpc

from annalsdb import _session
from annalsdb._calls import Call
from annalsdb._errors import AnnalsError
from annalsdb._nesting import committing
from annalsdb._pipeline import in_background
from annalsdb._pool import MAX_TIMEOUT_SECONDS, SILENCE_S, Attempts, Pool
from annalsdb._proto import live_pb2
from annalsdb._requests import Source
from annalsdb._results import Report
from annalsdb._schema import F, Forms
from annalsdb._session import ConnectionState, Session
from annalsdb._snapshots import ScopeSnapshot, Snapshot
from annalsdb._values import Entity, Query, TxData

# A session takes three threads, and gRPC wakes one of them ten times per second. A thousand stall the interpreter.
_MAX_UNSHARED_SESSIONS = 32


class LiveSession(Generic[F]):  # noqa: UP046 (F is covariant)
    """One stream that carries subscriptions and transactions, and reconnects automatically.

    Create one with `Database.live`, and close it when you are done. Threads can share it.
    """

    def __init__(self, pool: Pool, session: Session) -> None:
        self._pool, self._session, self._driver = pool, session, Driver(pool, session)
        session.start_stream, session.on_close = self._start_stream, self._driver.stop
        pool.sessions.add(session)
        in_background(self._run, "annals-live")

    def __enter__(self) -> LiveSession[F]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def state(self) -> ConnectionState:
        """`connecting`, `connected`, `reconnecting` or `closed`."""
        return self._session.state

    @property
    def error(self) -> Exception | None:
        """Why the session is not connected, if an error is the cause."""
        return self._session.error

    def close(self) -> None:
        """Ends the subscriptions. Transactions in flight raise `UNKNOWN_OUTCOME`."""
        self._session.close()

    def subscribe(self, query: Query, *args: Any) -> Subscription[Snapshot]:
        """Subscribes to a query. `args` are its `:in` inputs, except `$`."""
        return Subscription(self._session, _session.query(query, args))

    def subscribe_pull(self, pattern: str, entities: Iterable[Entity]) -> Subscription[Snapshot]:
        """Subscribes to a pull, which has one row per entity."""
        return Subscription(self._session, _session.pull(pattern, entities))

    def subscribe_scope(self, query: Query, *args: Any, pattern: str | None = None) -> Subscription[ScopeSnapshot]:
        """Subscribes to all datoms of the entities that a query finds, and of those that `pattern` reaches."""
        return Subscription(self._session, _session.scope(query, args, pattern))

    def current(self, *subscriptions: Subscription[Any], timeout: float | None = None) -> list[Any]:
        """Returns a snapshot of each subscription, all at one basis. It does not affect their next snapshots."""
        signal, entries = threading.Event(), [subscription._entry for subscription in subscriptions]
        timeout = self._pool.timeout if timeout is None else timeout
        return _wait(self._session, lambda: self._session.poll_current(entries, signal), signal, timeout)

    def transact(self, data: Forms[F], *, timeout: float | None = None) -> Report:
        """Commits a transaction once, and returns when the subscriptions include it. The report has no datoms.

        Up to 256 transactions of different threads are in flight at once, and more wait.
        """
        signal = threading.Event()
        with committing() as record:
            write = self._session.transact(cast(TxData, data), signal)
            with self._session.waiting_for(write):
                signal.wait(min(self._pool.timeout if timeout is None else timeout, MAX_TIMEOUT_SECONDS))
            return record(self._session.outcome(write))

    def _run(self) -> None:
        try:
            for _ in self._driver.results():
                pass
        except Exception as error:
            self._session.close(error)
        finally:
            self._pool.sessions.discard(self._session)

    def _start_stream(self) -> Iterator[live_pb2.LiveRequest]:
        signal = threading.Event()
        stream, first = self._session.open(signal)

        def requests() -> Iterator[live_pb2.LiveRequest]:
            yield first
            while not stream.ended:
                if (request := self._session.poll_request(stream)) is not None:
                    yield request
                else:
                    signal.wait()

        return requests()


class Subscription[T]:
    """The snapshots of a query, a pull or a scope, for one consumer. Changes that it has not read yet are coalesced.

    Iterate over it or call `next`. Leaving the loop closes the subscription, and closing it ends the loop.
    """

    def __init__(self, session: Session, message: live_pb2.Subscription) -> None:
        self._session, self._signal = session, threading.Event()
        self._entry = session.subscribe(message, self._signal)

    def __enter__(self) -> Subscription[T]:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[T]:
        try:
            while True:
                yield self.next()
        except AnnalsError:
            if not self._entry.closed:
                raise
        finally:
            self.close()

    def next(self, timeout: float | None = None) -> T:
        """Returns the first snapshot, or waits until the result differs from the previous one.

        Raises `Interrupted` after `timeout` seconds or if the subscription is closed, and otherwise the error that has
        ended the subscription or its session.
        """
        snapshot: T = _wait(self._session, lambda: self._session.poll_snapshot(self._entry), self._signal, timeout)
        return snapshot

    def close(self) -> None:
        """Unsubscribes."""
        self._session.unsubscribe(self._entry)


class Driver[T]:
    """Drives an endless call. It replaces a stream that fails, ends or stays silent."""

    def __init__(self, pool: Pool, call: Call[T]) -> None:
        self._call, self._attempts = call, Attempts(pool, call)
        self._stopped = threading.Event()
        self._sent: Any = None
        self._waiting_since: float | None = None

    def results(self) -> Generator[T]:
        """Yields the results of the call until `stop`."""
        while not self._stopped.is_set():
            sent = self._sent = self._attempts.start_endless(self._attempts.access_key())
            finished, silent, failure = threading.Event(), threading.Event(), None
            in_background(partial(self._watch, sent, finished, silent), "annals-watchdog")
            try:
                while not self._stopped.is_set() and (response := self._receive(sent)) is not None:
                    self._attempts.progressed()
                    yield from self._call.accept(response)
            except grpc.RpcError as error:
                failure = error
            finally:
                finished.set()
                self._attempts.release()
            if not self._stopped.is_set():
                self._stopped.wait(self._attempts.failed(TimeoutError() if silent.is_set() else failure))

    def stop(self) -> None:
        """Ends `results`, from any thread."""
        self._stopped.set()
        if self._sent is not None:
            self._sent.cancel()

    def _receive(self, sent: Any) -> Any:
        self._waiting_since = time.monotonic()
        try:
            return next(sent, None)
        finally:
            self._waiting_since = None

    def _watch(self, sent: Any, finished: threading.Event, silent: threading.Event) -> None:
        """Time that the consumer spends on a result does not count as silence."""
        remaining = SILENCE_S
        while remaining > 0:
            if finished.wait(remaining):
                return
            since = self._waiting_since
            remaining = SILENCE_S if since is None else since + SILENCE_S - time.monotonic()
        silent.set()
        sent.cancel()


def subscribe(
    pool: Pool, source: Source, message: live_pb2.Subscription, min_interval: float, catch_up: Callable[[], object]
) -> Subscription[Snapshot]:
    """Subscribes on a session that ends with its last subscription. It is shared once the client has many."""
    source.reject_in_transaction("subscribe")
    key = None
    if len(pool.sessions) >= _MAX_UNSHARED_SESSIONS:
        # A subscription that joins a stream has the level of that stream, and no read token.
        is_linearizable = source.level == "linearizable"
        if not is_linearizable and (source.floors or not source.seen.satisfies(source.name, source.level)):
            catch_up()
        source = Source(source.name, source.seen, source.view, "linearizable" if is_linearizable else "session")
        key = (source, source.newest().incarnation, min_interval)
        for session in list(pool.sessions):
            if session.share_key == key:
                with suppress(AnnalsError):  # It has just ended.
                    return Subscription(session, message)
    session = Session(source, min_interval, None)
    subscription = Subscription[Snapshot](session, message)
    session.closes_when_empty, session.share_key = True, key
    LiveSession(pool, session)
    return subscription


def _wait[T](session: Session, poll: Callable[[], T | None], signal: threading.Event, timeout: float | None) -> T:
    deadline = None if timeout is None else time.monotonic() + min(timeout, MAX_TIMEOUT_SECONDS)
    while (result := poll()) is None:
        if not signal.wait(None if deadline is None else deadline - time.monotonic()):
            raise session.timed_out()
    return result
