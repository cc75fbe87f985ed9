"""Likely mistakes in valid requests, and what a client does with them. See docs/pitfalls.md."""

import logging
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from annalsdb._errors import Incorrect, Position, marked_line, position_of
from annalsdb._proto.error_pb2 import WarningDetail

_MAX_LOGGED_KEYS = 1024
_EXCERPT_CHARACTERS = 160
_DIGITS = re.compile(r"\d+")
# It has no handler, so Python writes to standard error unless the application configures logging.
_LOGGER = logging.getLogger("annalsdb")


@dataclass(frozen=True)
class AnnalsWarning:
    """A likely mistake in a valid request. It does not change the result."""

    code: str
    """A stable name such as `PULL_TRUNCATED`."""
    message: str
    hint: str | None = None
    """The correction."""
    position: Position | None = None
    documentation: str = ""
    """The section of the manual that explains the code."""

    def __str__(self) -> str:
        at = self.position
        place = f" at {at.field}, line {at.line}, column {at.column}" if at and at.line else ""
        return f"{self.code}{place}: {self.message}" + (f"; hint: {self.hint}" if self.hint else "")

    def where(self) -> str | None:
        """Returns the source line with `^^^` under the position, if the cause is in a text."""
        return marked_line(self.position)


type WarningHandler = Callable[[AnnalsWarning], object]


class WarningPolicy:
    """The warning options of a client, and what it has logged recently. Threads can share it."""

    def __init__(
        self, is_strict: bool = False, ignored: Iterable[str] = (), handler: WarningHandler | None = None
    ) -> None:
        self.is_strict, self.handler = is_strict, handler
        self._ignored = frozenset([ignored] if isinstance(ignored, str) else ignored)
        self._logged: dict[int, object] = {}

    def decode(self, details: Iterable[WarningDetail], request: Any) -> list[AnnalsWarning]:
        """Returns the distinct warnings that are not ignored. Their positions refer to `request`."""
        decoded = (
            AnnalsWarning(x.code, x.message, x.hint or None, position_of(x.place, request), x.documentation)
            for x in details
            if x.code not in self._ignored
        )
        return list(dict.fromkeys(decoded))

    def report_committed(self, warnings: Iterable[AnnalsWarning]) -> None:
        """Never raises, because a committed transaction must not look rejected."""
        for warning in warnings:
            try:
                self.report(warning, "")
            except Exception:
                _LOGGER.exception("on_warning failed for a committed transaction, with %s", warning)

    def report(self, warning: AnnalsWarning, text: str) -> None:
        """Calls the handler, or logs unless that has been done recently. `text` is empty for a transaction.

        Messages that differ only in their numbers, such as entity ids, count as one.
        """
        if self.handler:
            self.handler(warning)
            return
        key = hash((text, warning.code, warning.position, _DIGITS.sub("", warning.message)))
        if key not in self._logged and len(self._logged) >= _MAX_LOGGED_KEYS:
            self._logged.clear()
        # This is atomic without a lock, which a forked child could inherit while it is held.
        if self._logged.setdefault(key, claim := object()) is claim:
            source = f"; in {_excerpt(text)}" if text else ""
            _LOGGER.warning("%s%s%s", warning, source, warning.documentation and f"; see {warning.documentation}")


class WarningCollector:
    """The warnings of one read, subscription or uncommitted transaction."""

    def __init__(self, policy: WarningPolicy, request: Any, kind: str = "") -> None:
        """`kind` identifies a read that has neither a query nor a pattern."""
        self._policy, self._request, self._kind = policy, request, kind
        self.found: list[AnnalsWarning] = []

    def add(self, details: Iterable[WarningDetail]) -> None:
        """Reports the warnings that are new. In strict mode, it raises the first."""
        policy = self._policy
        new = [warning for warning in policy.decode(details, self._request) if warning not in self.found]
        for warning in new:
            self.found.append(warning)
            if policy.handler or not policy.is_strict:
                policy.report(warning, self._text(warning))
        if new and policy.is_strict:
            first = new[0]
            raise Incorrect("STRICT_WARNING", first.message, first.hint, {"warning": first.code}, first.position)

    def _text(self, warning: AnnalsWarning) -> str:
        query, pattern = getattr(self._request, "query", ""), getattr(self._request, "pattern", "")
        return pattern if warning.position and warning.position.field == "pattern" else query or pattern or self._kind


def _excerpt(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= _EXCERPT_CHARACTERS else f"{line[:_EXCERPT_CHARACTERS]}..."
