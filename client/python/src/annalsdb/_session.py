"""A live session as a state machine without I/O. `_live.py` and `_live_async.py` drive it and wait on its signals."""

import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Literal, NamedTuple, Protocol
from uuid import UUID

from annalsdb import _calls, _encode, _results
from annalsdb._edn import query_text
from annalsdb._errors import AnnalsError, Busy, Fault, Interrupted, Unavailable, add_tx_id, from_status
from annalsdb._freshness import Basis
from annalsdb._proto import live_pb2 as pb
from annalsdb._proto.common_pb2 import TransactionReport
from annalsdb._requests import ROW_FORMAT, Source, put_inputs
from annalsdb._results import Report
from annalsdb._snapshots import EntitySet, RowList
from annalsdb._values import Entity, Query, TxData

ConnectionState = Literal["connecting", "connected", "reconnecting", "closed"]

MAX_IN_FLIGHT = 256
# All transactions in flight must fit into the first request of the next stream.
_MAX_IN_FLIGHT_BYTES = 8 << 20
# A request over 16 MiB would end the stream, and with it the session.
_MAX_TRANSACTION_BYTES = 15 << 20
_MAX_INTERVAL_S = 3600


class Signal(Protocol):
    """An event of `threading` or `asyncio`. A `poll` method clears it, and it is set when there is more to poll."""

    def set(self) -> None: ...

    def clear(self) -> None: ...


@dataclass(eq=False)
class Entry:
    """A subscription."""

    message: pb.Subscription
    """With the latest resume token."""
    signal: Signal
    result: Any = None
    """A `RowList` or an `EntitySet`, from the first update on."""
    received: Any = None
    """The result in the consumer's latest snapshot."""
    failure: Exception | None = None
    closed: bool = False
    observers: set[Signal] = field(default_factory=set)
    """Callers of `poll_current` that wait for the first result."""

    def wake(self) -> None:
        self.signal.set()
        while self.observers:
            self.observers.pop().set()

    def empty(self, error: AnnalsError | None = None) -> Any:
        return EntitySet(error=error) if self.message.HasField("scope") else RowList(error=error)


@dataclass(eq=False)
class Write:
    """A transaction."""

    message: pb.LiveTransaction
    signal: Signal
    size: int
    sent: bool = False
    in_doubt: bool = False
    """Whether a stream that has failed may have committed it."""
    outcome: TransactionReport | Exception | None = None


class _Staged(NamedTuple):
    """A subscription after the changes of an incomplete update."""

    result: Any
    resume_token: bytes
    ended: bool


@dataclass(eq=False)
class Stream:
    """What a session discards when its connection fails: unsent commands, and an incomplete update."""

    signal: Signal
    note: _calls.Note
    """Records the basis of an update."""
    opened_at: Basis
    """The client's basis when the stream was opened."""
    incarnation: bytes = b""
    """That of its updates, once there is one."""
    ended: bool = False
    subscribe: dict[int, pb.Subscription] = field(default_factory=dict)
    unsubscribe: list[int] = field(default_factory=list)
    staged: dict[Entry, _Staged] = field(default_factory=dict)
    outcomes: list[pb.LiveOutcome] = field(default_factory=list)


