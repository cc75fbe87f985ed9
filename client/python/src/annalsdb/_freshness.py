"""Which basis a read needs: the session basis, read levels and read tokens."""

import math
import re
import threading
import time
from datetime import timedelta
from typing import Literal

from annalsdb._errors import Incorrect, InvalidType
from annalsdb._outcomes import UnknownIds
from annalsdb._runtimes import watch_forks

ReadLevel = Literal["session", "linearizable"] | timedelta
"""How fresh a read must be. A `timedelta` is a maximum staleness. Every level includes the client's own writes."""

type Basis = tuple[bytes, int]
"""An incarnation and a `t`."""

# No database has this incarnation, so a peer server that still knows the name catches up before it reads.
DELETED = bytes(16)


class Seen:
    """The newest `t` that a client has seen of each database. Reads wait for it, so they see the client's writes."""

    def __init__(self) -> None:
        self.newest: dict[str, Basis] = {}
        self.confirmed_at: dict[str, float] = {}
        """The start of a linearizable read whose basis `newest` includes."""
        self.changed: str | None = None
        """The database that was last created or deleted."""
        self.unknown_ids = UnknownIds()
        self._lock = threading.Lock()
        watch_forks(self)

    def after_fork(self) -> None:
        self._lock = threading.Lock()

    def note(self, name: str, incarnation: bytes, t: int) -> None:
        """A database that was deleted and created again has a new incarnation, and its `t` starts over."""
        with self._lock:
            known, known_t = self.newest.get(name, (b"", 0))
            if incarnation and (incarnation != known or t > known_t):
                self.newest[name] = (incarnation, t)

    def satisfies(self, name: str, level: ReadLevel) -> bool:
        """Whether `newest` is fresh enough. A request cannot have both a maximum staleness and a minimum `t`."""
        if isinstance(level, timedelta):
            return time.monotonic() - self.confirmed_at.get(name, -math.inf) < level.total_seconds()
        return level == "session"


def checked_level(level: ReadLevel) -> ReadLevel:
    """Validates a read level."""
    if level in ("session", "linearizable") or (isinstance(level, timedelta) and level >= timedelta(0)):
        return level
    raise ValueError(f"a read level is 'session', 'linearizable' or a timedelta of at least zero, not {level!r}")


def format_token(incarnation: bytes, t: int) -> str:
    """Returns the read token of a basis, which is empty if there is no basis."""
    return "" if incarnation in (b"", DELETED) else f"{incarnation.hex()}.{t}"


def parse_token(token: str) -> Basis:
    """Parses an untrusted read token."""
    hint = "pass the read_token of a report or a database, or None"
    if not isinstance(token, str):
        raise InvalidType("INVALID_ARGUMENT", "the read token is not a string", hint)
    parts = re.fullmatch(r"([0-9a-f]{32})\.([0-9]{1,20})", token)
    if not parts or int(parts[2]) >= 2**64:
        raise Incorrect("INVALID_ARGUMENT", "the read token is malformed", hint)
    return bytes.fromhex(parts[1]), int(parts[2])
