"""Live sessions of the asyncio client. `_live.py` is its twin."""

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable
from contextlib import suppress
from typing import Any, Generic, cast

import grpc

from annalsdb import _session
from annalsdb._calls import Call
from annalsdb._errors import AnnalsError
from annalsdb._nesting import committing
from annalsdb._pool import SILENCE_S, Attempts, Pool, record_statuses
from annalsdb._proto import live_pb2
from annalsdb._results import Report
from annalsdb._schema import F, Forms
from annalsdb._session import ConnectionState, Session
from annalsdb._snapshots import ScopeSnapshot, Snapshot
from annalsdb._values import Entity, Query, TxData


class AsyncLiveSession(Generic[F]):  # noqa: UP046 (F is covariant)
    """One stream that carries subscriptions and transactions, and reconnects automatically.

    Create one with `AsyncDatabase.live`, and close it when you are done. Tasks can share it.
    """

    def __init__(self, pool: Pool, session: Session) -> None:
        self._pool, self._session = pool, session
        self._turn = asyncio.Lock()
        """Keeps transactions in order while they wait for earlier reads."""
        self._task = asyncio.get_running_loop().create_task(self._run(), name="annals-live")
        self._task.add_done_callback(self._finish)
        session.start_stream, session.on_close = self._start_stream, self._task.cancel
        pool.sessions.add(session)

    async def __aenter__(self) -> AsyncLiveSession[F]:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def state(self) -> ConnectionState:
        """`connecting`, `connected`, `reconnecting` or `closed`."""
        return self._session.state

    @property
    def error(self) -> Exception | None:
        """Why the session is not connected, if an error is the cause."""
        return self._session.error

    async def close(self) -> None:
        """Ends the subscriptions. Transactions in flight raise `UNKNOWN_OUTCOME`."""
        self._session.close()
        await asyncio.wait([self._task])

    def subscribe(self, query: Query, *args: Any) -> AsyncSubscription[Snapshot]:
        """Subscribes to a query. `args` are its `:in` inputs, except `$`."""
        return AsyncSubscription(self._session, _session.query(query, args))

    def subscribe_pull(self, pattern: str, entities: Iterable[Entity]) -> AsyncSubscription[Snapshot]:
        """Subscribes to a pull, which has one row per entity."""
        return AsyncSubscription(self._session, _session.pull(pattern, entities))

    def subscribe_scope(self, query: Query, *args: Any, pattern: str | None = None) -> AsyncSubscription[ScopeSnapshot]:
        """Subscribes to all datoms of the entities that a query finds, and of those that `pattern` reaches."""
        return AsyncSubscription(self._session, _session.scope(query, args, pattern))

    async def current(self, *subscriptions: AsyncSubscription[Any], timeout: float | None = None) -> list[Any]:
        """Returns a snapshot of each subscription, all at one basis. It does not affect their next snapshots."""
        signal, entries = asyncio.Event(), [subscription._entry for subscription in subscriptions]
        timeout = self._pool.timeout if timeout is None else timeout
        return await _wait(self._session, lambda: self._session.poll_current(entries, signal), signal, timeout)

    async def transact(self, data: Forms[F], *, timeout: float | None = None) -> Report:
        """Commits a transaction once, and returns when the subscriptions include it. The report has no datoms.

        Up to 256 transactions of different tasks are in flight at once, and more wait.
        """
        signal = asyncio.Event()
        timeout = self._pool.timeout if timeout is None else timeout
        with committing() as record:
            async with self._turn:
                if error := await self._pool.pending_reads.wait(timeout):
                    raise error
            write = self._session.transact(cast(TxData, data), signal)
            with self._session.waiting_for(write):
                await _is_set(signal, timeout)
            return record(self._session.outcome(write))

    async def _run(self) -> None:
        try:
            async for _ in drive(self._pool, self._session):
                pass
        except Exception as error:
            self._session.close(error)

    def _finish(self, _: object) -> None:
        self._pool.sessions.discard(self._session)
        self._session.close()

    def _start_stream(self) -> AsyncIterator[live_pb2.LiveRequest]:
        signal = asyncio.Event()
        stream, first = self._session.open(signal)

        async def requests() -> AsyncIterator[live_pb2.LiveRequest]:
            yield first
            while not stream.ended:
                if (request := self._session.poll_request(stream)) is not None:
                    yield request
                else:
                    await signal.wait()

        return requests()


class AsyncSubscription[T]:
    """The snapshots of a query, a pull or a scope, for one consumer. Changes that it has not read yet are coalesced.

    Iterate over it or call `next`. Leaving the loop closes the subscription, and closing it ends the loop.
    """

    def __init__(self, session: Session, message: live_pb2.Subscription) -> None:
        self._session, self._signal = session, asyncio.Event()
        self._entry = session.subscribe(message, self._signal)

    async def __aenter__(self) -> AsyncSubscription[T]:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def __aiter__(self) -> AsyncIterator[T]:
        try:
            while True:
                yield await self.next()
        except AnnalsError:
            if not self._entry.closed:
                raise
        finally:
            await self.close()

    async def next(self, timeout: float | None = None) -> T:
        """Returns the first snapshot, or waits until the result differs from the previous one.

        Raises `Interrupted` after `timeout` seconds or if the subscription is closed, and otherwise the error that has
        ended the subscription or its session.
        """
        snapshot: T = await _wait(
            self._session, lambda: self._session.poll_snapshot(self._entry), self._signal, timeout
        )
        return snapshot

    async def close(self) -> None:
        """Unsubscribes."""
        self._session.unsubscribe(self._entry)


async def drive[T](pool: Pool, call: Call[T]) -> AsyncGenerator[T]:
    """Yields the results of an endless call. It replaces a stream that fails, ends or stays silent."""
    attempts = Attempts(pool, call)
    while not call.done:
        sent = attempts.start_endless(await attempts.access_key_async())
        statuses = record_statuses(sent)
        failure: Exception | None = None
        try:
            while not call.done and (response := await asyncio.wait_for(sent.read(), SILENCE_S)) is not grpc.aio.EOF:
                attempts.progressed()
                for result in call.accept(response):
                    yield result
        except grpc.RpcError as error:
            failure = statuses[0] if statuses else error
        except TimeoutError:
            failure = TimeoutError()
        except asyncio.CancelledError:
            if not attempts.explains_cancellation():
                raise
        finally:
            attempts.release()
        if not call.done:
            await asyncio.sleep(attempts.failed(failure))


async def _wait[T](session: Session, poll: Callable[[], T | None], signal: asyncio.Event, timeout: float | None) -> T:
    deadline = None if timeout is None else time.monotonic() + timeout
    while (result := poll()) is None:
        if not await _is_set(signal, None if deadline is None else deadline - time.monotonic()):
            raise session.timed_out()
    return result


async def _is_set(signal: asyncio.Event, timeout: float | None) -> bool:
    with suppress(asyncio.TimeoutError):
        await asyncio.wait_for(signal.wait(), timeout)
    return signal.is_set()