class Session(_calls.Call[None]):
    """The subscriptions and transactions of a session, across streams.

    One thread or task calls `request`, `accept` and `disconnected`. The other methods may be called from any.
    """

    method, timeout, endless = _calls.LIVE, None, True
    start_stream: Callable[[], Any]
    """Returns the requests of a new stream, which begin with `open`."""
    on_close: Callable[[], object]
    closes_when_empty = False
    share_key: object = None
    """Identifies the one-line subscriptions that may join this session."""

    def __init__(
        self, source: Source, min_interval: float, on_state: Callable[[ConnectionState], object] | None
    ) -> None:
        source.reject_in_transaction("subscribe")
        if not 0 <= min_interval <= _MAX_INTERVAL_S:
            raise ValueError(f"min_interval must be between 0 and {_MAX_INTERVAL_S} seconds")
        self.state: ConnectionState = "connecting"
        self.error: Exception | None = None
        self._source, self._min_interval_ms, self._on_state = source, round(min_interval * 1000), on_state
        self.note = source.note
        self._lock, self._ids = threading.Lock(), count(1)
        self._incarnation, self._t = b"", 0
        self._entries: dict[int, Entry] = {}
        self._waiting: deque[Write] = deque()
        self._in_flight: dict[bytes, Write] = {}
        self._stream: Stream | None = None

    def subscribe(self, message: pb.Subscription, signal: Signal) -> Entry:
        with self._lock:
            self._require_open()
            message.id = next(self._ids)
            entry = self._entries[message.id] = Entry(message, signal)
            if self._stream:
                self._stream.subscribe[message.id] = message
                self._stream.signal.set()
            return entry

    def unsubscribe(self, entry: Entry) -> None:
        with self._lock:
            entry.closed, entry.result, entry.received = True, None, None
            self._remove(entry)
        if self.closes_when_empty:
            self.close(only_if_empty=True)

    def poll_snapshot(self, entry: Entry) -> Any:
        """Returns a snapshot if the result differs from the one that the consumer last received."""
        with self._lock:
            entry.signal.clear()
            result, previous, t, failure = entry.result, entry.received, self._t, entry.failure
            entry.received = result
            if entry.closed:
                raise _closed("subscription")
        if result is not previous:
            snapshot, differs = result.snapshot(t, previous or entry.empty())
            if differs or previous is None or _summary(previous.error) != _summary(result.error):
                return snapshot
        if failure:
            raise failure
        return None

    def poll_current(self, entries: Sequence[Entry], signal: Signal) -> list[Any] | None:
        """Returns snapshots at one basis once every entry has a result, without marking them as received."""
        with self._lock:
            signal.clear()
            for entry in entries:
                if entry.closed or entry.failure:
                    raise entry.failure or _closed("subscription")
                if self._entries.get(entry.message.id) is not entry:
                    raise ValueError("the subscription belongs to another session")
            if unloaded := [entry for entry in entries if entry.result is None]:
                unloaded[0].observers.add(signal)
                return None
            t, pairs = self._t, [(entry.result, entry.received or entry.empty()) for entry in entries]
        return [result.snapshot(t, previous)[0] for result, previous in pairs]

    def transact(self, data: TxData, signal: Signal) -> Write:
        message = pb.LiveTransaction(tx_id=_calls.new_tx_id(), data=_encode.transaction(data))
        write = Write(message, signal, message.ByteSize())
        if write.size > _MAX_TRANSACTION_BYTES:
            text = f"the transaction exceeds the maximum size of {_MAX_TRANSACTION_BYTES} bytes"
            raise Busy("MESSAGE_TOO_LARGE", text, "split it into smaller transactions")
        with self._lock:
            self._require_open()
            self._waiting.append(write)
            if self._stream:
                self._stream.signal.set()
        return write

    def outcome(self, write: Write) -> Report:
        """Returns or raises the outcome of a transaction after `waiting_for`."""
        outcome = write.outcome
        if outcome is None:
            outcome = self._unknown_outcome(write, self.timed_out()) if write.sent else self.timed_out()
        if isinstance(outcome, Exception):
            raise outcome
        self._source.note(Basis(outcome.incarnation, outcome.t, outcome.mark))
        return _results.report(outcome)

    @contextmanager
    def waiting_for(self, write: Write) -> Iterator[None]:
        """Surrounds the wait for an outcome, and then withdraws the transaction."""
        try:
            yield
        except BaseException as cancellation:
            self.withdraw(write)
            if write.sent:
                self._source.seen.unknown_ids.add(write.message.tx_id)
                add_tx_id(cancellation, write.message.tx_id)
            raise
        self.withdraw(write)

    def withdraw(self, write: Write) -> None:
        """Drops a transaction, unless it has been sent."""
        with self._lock:
            if not write.sent and write in self._waiting:
                self._waiting.remove(write)

    def timed_out(self) -> Interrupted:
        cause = f"; the session is {self.state} after {self.error}" if self.error else ""
        hint = self.error.hint if isinstance(self.error, AnnalsError) else None
        return Interrupted("DEADLINE_EXCEEDED", f"no update in time{cause}", hint)

    def close(self, failure: Exception | None = None, only_if_empty: bool = False) -> None:
        """Ends the session, and with it every subscription and every wait for a transaction."""
        with self._lock:
            if self.done or (only_if_empty and self._entries):
                return
            self.done, self.error = True, failure
            for entry in self._entries.values():
                entry.failure, entry.closed = failure, failure is None
                entry.wake()
            error = failure or _closed("session")
            for write in [*self._in_flight.values(), *self._waiting]:
                in_doubt = write.in_doubt or (write.sent and self._stream is not None)
                write.outcome = self._unknown_outcome(write, error) if in_doubt else error
                write.signal.set()
            self._entries, self._in_flight, self._waiting = {}, {}, deque()
            self._end_stream()
        self.on_close()
        self._set_state("closed")

    def after_fork(self) -> None:
        """Ends the session in a forked child, without touching the stream of the parent."""
        hint = "open live sessions and subscriptions after the fork"
        self.error = Interrupted("CANCELLED", "the live session belongs to the parent process", hint)
        self._lock, self._stream, self.done, self.state = threading.Lock(), None, True, "closed"
        for entry in self._entries.values():
            entry.failure = self.error

    def request(self) -> Any:
        return self.start_stream()

    def source(self) -> Any:
        return None

    def open(self, signal: Signal) -> tuple[Stream, pb.LiveRequest]:
        """Starts a stream. Returns it with its first request, which restores the session."""
        request = pb.LiveRequest(open=pb.LiveOpen(min_interval_ms=self._min_interval_ms, row_format=ROW_FORMAT))
        with self._lock:
            self._end_stream()
            stream = Stream(signal, self._source.covering_note(), self._source.newest())
            self._stream, stream.ended = None if self.done else stream, self.done
            self._source.fill(request.open.database)
            # A restored database could not report the outcome of a transaction that was sent to its predecessor.
            if any(write.in_doubt for write in self._in_flight.values()):
                request.open.database.incarnation = self._incarnation
            request.subscribe.extend(entry.message for entry in self._entries.values())
            for write in self._in_flight.values():
                write.message.resent = write.in_doubt
                request.transactions.append(write.message)
            self._admit(request)
        return stream, request

    def poll_request(self, stream: Stream) -> pb.LiveRequest | None:
        """Returns the commands that are due on a stream."""
        with self._lock:
            if stream.ended:
                return None
            stream.signal.clear()
            request = pb.LiveRequest(unsubscribe=stream.unsubscribe, subscribe=stream.subscribe.values())
            stream.unsubscribe, stream.subscribe = [], {}
            newest = self._source.newest()
            if request.subscribe and newest != stream.opened_at and stream.incarnation in (b"", newest.incarnation):
                request.at_least_t = newest.t
            self._admit(request)
            return request if request.ByteSize() else None

    def accept(self, response: pb.LiveResponse) -> list[None]:
        if not (stream := self._stream):
            return []
        for change in response.changes:
            if entry := self._entries.get(change.id):
                stream.staged[entry] = _changed(entry, stream.staged.get(entry), change)
        stream.outcomes += response.outcomes
        if response.HasField("advance"):
            stream.note(_calls.basis_of(response.advance))
            with self._lock:
                self._publish(stream, response.advance)
            self._set_state("connected")
            if self.closes_when_empty:
                self.close(only_if_empty=True)
        return [None]

    def disconnected(self, error: AnnalsError, is_sent: bool) -> None:
        with self._lock:
            if self.done:
                return
            self.error = error
            if is_sent:  # Only a `LiveOutcome` decides, whatever the error is.
                for write in self._in_flight.values():
                    write.in_doubt = True
            self._end_stream()
        if self.state == "connected":
            self._set_state("reconnecting")

    def _remove(self, entry: Entry) -> None:
        entry.wake()
        was_active, stream = self._entries.pop(entry.message.id, None), self._stream
        if was_active and stream and stream.subscribe.pop(entry.message.id, None) is None:
            stream.unsubscribe.append(entry.message.id)
            stream.signal.set()

    def _publish(self, stream: Stream, advance: pb.LiveAdvance) -> None:
        """Applies a complete update. Consumers need the lock, so they see all of it or nothing."""
        if self.done:
            return
        self._incarnation = stream.incarnation = advance.incarnation
        self._t, self.error = advance.basis_t, None
        for entry, staged in stream.staged.items():
            if entry.closed or entry.failure:
                continue
            if staged.ended:
                entry.failure = staged.result.error
                del self._entries[entry.message.id]
            else:
                entry.result, entry.message.resume_token = staged.result, staged.resume_token
            entry.wake()
        for outcome in stream.outcomes:
            if write := self._in_flight.pop(outcome.tx_id, None):
                if outcome.HasField("rejected"):
                    self.note_error(error := _error(outcome.rejected, write.message))
                    write.outcome = error
                else:
                    write.outcome = outcome.committed
                write.signal.set()
        if stream.outcomes and self._waiting:
            stream.signal.set()
        stream.staged, stream.outcomes = {}, []

    def _admit(self, request: pb.LiveRequest) -> None:
        size = sum(write.size for write in self._in_flight.values()) if self._waiting else 0
        while self._waiting and len(self._in_flight) < MAX_IN_FLIGHT:
            size += self._waiting[0].size
            if self._in_flight and size > _MAX_IN_FLIGHT_BYTES:
                return
            write = self._waiting.popleft()
            write.sent, self._in_flight[write.message.tx_id] = True, write
            request.transactions.append(write.message)

    def _unknown_outcome(self, write: Write, cause: Exception) -> Unavailable:
        tx_id = UUID(bytes=write.message.tx_id)
        hint = f"to learn the outcome, pass the same data to Database.transact with tx_id=UUID('{tx_id}')"
        return self._source.seen.unknown_ids.report(tx_id.bytes, cause, hint)

    def _end_stream(self) -> None:
        if self._stream:
            self._stream.ended = True
            self._stream.signal.set()
        self._stream = None

    def _set_state(self, state: ConnectionState) -> None:
        with self._lock:
            if self.state in (state, "closed"):
                return
            self.state = state
        if self._on_state:
            self._on_state(state)

    def _require_open(self) -> None:
        if self.done:
            raise self.error or _closed("session")


