"""Calls as state machines without I/O: what to send next, and what a response means. Both clients drive them."""

import os
import time
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from copy import deepcopy
from typing import Any, NamedTuple
from uuid import UUID

from google.protobuf.empty_pb2 import Empty
from google.protobuf.wrappers_pb2 import UInt32Value

from annalsdb import _access, _encode
from annalsdb._errors import AnnalsError, Incorrect, add_tx_id
from annalsdb._freshness import Basis, parse_token
from annalsdb._outcomes import UnknownIds, is_final, unknown_outcome
from annalsdb._proto import access_pb2, database_pb2, live_pb2, query_pb2, transact_pb2
from annalsdb._proto.common_pb2 import ResultHeader
from annalsdb._results import Batch, Report
from annalsdb._routes import Route
from annalsdb._values import TxData

Note = Callable[[Basis], None]
"""Records a basis that the client has seen."""
Committed = Callable[[transact_pb2.TransactResponse], Report]
"""Records and decodes the response to a commit."""

MESSAGE_BYTES = 64 << 20
_WINDOW_TRANSACTIONS, _WINDOW_BYTES = 1024, 8 << 20


class Method(NamedTuple):
    """A method of the contract."""

    path: str
    parse: Callable[[bytes], Any]
    style: str
    streams: bool
    inline: bool = False
    """Whether the calling thread receives the stream. That is faster, but gRPC never frees one that is abandoned."""
    is_pipeline: bool = False


def _method(module: Any, service: str, name: str, style: str = "unary_unary") -> Method:
    parse = getattr(module, f"{name}Response").FromString
    return Method(f"/annals.v1.{service}Service/{name}", parse, style, style != "unary_unary")


WHO_AM_I = _method(access_pb2, "Access", "WhoAmI")
CREATE = _method(database_pb2, "Database", "CreateDatabase")
DELETE = _method(database_pb2, "Database", "DeleteDatabase")
LIST = _method(database_pb2, "Database", "ListDatabases")
SYNC = _method(database_pb2, "Database", "Sync")
PULL = _method(query_pb2, "Query", "Pull")
ENTITY = _method(query_pb2, "Query", "Entity")
EXPLAIN = _method(query_pb2, "Query", "Explain")
SPECULATE = _method(query_pb2, "Query", "Speculate")
READ_CHUNK = _method(query_pb2, "Query", "ReadChunk")
READ = _method(query_pb2, "Query", "Read", "unary_stream")
READ_WHOLE = READ._replace(inline=True)
TRANSACT = _method(transact_pb2, "Transact", "Transact")
TRANSACT_STREAM = _method(transact_pb2, "Transact", "TransactStream", "stream_stream")._replace(is_pipeline=True)
LIVE = _method(live_pb2, "Live", "Live", "stream_stream")
FOLLOW = _method(live_pb2, "Live", "Follow", "unary_stream")
# Its response has the same encoding as a wrapped number, which is the status.
HEALTH_CHECK = Method("/grpc.health.v1.Health/Check", UInt32Value.FromString, "unary_unary", streams=False)
PROBE = Empty()
"""The request of a health check."""


class Call[T](ABC):
    """An operation that produces results of type `T` until it is `done`. Its request is always safe to send again."""

    method: Method
    timeout: float | None
    done = False
    endless = False
    """Whether the call has no deadline, and is retried for as long as its errors are transient."""
    in_doubt = False
    """Whether an attempt was unanswered, so that it may take effect."""
    is_sent = False
    """Whether any attempt has sent the request."""
    note: Note | None = None
    """Records the bases that the errors of this call report."""
    database: str | None = None
    """The database of a read, which may decide its route."""
    first_route: Route | None = None
    """The route of the first attempt, if it matters."""
    latest_route: Route | None = None
    """The route of the latest response."""
    text: str | None = None
    """The query or pattern of a read. If its latest run was short, the first attempt may be multiplexed."""

    @abstractmethod
    def request(self) -> Any:
        """Returns what the next attempt sends."""

    @abstractmethod
    def accept(self, response: Any) -> list[T]:
        """Returns the results in a response."""

    def whole(self) -> Call[T]:
        """Returns this call for a caller that reads all of its results at once."""
        return self

    def rest(self) -> Call[T] | None:
        """Returns a new call for the results after those of this one, which is `done`. `None` if there are no more."""
        return None

    def source(self) -> Any:
        """Returns the message that the position of an error refers to."""
        return self.request()

    def recover(self, error: AnnalsError) -> bool:
        """Returns true if the error does not count as a failure."""
        return False

    def disconnected(self, error: AnnalsError, is_sent: bool) -> None:  # noqa: B027
        """Is called for every attempt that fails. `is_sent` is false if it has certainly applied nothing."""

    def final(self, error: AnnalsError) -> AnnalsError:
        """Returns the error that the caller sees."""
        return error

    def cancelled(self, cancellation: BaseException) -> None:  # noqa: B027
        """Is called with the exception that cancels this call."""

    def noting(self, note: Note) -> Call[T]:
        """Sets `note`, and returns this call."""
        self.note = note
        return self

    def reading(self, database: str) -> Call[T]:
        """Sets `database`, and returns this call."""
        self.database = database
        return self

    def note_error(self, error: AnnalsError) -> None:
        """Makes later reads include the state that an error depends on."""
        if self.note and (token := error.details.get("read_token")):
            with suppress(Incorrect):
                self.note(parse_token(token))

    @contextmanager
    def cancellable(self) -> Iterator[None]:
        """Passes a `CancelledError` or a `KeyboardInterrupt` to `cancelled`."""
        try:
            yield
        except BaseException as error:
            if not isinstance(error, Exception):
                self.cancelled(error)
            raise


