"""Errors, typed by kind, and their translation from gRPC statuses."""

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, ClassVar
from uuid import UUID

from google.protobuf.message import DecodeError

from annalsdb._proto.error_pb2 import ErrorDetail, SourcePlace
from annalsdb._proto.status_pb2 import ErrorInfo, Status


@dataclass(frozen=True)
class Position:
    """The part of a request that caused an error."""

    field: str
    """For example `query`, `pattern` or `inputs[1]`."""
    line: int = 0
    """Counted from 1; 0 if the field is not text."""
    column: int = 0
    """In characters, counted from 1."""
    length: int = 0
    """In characters."""
    source_line: str = ""


class AnnalsError(Exception):
    """A rejected or failed call. Catch a subclass to handle one kind of error."""

    kind: ClassVar[str]
    code: str
    """A stable name such as `UNIQUE_CONFLICT`."""
    message: str
    hint: str | None
    """How to fix the problem."""
    details: dict[str, str]
    """The facts in the message, by name."""
    position: Position | None
    committed: int = 0
    """For an error from `pipeline`: how many of its transactions are known to be committed."""

    def __init__(
        self,
        code: str,
        message: str,
        hint: str | None = None,
        details: Mapping[str, str] | None = None,
        position: Position | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code, self.message, self.hint, self.position = code, message, hint, position
        self.details = dict(details or {})
        self.__notes__ = [note for note in (self.where(), hint and f"hint: {hint}") if note]

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" + (f" (request {self.request_id})" if self.request_id else "")

    @property
    def request_id(self) -> str | None:
        """The id of the request in the server's logs, if a server responded."""
        return self.details.get("request_id")

    def where(self) -> str | None:
        """Returns the source line that caused the error with `^^^` under the position, if the cause is in a text."""
        return _marked_line(self.position)


class Unavailable(AnnalsError):
    """No server could respond in time. With the code `UNKNOWN_OUTCOME`, a write may have been committed."""

    kind = "unavailable"


class Interrupted(AnnalsError):
    """The call was cancelled or exceeded its timeout."""

    kind = "interrupted"


class Incorrect(AnnalsError):
    """The request is invalid, and retrying it will not help."""

    kind = "incorrect"


class Forbidden(AnnalsError):
    """The credential is not accepted, or its role or policy does not permit the call."""

    kind = "forbidden"


class Unsupported(AnnalsError):
    """The server does not support the feature."""

    kind = "unsupported"


class NotFound(AnnalsError):
    """A database, a file or a patched entity does not exist."""

    kind = "not-found"


class Conflict(AnnalsError):
    """The request conflicts with the current data, such as a unique value or a failed `cas`."""

    kind = "conflict"


class Fault(AnnalsError):
    """The server has a defect or corrupt data."""

    kind = "fault"


class Busy(AnnalsError):
    """The request exceeds a resource limit, or the server is overloaded."""

    kind = "busy"


class InvalidValue(Incorrect, ValueError):
    """An argument that the library rejects. Applications may also catch it as the built-in error."""


class InvalidType(Incorrect, TypeError):
    """An argument of the wrong type. Applications may also catch it as the built-in error."""


_KINDS = {error.kind: error for error in AnnalsError.__subclasses__()}
# For statuses that come from gRPC itself or from a proxy. Any other means that the connection broke.
_FOREIGN: dict[str, tuple[type[AnnalsError], str]] = {
    "DEADLINE_EXCEEDED": (Interrupted, "DEADLINE_EXCEEDED"),
    "INVALID_ARGUMENT": (Incorrect, "INVALID_ARGUMENT"),
    "UNAUTHENTICATED": (Forbidden, "UNAUTHENTICATED"),
    "PERMISSION_DENIED": (Forbidden, "ROLE_MISSING"),
    "UNIMPLEMENTED": (Unsupported, "UNSUPPORTED"),
    "RESOURCE_EXHAUSTED": (Busy, "MESSAGE_TOO_LARGE"),
    "OUT_OF_RANGE": (Busy, "MESSAGE_TOO_LARGE"),
}
# Hints of the server that are written for EDN or protobuf.
_HINTS = {
    "use string_value for arbitrary text": "pass arbitrary text as a str value, not as a dict key or with kw()",
    "to remove a value, use [:db/retract e a] or [:db/retract e a v]": "to remove a value, use retract() or patch()",
    "specify an attribute by its ident, such as :person/name": (
        'specify an attribute as kw("person/name"), and a lookup ref as lookup("person/name", value)'
    ),
}
_TLS_FAILURE = re.compile(
    r"CERTIFICATE_VERIFY_FAILED|ALERT_\w*(CERTIFICATE|CA|DECRYPT)|name .*not in peer cert|Hostname Verif"
    # Recent versions of gRPC report only this for the alert with which a server rejects the client's certificate.
    r"|failed to connect.*TSI_DATA_CORRUPTED"
)
# gRPC reports only as text that a call found no connection, and which HTTP status an error page had.
_NO_CONNECTION = re.compile(r"failed to connect to all addresses|DNS resolution failed|errors resolving")
_PERMANENT_PAGE = re.compile(r"http2 header with status: (?!40[1348]|429)(4\d\d)")


def from_rpc(failure: Any, request: Any, endpoint: str) -> AnnalsError:
    """Translates the `grpc.RpcError` of a call to `endpoint`."""
    if error := from_status(_status_of(failure), request):
        return error
    text = failure.details() or ""
    if _TLS_FAILURE.search(text):
        hint = "check ca, cert and key in the profile, and that the server's certificate has this host name"
        return Forbidden("UNAUTHENTICATED", f"the TLS handshake with {endpoint} failed: {text}", hint)
    if page := _PERMANENT_PAGE.search(text):
        return Busy("MESSAGE_TOO_LARGE", text) if page[1] == "413" else Incorrect("INVALID_ARGUMENT", text)
    if known := _FOREIGN.get(failure.code().name):
        return known[0](known[1], text)
    return unreachable(endpoint, text)


def is_from_annals(failure: Any) -> bool:
    """Returns whether a `grpc.RpcError` comes from a server, and not from gRPC or a proxy."""
    return from_status(_status_of(failure), None) is not None


def found_no_connection(failure: Any) -> bool:
    """Returns whether a `grpc.RpcError` shows that its call was never sent."""
    return failure.code().name == "UNAVAILABLE" and bool(_NO_CONNECTION.match(failure.details() or ""))


def from_status(encoded: bytes, request: Any) -> AnnalsError | None:
    """Translates a `google.rpc.Status`, if it comes from Annals."""
    with suppress(DecodeError):
        status = Status.FromString(encoded)
        details = {detail.type_url.rpartition("/")[2]: detail.value for detail in status.details}
        info = ErrorInfo.FromString(details.get("google.rpc.ErrorInfo", b""))
        if info.domain == "annals":
            facts = {key: value for key, value in info.metadata.items() if key != "span"}
            kind, hint = _KINDS.get(facts.pop("anomaly", ""), Fault), facts.pop("hint", None)
            place = ErrorDetail.FromString(details.get("annals.v1.ErrorDetail", b"")).place
            position = _position_of(place, request)
            return kind(info.reason, status.message, hint and _HINTS.get(hint, hint), facts, position)
    return None


def unreachable(endpoint: str, reason: str) -> Unavailable:
    """Returns the error for a connection that failed."""
    hint = "check that the server is running, and the endpoints and certificates in the profile"
    return Unavailable("UNREACHABLE", f"no response from {endpoint}: {reason}", hint)


def add_tx_id(cancellation: BaseException, tx_id: bytes) -> None:
    """Adds the id of a transaction that may have been committed to a `CancelledError` or a `KeyboardInterrupt`."""
    attributes = vars(cancellation)
    attributes["tx_id"] = UUID(bytes=tx_id)
    note = f"transaction {attributes['tx_id']} may have been committed"
    attributes["__notes__"] = [*attributes.get("__notes__", ()), note]


def _status_of(failure: Any) -> bytes:
    return next((value for key, value in failure.trailing_metadata() or () if key == "grpc-status-details-bin"), b"")


def _marked_line(at: Position | None) -> str | None:
    """Returns the source line of a position with `^^^` under it, if it is in a text."""
    if at is None or not at.line:
        return None
    indent = re.sub(r"[^\t]", " ", at.source_line[: at.column - 1])
    return f"{at.source_line}\n{indent}{'^' * max(1, min(at.length, len(at.source_line) - len(indent)))}"


def _position_of(place: SourcePlace, request: Any) -> Position | None:
    """Locates a place in the message that it refers to."""
    text = _text_of(request, place.field) if place.line else None
    if text is None:
        return Position(place.field) if place.field else None
    marked = text.encode()[place.start_byte : place.end_byte].decode(errors="ignore")
    source_line = "".join(text.split("\n")[place.line - 1 : place.line]).rstrip("\r")
    return Position(place.field, place.line, place.column, len(marked), source_line)


def _text_of(request: Any, path: str) -> str | None:
    """Follows a path such as `inputs[1]` to the text that it names."""
    try:
        # The server names the text of a transaction by its older field.
        for part in re.findall(r"\w+", "data" if path == "tx_data" else path):
            request = request[int(part)] if part.isdigit() else getattr(request, part)
        return request if isinstance(request, str) else str(request.edn) or None
    except AttributeError, IndexError:
        return None