def query(form: Query, args: Sequence[Any]) -> pb.Subscription:
    """Encodes the subscription to a query."""
    message = pb.Subscription(query=pb.LiveQuery(query=query_text(form)))
    put_inputs(message.query, args)
    return message


def pull(pattern: str, entities: Iterable[Entity]) -> pb.Subscription:
    """Encodes the subscription to a pull."""
    return pb.Subscription(pull=pb.LivePull(pattern=pattern, entities=map(_encode.entity_ref, entities)))


def scope(form: Query, args: Sequence[Any], pattern: str | None) -> pb.Subscription:
    """Encodes the subscription to a scope."""
    message = pb.Subscription(scope=pb.LiveScope(query=query_text(form), pattern=pattern))
    put_inputs(message.scope, args)
    return message


def _changed(entry: Entry, staged: _Staged | None, change: pb.LiveChange) -> _Staged:
    if change.error:
        return _Staged(entry.empty(_error(change.error, _subject(entry.message))), b"", change.ended)
    base = staged.result if staged else entry.result or entry.empty()
    return _Staged(base.changed(change), change.resume_token, False)


def _subject(message: pb.Subscription) -> Any:
    return getattr(message, message.WhichOneof("subject"))


def _error(status: bytes, request: Any) -> AnnalsError:
    return from_status(status, request) or Fault("INTERNAL", "the server sent an error that cannot be decoded")


def _summary(error: AnnalsError | None) -> tuple[str, str] | None:
    return (error.code, error.message) if error else None


def _closed(what: str) -> Interrupted:
    return Interrupted("CANCELLED", f"the {what} is closed")