class Unary[T](Call[T]):
    """One request and one result."""

    def __init__(self, method: Method, request: Any, timeout: float | None, finish: Callable[[Any], T]) -> None:
        self.method, self._request, self.timeout, self._finish = method, request, timeout, finish

    def request(self) -> Any:
        return self._request

    def accept(self, response: Any) -> list[T]:
        self.done = True
        return [self._finish(response)]

    def source(self) -> Any:
        return self._request.query if self.method is EXPLAIN else self._request


class CatalogChange(Unary[None]):
    """Creates or deletes a database. A retry may find that an attempt whose response was lost has done so."""

    def recover(self, error: AnnalsError) -> bool:
        if self.in_doubt and error.code == "DB_EXISTS" and not self._request.if_not_exists:
            self._request.if_not_exists = True
            return True
        if self.in_doubt and self.method is DELETE and error.code == "DB_NOT_FOUND":
            self.accept(database_pb2.DeleteDatabaseResponse())
        return self.done

    def final(self, error: AnnalsError) -> AnnalsError:
        if not self.in_doubt or error.code == "DB_EXISTS":  # It exists with other options.
            return error
        return unknown_outcome(error, "list the databases to learn the outcome")


class Commits(Call[Report]):
    """Commits transactions. The server commits each once however often it is sent, because its id stays the same."""

    unknown_ids: UnknownIds

    @abstractmethod
    def pending_tx_id(self) -> bytes | None:
        """Returns the id of the oldest transaction that has no outcome yet."""

    @abstractmethod
    def hint(self, tx_id: UUID) -> str:
        """Returns how to learn an unknown outcome."""

    def final(self, error: AnnalsError) -> AnnalsError:
        if self.in_doubt and not is_final(error) and (tx_id := self.pending_tx_id()):
            return self.unknown_ids.report(tx_id, error, self.hint(UUID(bytes=tx_id)))
        return error

    def cancelled(self, cancellation: BaseException) -> None:
        if (self.is_sent or self.in_doubt) and (tx_id := self.pending_tx_id()):
            self.unknown_ids.add(tx_id)
            add_tx_id(cancellation, tx_id)


class Transact(Commits):
    """One transaction."""

    method = TRANSACT

    def __init__(
        self, request: transact_pb2.TransactRequest, timeout: float | None, finish: Committed, unknown_ids: UnknownIds
    ) -> None:
        self._request, self.timeout, self._finish = request, timeout, finish
        self.unknown_ids, self.in_doubt = unknown_ids, request.tx_id in unknown_ids

    def request(self) -> Any:
        self._request.resent = self.in_doubt
        return self._request

    def accept(self, response: Any) -> list[Report]:
        self.done = True
        return [self._finish(response)]

    def pending_tx_id(self) -> bytes:
        return self._request.tx_id

    def hint(self, tx_id: UUID) -> str:
        return f"to learn the outcome, send the same data again with tx_id=UUID('{tx_id}')"


