"""Decides whether the error of a write is a rejection. The rule is in docs/contract.md, under "Unknown outcomes"."""

from collections import OrderedDict
from contextlib import suppress
from uuid import UUID

from annalsdb._errors import AnnalsError, Forbidden, Incorrect, NotFound, Unavailable, Unsupported

_MAX_UNKNOWN_IDS = 1024


class UnknownIds:
    """The latest transactions whose outcome the client has reported as unknown. Threads can share it."""

    def __init__(self) -> None:
        self._ids: OrderedDict[bytes, None] = OrderedDict()

    def __contains__(self, tx_id: bytes) -> bool:
        return tx_id in self._ids

    def add(self, tx_id: bytes) -> None:
        """Makes a later call with this id count as resent."""
        self._ids[tx_id] = None
        with suppress(KeyError):  # Other threads have evicted it.
            self._ids.move_to_end(tx_id)
        if len(self._ids) > _MAX_UNKNOWN_IDS:
            self._ids.popitem(last=False)

    def report(self, tx_id: bytes, cause: Exception, hint: str) -> Unavailable:
        """Returns the error for a transaction that may have been committed, and remembers its id."""
        self.add(tx_id)
        error = unknown_outcome(cause, hint)
        error.details["tx-id"] = str(UUID(bytes=tx_id))
        return error


def is_unanswered(error: AnnalsError, *, is_from_annals: bool, is_stream: bool, progressed: bool) -> bool:
    """Returns whether an attempt that may have been sent can take effect although it has ended with this error."""
    if not is_from_annals or error.code in ("UNKNOWN_OUTCOME", "DEADLINE_EXCEEDED"):
        return True
    if error.code == "CANCELLED":
        return "cancelled-by" not in error.details
    # A server can end a stream regardless of its transactions, such as at shutdown or when the credential expires.
    return is_stream and (isinstance(error, Unavailable) or (progressed and error.code == "UNAUTHENTICATED"))


def rejects_stream(error: AnnalsError) -> bool:
    """Returns whether an Annals error before the first response shows that a live stream has applied nothing."""
    # With any other kind, the server may have started on the transactions, and then failed for a reason of its own.
    return isinstance(error, (Incorrect, Forbidden, NotFound, Unsupported))


def is_final(error: AnnalsError) -> bool:
    """Returns whether the writer has made sure that no attempt of the transaction can commit."""
    return error.details.get("final") == "true"


def unknown_outcome(cause: Exception, hint: str) -> Unavailable:
    """Returns the error for a write that may have taken effect before `cause` occurred."""
    if not isinstance(cause, AnnalsError):
        return Unavailable("UNKNOWN_OUTCOME", f"the write may have been committed: {cause}", hint)
    details = {"request_id": cause.request_id} if cause.request_id else {}
    reason = cause.message if cause.code == "UNKNOWN_OUTCOME" else f"{cause.code}: {cause.message}"
    return Unavailable("UNKNOWN_OUTCOME", f"the write may have been committed: {reason}", hint, details)
