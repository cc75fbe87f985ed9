"""Reads the source of a pipeline while its transactions are being committed.

Whatever the source produces while one window is in flight becomes the next window. A transaction therefore waits for
at most one round trip, and no stream stays open while the source is idle.
"""

import asyncio
import contextvars
import threading
import time
from collections.abc import AsyncIterable, Awaitable, Callable, Iterable
from concurrent.futures import Future

from annalsdb._calls import Pipeline, streamed
from annalsdb._values import TxData

# How long a plain iterable may keep the event loop from sending.
_BLOCKING_S = 0.05


class Feed:
    """Connects a thread that calls `read` with one that calls `commit`."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline, self._changed = pipeline, threading.Condition()
        self._ended = self._stopped = False

    def read(self, transactions: Iterable[TxData]) -> None:
        """Queues transactions until the source ends or the feed is stopped."""
        try:
            for message in map(streamed, transactions):
                with self._changed:
                    self._pipeline.add(message)
                    self._changed.notify()
                    self._changed.wait_for(lambda: self._stopped or not self._pipeline.is_full())
                    if self._stopped:
                        return
        finally:
            with self._changed:
                self._ended = True
                self._changed.notify()

    def commit(self, commit_window: Callable[[], object]) -> None:
        """Commits windows until the source has ended and nothing is queued."""
        try:
            while self._next_window():
                commit_window()
        finally:
            self.stop()

    def stop(self) -> None:
        """Ends both threads at their next step. What is queued is not sent."""
        with self._changed:
            self._stopped = True
            self._changed.notify_all()

    def _next_window(self) -> bool:
        with self._changed:
            self._changed.wait_for(lambda: self._stopped or self._ended or self._pipeline.queued)
            self._changed.notify()
            return not self._stopped and self._pipeline.advance()


def in_background(work: Callable[[], None], name: str = "annals-pipeline") -> Future[None]:
    """Runs `work` in the caller's context, on a thread that does not keep the program alive."""
    outcome = Future[None]()

    def run() -> None:
        try:
            work()
            outcome.set_result(None)
        except BaseException as error:
            outcome.set_exception(error)

    threading.Thread(target=contextvars.copy_context().run, args=[run], name=name, daemon=True).start()
    return outcome


async def run_async(
    pipeline: Pipeline,
    transactions: Iterable[TxData] | AsyncIterable[TxData],
    commit_window: Callable[[], Awaitable[None]],
) -> None:
    """Reads the source in a task, and commits windows until it has ended and nothing is queued."""
    ready, drained = asyncio.Event(), asyncio.Event()

    async def add(data: TxData, pause: bool) -> None:
        pipeline.add(streamed(data))
        ready.set()
        if pause or pipeline.is_full():
            drained.clear()
            await drained.wait()

    async def read() -> None:
        if isinstance(transactions, AsyncIterable):
            async for data in transactions:
                await add(data, pause=False)
            return
        pause_at = 0.0
        for data in transactions:
            await add(data, pause := time.monotonic() >= pause_at)
            if pause:
                pause_at = time.monotonic() + _BLOCKING_S

    reader = asyncio.create_task(read())
    reader.add_done_callback(lambda _: ready.set())
    try:
        while not reader.done():
            await ready.wait()
            ready.clear()
            while pipeline.advance():
                await commit_window()
            drained.set()
        reader.result()
    finally:
        reader.cancel()
        await asyncio.gather(reader, return_exceptions=True)
