"""Finds the commits that the function of `run_transaction` makes outside its transaction, which a retry would repeat.

The context identifies them, so tasks that the function starts are covered, and other users of the client are not.
"""

import sys
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from types import FrameType

from annalsdb._errors import AnnalsError, Incorrect
from annalsdb._freshness import parse_token
from annalsdb._results import Report

_HINT = "write through tx and pass it to helpers, or commit after run_transaction has returned"

_current: ContextVar[Scope | None] = ContextVar("annalsdb_scope", default=None)


class Scope:
    """The commits that one attempt has made through other handles."""

    def __init__(self) -> None:
        self.parent: Scope | None = next(_open_scopes(), None)
        self.is_open = True
        self.has_commits = False
        self.commits: set[tuple[bytes, str]] = set()
        """The incarnation and the `t` of each."""
        self.in_flight: set[object] = set()

    @contextmanager
    def entered(self) -> Iterator[None]:
        """Surrounds the function."""
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    def check(self, conflict: AnnalsError, incarnation: bytes) -> None:
        """Raises `NESTED_COMMIT` if one of these commits has caused a conflict in the database of that incarnation."""
        for t in (*conflict.details.get("conflicts", "").split(), conflict.details.get("t")):
            if t and (incarnation, t) in self.commits:
                message = f"the transaction conflicts with a commit that its own function has made, at t {t}"
                hint = f"that commit stands, and a retry would repeat it; {_HINT}"
                raise Incorrect("NESTED_COMMIT", message, hint, {"t": t}) from conflict


@contextmanager
def committing() -> Iterator[Callable[[Report], Report]]:
    """Surrounds a call that commits. Pass each report through the function that it yields."""
    scopes = list(_open_scopes())

    def record(report: Report) -> Report:
        for each in scopes:
            if report.read_token:
                each.commits.add((parse_token(report.read_token).incarnation, str(report.t)))
        return report

    for each in scopes:
        each.has_commits = True
        each.in_flight.add(record)
    try:
        yield record
    finally:
        for each in scopes:
            each.in_flight.discard(record)


def _open_scopes() -> Iterator[Scope]:
    """Yields the attempts that the caller is part of, innermost first. A task can outlive one."""
    scope = _current.get()
    while scope:
        if scope.is_open:
            yield scope
        scope = scope.parent


def warn() -> None:
    """Warns at the application's call of `run_transaction`, unless that is inside another, which will."""
    if any(_open_scopes()):
        return
    frame: FrameType | None = sys._getframe()
    level = 1
    while frame and frame.f_globals.get("__name__", "").partition(".")[0] in ("annalsdb", "contextlib"):
        frame, level = frame.f_back, level + 1
    message = (
        "a commit inside the function of run_transaction is not part of its transaction, and each retry repeats it"
    )
    warnings.warn(f"{message}; {_HINT}", RuntimeWarning, stacklevel=level)
