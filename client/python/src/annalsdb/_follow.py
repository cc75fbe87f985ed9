"""Follows the log: a call that yields whole transactions, and resumes after the last one."""

from itertools import groupby
from typing import NamedTuple

from annalsdb import _calls, _encode, _results
from annalsdb._freshness import Basis, format_token, parse_token
from annalsdb._proto.common_pb2 import Position
from annalsdb._proto.live_pb2 import FollowRequest, FollowResponse
from annalsdb._requests import ROW_FORMAT, Source
from annalsdb._results import Datom


class _Entry(NamedTuple):
    t: int
    datoms: list[Datom]


class Transaction(_Entry):
    """A transaction of the log: a pair of its `t`, and the `datoms` that the caller can read."""

    position: str = ""
    """Store this, and pass it to `follow` to continue after this transaction. It is also a read token."""

    @property
    def needs_resync(self) -> bool:
        """True if a policy hides some of what changed for the caller, so a copy of the data must be read again."""
        return bool(self.datoms) and self.datoms[-1].a == "annals/resync"


class Follow(_calls.Call[Transaction]):
    """Holds back the datoms of a transaction until the server has sent all of them."""

    method, timeout, endless = _calls.FOLLOW, None, True

    def __init__(self, source: Source, after: int | str) -> None:
        self._source, self.note = source, source.note
        self._seen: Basis | None
        """The server rejects the stream if its history does not have this basis."""
        if isinstance(after, str):
            self._seen = parse_token(after, "position")
            self._after_t = self._seen.t
        else:
            self._seen, self._after_t = max(source.floors, default=None), _encode.unsigned("after_t", after)
        self._incarnation = b""
        self._incomplete: list[Transaction] = []

    def request(self) -> FollowRequest:
        seen = Position(**self._seen._asdict()) if self._seen else None
        request = FollowRequest(after_t=self._after_t, seen=seen, row_format=ROW_FORMAT)
        self._source.fill(request.database)
        request.database.incarnation = self._incarnation
        self._incomplete = []
        return request

    def source(self) -> None:
        return None

    def accept(self, response: FollowResponse) -> list[Transaction]:
        transactions, marks = self._incomplete, iter(response.marks)
        for t, rows in groupby(_results.cells(response.datoms), lambda row: row[0]):
            if not transactions or transactions[-1].t != t:
                transactions.append(Transaction(t, []))
            transactions[-1].position = format_token(Basis(response.incarnation, t, next(marks, 0)))
            transactions[-1].datoms.extend(Datom._make(row[1:]) for row in rows)
        self._incarnation, self._after_t = response.incarnation, max(self._after_t, response.through_t)
        self._seen = Basis(response.incarnation, response.through_t, response.mark)
        self._source.note(self._seen)
        self._incomplete = [transaction for transaction in transactions if transaction.t > response.through_t]
        return [transaction for transaction in transactions if transaction.t <= response.through_t]
