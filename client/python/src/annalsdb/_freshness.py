"""Which basis a read needs: the session basis, read levels and read tokens."""

import math
import re
import threading
import time
from datetime import timedelta
from typing import Literal, NamedTuple

from annalsdb._errors import Incorrect, InvalidType
from annalsdb._outcomes import UnknownIds
from annalsdb._runtimes import watch_forks

ReadLevel = Literal["linearizable", "session"] | timedelta
"""How fresh a read must be. A `timedelta` is a maximum staleness. Every level includes the client's own writes."""


class Basis(NamedTuple):
    """A state of a database and its history.

    Its text is a read token or a position; see docs/design/failures.md#positions.
    """

    incarnation: bytes = b""
    t: int = 0
    mark: int = 0
    """Distinguishes the transactions that have had this `t`. 0 if it is unknown."""


class _Observation(NamedTuple):
    basis: Basis
    number: int


# No database has this incarnation, so a peer server that still knows the name catches up before it reads.
DELETED = Basis(bytes(16))


class Seen:
    """The bases that a client has seen of each database. Reads include the newest, so they see the client's writes."""

    def __init__(self) -> None:
        self.count = 0
        """How many bases have been noted."""
        self._observations: dict[str, list[_Observation]] = {}
        """In the order of arrival, and only those with a greater `t` than all later ones."""
        self.confirmed_at: dict[str, float] = {}
        """The start of a linearizable read whose basis `newest` includes."""
        self.unknown_ids = UnknownIds()
        self._lock = threading.Lock()
        watch_forks(self)

    def after_fork(self) -> None:
        self._lock = threading.Lock()

    def newest(self, name: str) -> Basis:
        observations = self._observations.get(name)
        return observations[0].basis if observations else Basis()

    def note(self, name: str, basis: Basis, covered: int = 0) -> None:
        """Records a basis that had to include the first `covered` ones. Those beyond it were lost in a rollback."""
        if not basis.incarnation:
            return
        with self._lock:
            kept = []
            for known, number in self._observations.get(name, ()):
                if known.incarnation != basis.incarnation:
                    break
                if known.t > basis.t and number > covered:
                    kept.append(_Observation(known, number))
                elif known.t == basis.t and not basis.mark:
                    basis = known
            # `count` is read without the lock, so it changes last.
            self._observations[name] = [*kept, _Observation(basis, self.count + 1)]
            self.count += 1

    def satisfies(self, name: str, level: ReadLevel) -> bool:
        """Whether `newest` is fresh enough. A request cannot have both a maximum staleness and a minimum `t`."""
        if isinstance(level, timedelta):
            return time.monotonic() - self.confirmed_at.get(name, -math.inf) < level.total_seconds()
        return level == "session"


def checked_level(level: ReadLevel) -> ReadLevel:
    """Validates a read level."""
    if level in ("linearizable", "session") or (isinstance(level, timedelta) and level >= timedelta(0)):
        return level
    raise ValueError(f"a read level is 'linearizable', 'session' or a timedelta of at least zero, not {level!r}")


def format_token(basis: Basis) -> str:
    """Returns the read token of a basis, which is empty if there is no basis."""
    if basis.incarnation in (b"", DELETED.incarnation):
        return ""
    return f"{basis.incarnation.hex()}.{basis.t}" + (f".{basis.mark:016x}" if basis.mark else "")


def parse_token(token: str, what: str = "read token") -> Basis:
    """Parses an untrusted read token or position."""
    hint = "pass the read_token of a report or a database, or the position of a transaction"
    if not isinstance(token, str):
        raise InvalidType("INVALID_ARGUMENT", f"the {what} is not a string", hint)
    parts = re.fullmatch(r"([0-9a-f]{32})\.([0-9]{1,20})(?:\.([0-9a-f]{16}))?", token)
    if not parts or int(parts[2]) >= 2**64:
        raise Incorrect("INVALID_ARGUMENT", f"the {what} is malformed", hint)
    return Basis(bytes.fromhex(parts[1]), int(parts[2]), int(parts[3] or "0", 16))