class Read(Call[Batch]):
    """A result of any size, resumed after its last chunk whenever an attempt fails.

    It ends after the first chunk. Its resume token fixes the basis of every database, so each `rest` has the same rows.

    Chunks are fetched by unary calls, which are the fastest way to get a small result; the server keeps the query
    running between them. A second header means that it had to start the query again, because of a failover or a load
    balancer that spreads calls. The rest is then read as a stream, which stays with one server.
    """

    def __init__(self, request: Any, timeout: float | None, note: Note) -> None:
        """`request` is a ReadChunkRequest, whose encoding is also a ReadRequest."""
        self.method, self.timeout = READ_CHUNK, timeout
        self._request, self._note = request, note
        self._inner = getattr(request, request.WhichOneof("request"))
        self._header: ResultHeader | None = None
        self._reads_to_end = self._is_complete = False

    def whole(self) -> Read:
        """Reads all chunks, as a stream. The caller must read it to its end."""
        self.method, self._reads_to_end = READ_WHOLE, True
        return self

    def rest(self) -> Read | None:
        if self._is_complete:
            return None
        rest = Read(deepcopy(self._request), self.timeout, self._note)
        rest.note, rest.database, rest.first_route = self.note, self.database, self.latest_route
        rest._header, rest._reads_to_end = self._header, True
        return rest

    def request(self) -> Any:
        return self._request

    def source(self) -> Any:
        return self._inner

    def accept(self, response: Any) -> list[Batch]:
        if self._header is None:
            self._header = response.header
            self._note(basis_of(response.header))
        elif response.HasField("header") and self.method is READ_CHUNK:
            self.method = READ
        self.done = self._is_complete = response.HasField("trailer")
        if response.HasField("chunk"):
            self.done |= not self._reads_to_end
            self._inner.options.resume_token = response.chunk.resume_token
        elif not self.done:
            return []
        return [Batch(self._header, response.chunk)]


class Pipeline(Commits):
    """Transactions that are sent in order without waiting. `add` some, `advance`, drive it until `done`, and repeat."""

    method = TRANSACT_STREAM

    def __init__(self, database: str, timeout: float | None, finish: Committed, unknown_ids: UnknownIds) -> None:
        self.timeout, self._finish, self.unknown_ids = timeout, finish, unknown_ids
        start = transact_pb2.TransactStreamStart(database=database, omit_datoms=True, answer_bytes=MESSAGE_BYTES)
        self._start = transact_pb2.TransactStreamRequest(start=start)
        self.queued: deque[transact_pb2.TransactStreamRequest] = deque()
        self._pending: deque[transact_pb2.TransactStreamRequest] = deque()
        self._queued_bytes = self._committed = 0

    def add(self, message: transact_pb2.TransactStreamRequest) -> None:
        """Queues a transaction for the next window. This does not touch the window in flight."""
        self.queued.append(message)
        self._queued_bytes += message.ByteSize()

    def is_full(self) -> bool:
        """Whether the next window has reached its limit."""
        return len(self.queued) >= _WINDOW_TRANSACTIONS or self._queued_bytes >= _WINDOW_BYTES

    def advance(self) -> bool:
        """Makes what is queued the window to send. Returns false if it is empty."""
        self._pending, self.queued, self._queued_bytes = self.queued, deque(), 0
        self.done, self.in_doubt = not self._pending, False
        return not self.done

    def request(self) -> Any:
        if self.in_doubt:
            for message in self._pending:
                message.transaction.resent = True
        return iter([self._start, *self._pending])

    def source(self) -> Any:
        return self._pending[0].transaction

    def accept(self, response: Any) -> list[Report]:
        self._pending.popleft()
        self._committed += 1
        self.done = not self._pending
        return [self._finish(response.committed)]

    def final(self, error: AnnalsError) -> AnnalsError:
        error = super().final(error)
        error.committed = self._committed
        return error

    def hint(self, tx_id: UUID) -> str:
        return f"the first {self._committed} transactions are committed; read the log to see which others are"

    def pending_tx_id(self) -> bytes | None:
        with suppress(IndexError):  # Another thread may be receiving the last report.
            return self._pending[0].transaction.tx_id
        return None


def basis_of(message: Any) -> Basis:
    """Returns the basis of a header, an update or the response to a read."""
    return Basis(message.incarnation, message.basis_t, message.mark)


def list_databases() -> Call[list[str]]:
    """Returns the call for the names of the databases."""
    return Unary(LIST, database_pb2.ListDatabasesRequest(), None, lambda found: [x.name for x in found.databases])


def whoami() -> Call[_access.Identity]:
    """Returns the call that describes the caller."""
    return Unary(WHO_AM_I, access_pb2.WhoAmIRequest(), None, _access.identity)


def streamed(data: TxData) -> transact_pb2.TransactStreamRequest:
    """Encodes a transaction of a pipeline, under a new id."""
    transaction = transact_pb2.StreamedTransaction(tx_id=new_tx_id(), data=_encode.transaction(data))
    return transact_pb2.TransactStreamRequest(transaction=transaction)


def new_tx_id() -> bytes:
    """Returns a version 7 UUID."""
    data = bytearray((time.time_ns() // 1_000_000).to_bytes(6, "big") + os.urandom(10))
    data[6], data[8] = data[6] & 0x0F | 0x70, data[8] & 0x3F | 0x80
    return bytes(data)
