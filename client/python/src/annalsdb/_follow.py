"""Follows the log: a call that yields whole transactions, and resumes after the last one."""

from itertools import groupby
from typing import NamedTuple

from annalsdb import _calls, _encode, _results
from annalsdb._proto.live_pb2 import FollowRequest, FollowResponse
from annalsdb._requests import ROW_FORMAT, Source
from annalsdb._results import Datom


class Transaction(NamedTuple):
    """A transaction of the log, with the datoms that the caller can read."""

    t: int
    datoms: list[Datom]

    @property
    def needs_resync(self) -> bool:
        """True if a policy hides some of what changed for the caller, so a copy of the data must be read again."""
        return bool(self.datoms) and self.datoms[-1].a == "annals/resync"


class Follow(_calls.Call[Transaction]):
    """Holds back the datoms of a transaction until the server has sent all of them."""

    method, timeout, endless = _calls.FOLLOW, None, True

    def __init__(self, source: Source, after_t: int | None) -> None:
        self._source, self._after_t, self._incarnation = source, _encode.unsigned("after_t", after_t), b""
        self._incomplete: list[Transaction] = []
        self.note = source.note

    def request(self) -> FollowRequest:
        request = FollowRequest(after_t=self._after_t, row_format=ROW_FORMAT)
        self._source.fill_resumed(request.database, self._incarnation, self._after_t or 0)
        self._incomplete = []
        return request

    def source(self) -> None:
        return None

    def accept(self, response: FollowResponse) -> list[Transaction]:
        transactions = self._incomplete
        for t, rows in groupby(_results.cells(response.datoms), lambda row: row[0]):
            if not transactions or transactions[-1].t != t:
                transactions.append(Transaction(t, []))
            transactions[-1].datoms.extend(Datom._make(row[1:]) for row in rows)
        self._incarnation, self._after_t = response.incarnation, max(self._after_t or 0, response.through_t)
        self._source.note(response.incarnation, response.through_t)
        self._incomplete = [transaction for transaction in transactions if transaction.t > response.through_t]
        return [transaction for transaction in transactions if transaction.t <= response.through_t]
