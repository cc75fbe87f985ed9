"""Serializable transactions as state machines without I/O. See docs/design/writing.md#serializable-transactions."""

import random
import time
from collections.abc import Generator, Iterator, Sequence
from contextlib import contextmanager
from inspect import isasyncgen, isawaitable, iscoroutine, isgenerator
from typing import Any
from uuid import UUID

from annalsdb import _calls, _encode
from annalsdb._errors import AnnalsError, Interrupted, InvalidType, Unsupported
from annalsdb._nesting import Scope, warn
from annalsdb._outcomes import UnknownIds
from annalsdb._pool import MAX_TIMEOUT_SECONDS
from annalsdb._proto.common_pb2 import DatabaseValue, TransactionData, TransactionState
from annalsdb._proto.transact_pb2 import TransactRequest
from annalsdb._results import Report
from annalsdb._values import TxData

_DEFAULT_TIMEOUT_S = 60
_MAX_BACKOFF_MS = 50
_POLL_S = 0.005


class Buffered:
    """The result of `AsyncTx.transact`, which may be awaited or ignored."""

    def __await__(self) -> Generator[Any]:
        yield from ()


class TxState:
    """One run of a transaction's function."""

    def __init__(self, read_lock: Any) -> None:
        self.scope = Scope()
        self.read_lock = read_lock
        """A lock of `threading` or `asyncio`. Each read needs the token of the previous one."""
        self.token = b""
        self.writes: list[TransactionData] = []
        self.failure: Exception | None = None
        """The first error of a read or of the commit."""
        self.report: Report | None = None
        self._ended = False

    @property
    def conflict(self) -> AnnalsError | None:
        """The conflict of this run, as opposed to one that its function has raised for another reason."""
        return self.failure if isinstance(self.failure, AnnalsError) and self.failure.code == "TX_CONFLICT" else None

    def require_open(self) -> None:
        if self._ended:
            raise RuntimeError("the transaction has ended; use tx and read its rows, with .all(), inside the function")
        if self.failure:
            raise self.failure

    def write(self, data: TxData) -> None:
        encoded = _encode.transaction(data)
        self.require_open()
        self.writes.append(encoded)

    @contextmanager
    def running(self) -> Iterator[None]:
        """Surrounds the function. Raises the error of a read even if the function has caught it."""
        try:
            with self.scope.entered():
                yield
        finally:
            self._ended = True
        if self.failure:
            raise self.failure

    def require_ran(self, result: object) -> None:
        """Rejects a generator function, whose body has not run."""
        if (isgenerator(result) or isasyncgen(result)) and not (self.token or self.writes):
            message = "the function of run_transaction returned a generator, and has neither read nor written"
            raise InvalidType("INVALID_ARGUMENT", message, "return a list instead of using yield")

    def require_finished(self, result: object) -> None:
        """Checks what the function of a blocking client has returned."""
        if iscoroutine(result):
            result.close()
            raise InvalidType("INVALID_ARGUMENT", "an async function needs the client of connect_async()")
        self.require_ran(result)

    def require_awaitable(self, result: object) -> None:
        """Checks what the function of an asyncio client has returned."""
        self.require_ran(result)
        if not isawaitable(result):
            raise InvalidType("INVALID_ARGUMENT", "the client of connect_async() needs an async function")

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Surrounds a read. One that outlives the function fails, because the commit may not have checked it."""
        self.require_open()
        try:
            yield
        except BaseException as error:
            if not self._ended:
                cancelled = Interrupted("CANCELLED", "a read of the transaction was cancelled")
                self.failure = error if isinstance(error, Exception) else cancelled
            raise
        self.require_open()


class Retries:
    """Decides whether and when the function runs again. It surrounds all runs, and then warns of nested commits."""

    def __init__(self, timeout: float | None, client_timeout: float) -> None:
        if timeout is None:
            timeout = client_timeout if client_timeout < MAX_TIMEOUT_SECONDS else _DEFAULT_TIMEOUT_S
        self._deadline, self._backoff_ms = time.monotonic() + timeout, 1
        self._has_nested_commits = False

    def __enter__(self) -> Retries:
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if self._has_nested_commits and not (isinstance(error, AnnalsError) and error.code == "NESTED_COMMIT"):
            warn()

    def end(self, scope: Scope) -> None:
        """Ends a run. What its tasks commit from now on does not belong to it."""
        scope.is_open = False
        self._has_nested_commits |= scope.has_commits

    def pauses(self, scope: Scope, conflict: AnnalsError, incarnation: bytes) -> Iterator[float]:
        """Yields the seconds to wait before the next run. Raises if there must not be one."""
        # A commit that the function has left in flight may be the cause of the conflict.
        in_flight = scope.in_flight.copy()
        while in_flight & scope.in_flight and time.monotonic() < self._deadline:
            yield _POLL_S
        scope.check(conflict, incarnation)
        self._backoff_ms = min(2 * self._backoff_ms, _MAX_BACKOFF_MS)
        pause = random.uniform(0, self._backoff_ms) / 1000
        if time.monotonic() + pause >= self._deadline:
            raise conflict from None
        yield pause


class TxRead[T](_calls.Call[T]):
    """Holds back the results of a read until its token arrives. A stream that breaks starts over."""

    def __init__(
        self, call: _calls.Call[T], state: TxState, writes: Sequence[TransactionData], values: Sequence[DatabaseValue]
    ) -> None:
        """`values` are the database values within the request of `call`."""
        self.method, self.timeout, self.state = call.whole().method, call.timeout, state
        self._call, self._writes, self._values = call, writes, values
        self._responses: list[Any] = []
        self.note, self.database = call.note, call.database

    def request(self) -> Any:
        self._responses = []
        for value in self._values:
            value.transaction.CopyFrom(TransactionState(token=self.state.token, writes=self._writes))
            value.transaction.SetInParent()
        return self._call.request()

    def source(self) -> Any:
        return self._call.source()

    def accept(self, response: Any) -> list[T]:
        self._responses.append(response)
        if self.method.streams and not response.HasField("trailer"):
            return []
        token = (response.trailer if self.method.streams else response).transaction_token
        if not token:
            raise Unsupported("UNSUPPORTED", "the server does not support run_transaction", "upgrade the servers")
        self.state.token, self.done = token, True
        return [result for each in self._responses for result in self._call.accept(each)]


class Commit(_calls.Transact):
    """The commit of a serializable transaction."""

    def __init__(
        self, request: TransactRequest, finish: _calls.Committed, unknown_ids: UnknownIds, state: TxState
    ) -> None:
        super().__init__(request, None, finish, unknown_ids)
        self._state = state

    def final(self, error: AnnalsError) -> AnnalsError:
        self._state.failure = error = super().final(error)
        return error

    def hint(self, tx_id: UUID) -> str:
        return "read the database to learn the outcome before you run the transaction again"
