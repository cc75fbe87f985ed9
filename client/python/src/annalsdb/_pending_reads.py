"""Starts the reads of the asyncio client when they are called, and keeps later commits from overtaking them."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from annalsdb._errors import Interrupted


class PendingReads:
    """The reads of a client that have no response yet, and that nobody awaits.

    Their callers take them for done, so a commit waits for them. An awaited read is concurrent with any commit.
    """

    def __init__(self) -> None:
        self.reads: set[PendingRead[Any]] = set()

    async def wait(self, timeout: float) -> Interrupted | None:
        """Waits for the reads of the current event loop. Returns the error of a commit if they take too long."""
        if not self.reads or not (tasks := self._tasks()):
            return None
        _, unfinished = await asyncio.wait(tasks, timeout=timeout)
        if not unfinished:
            return None
        message = "the transaction was not sent, because an earlier read of this client is still running"
        return Interrupted("DEADLINE_EXCEEDED", message, "await the rows of that read first, or start it later")

    async def cancel(self) -> None:
        """Ends the reads of the current event loop."""
        if tasks := self._tasks():
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)

    def _tasks(self) -> list[asyncio.Task[Any]]:
        loop = asyncio.get_running_loop()
        return [task for read in self.reads.copy() if (task := read.start()).get_loop() is loop]


class PendingRead[T]:
    """The first response to a read. Outside an event loop, the read starts with its first use or the next commit."""

    def __init__(self, send: Callable[[], Coroutine[None, None, T]], pending: PendingReads) -> None:
        self._send, self._pending = send, pending
        self._task: asyncio.Task[T] | None = None
        pending.reads.add(self)
        with suppress(RuntimeError):
            self.start()

    def start(self) -> asyncio.Task[T]:
        """Sends the read, unless it has been sent. Raises `RuntimeError` outside an event loop."""
        if self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._send(), name="annals-read")
            self._task.add_done_callback(self._finish)
        return self._task

    async def result(self) -> T:
        """Returns the response, or raises the error of the read. Cancelling the caller cancels the read."""
        self._pending.reads.discard(self)
        try:
            return await self.start()
        except asyncio.CancelledError:
            if (caller := asyncio.current_task()) and caller.cancelling():
                raise
            raise Interrupted("CANCELLED", "the read was cancelled", "call it again") from None

    def _finish(self, task: asyncio.Task[T]) -> None:
        self._pending.reads.discard(self)
        if not task.cancelled():
            task.exception()  # Otherwise asyncio would log the error of rows that are never used.
