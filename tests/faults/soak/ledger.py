"""Commits transactions, remembers their outcomes, and compares these with the log."""

import itertools
import threading
import uuid
from collections import Counter, defaultdict
from collections.abc import Iterable
from typing import Any

import annalsdb
from annalsdb import Database, Datom, LogEntry, Report

from soak.state import TIMEOUT_SECONDS, Run

# One transaction in so many gets a timeout that is too short to learn its outcome.
HASTY_EVERY, HASTY_SECONDS = 50, 0.002
RESEND_EVERY = 500
# The size of a datom is that of its value as text, plus this for its entity, attribute and transaction.
DATOM_BYTES = 20


class Ledger:
    def __init__(self, run: Run) -> None:
        self.run, self.unknown_outcomes = run, 0
        self.data_bytes: Counter[str] = Counter()  # By database.
        # By database and id: the t and the digest of the datoms.
        self.acknowledged: dict[str, dict[str, tuple[int, int]]] = defaultdict(dict)
        self._old: list[tuple[Database, list[Any], uuid.UUID, int]] = []
        self._numbers, self._lock, self._random = itertools.count(1), threading.Lock(), run.random("resends")

    def commit(self, name: str, database: Database, forms: list[Any]) -> Report:
        """Also stores the id as the transaction's `:db/doc`, which does not depend on how servers recognize resends."""
        tx_id, number = uuid.uuid4(), next(self._numbers)
        forms = [*forms, annalsdb.add("annals.tx", "db/doc", str(tx_id))]
        if number % HASTY_EVERY:
            with self.run.timed("write"):
                report = database.transact(forms, tx_id=tx_id, timeout=TIMEOUT_SECONDS)
        else:
            report = self._commit_hastily(database, forms, tx_id)
        datoms = report.datoms
        with self._lock:
            self.acknowledged[name][str(tx_id)] = report.t, digest(datoms, report.tx)
            self.data_bytes[name] += sum(DATOM_BYTES + len(str(datom.v)) for datom in datoms)
        if number % RESEND_EVERY == 1:
            self._old.append((database, forms, tx_id, report.t))
            self._resend(*self._random.choice(self._old))
        return report

    def _commit_hastily(self, database: Database, forms: list[Any], tx_id: uuid.UUID) -> Report:
        try:
            return database.transact(forms, tx_id=tx_id, timeout=HASTY_SECONDS)
        except (annalsdb.Unavailable, annalsdb.Interrupted, annalsdb.Busy) as error:
            with self._lock:
                self.unknown_outcomes += error.code == "UNKNOWN_OUTCOME"
        return database.transact(forms, tx_id=tx_id, timeout=TIMEOUT_SECONDS)

    def _resend(self, database: Database, forms: list[Any], tx_id: uuid.UUID, t: int) -> None:
        again = database.transact(forms, tx_id=tx_id, timeout=TIMEOUT_SECONDS).t
        self.run.check("a resent transaction gets its original t", again == t, f"{tx_id}: t {t}, and now {again}")

    def verify(self, name: str, database: Database) -> None:
        """The log has exactly the acknowledged transactions, each at its t and with the datoms of its report."""
        found: list[object] = []
        ts = []
        for t, group in itertools.groupby(database.log(1, database.sync() + 1), lambda entry: entry.t):
            entries = list(group)
            tx = entries[0].tx
            tx_id = next((entry.v for entry in entries if entry.e == tx and entry.a == annalsdb.kw("db/doc")), None)
            found.append((tx_id, t, digest(entries, tx)))
            ts.append(t)
        expected: list[object] = [(tx_id, *outcome) for tx_id, outcome in self.acknowledged[name].items()]
        self.run.check_rows("the log has each acknowledged transaction once, and no other", found, expected, name)
        self.run.check("t has no gaps", ts == list(range(1, database.sync() + 1)), name)


def digest(datoms: Iterable[Datom | LogEntry], tx: int) -> int:
    """Omits the datoms of the transaction entity, which a policy hides."""
    return hash(tuple(sorted((each.e, str(each.a), repr(each.v), each.added) for each in datoms if each.e != tx)))
