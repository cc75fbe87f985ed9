"""Transfers between a fixed set of accounts, while queries and a subscription audit the sum."""

import functools
import random
import threading
from typing import Any

import annalsdb
from annalsdb import Client, Edn, attribute

from launcher import wait_for
from soak.cluster import Cluster
from soak.ledger import Ledger
from soak.state import TIMEOUT_SECONDS, Run

NAME = "bank"
ACCOUNTS, OPENING_BALANCE = 200, 1000
WRITERS, TRANSFERS_PER_SECOND, AUDITS_PER_SECOND = 2, 10, 5
BALANCES = "[:find ?number ?balance :where [?a :account/number ?number] [?a :account/balance ?balance]]"
# It is not idempotent, so a transfer that is applied twice changes the balances.
CREDIT = """{:db/ident :account/credit
             :db/fn {:params [?number ?amount]
                     :where [[?a :account/number ?number] [?a :account/balance ?old] [(+ ?old ?amount) ?new]]
                     :tx [[:db/add ?a :account/balance ?new]]}}"""
CONVERGES = "a subscription equals its query"


class Bank:
    def __init__(self, run: Run, cluster: Cluster, admin: Client, ledger: Ledger) -> None:
        self.run, self.cluster, self.ledger = run, cluster, ledger
        self.database = admin.create_database(NAME)
        self.balances, self._lock = dict.fromkeys(range(ACCOUNTS), OPENING_BALANCE), threading.Lock()
        schema = [attribute("account/number", int, unique="identity"), attribute("account/balance", int), Edn(CREDIT)]
        ledger.commit(NAME, self.database, schema)
        accounts = [{"account/number": number, "account/balance": OPENING_BALANCE} for number in self.balances]
        self.last_t = ledger.commit(NAME, self.database, accounts).t
        self.session = self.database.live(min_interval=0.1)
        self.subscription, self.live_t = self.session.subscribe(BALANCES), 0

    def start(self) -> None:
        for number in range(WRITERS):
            name = f"transfers-{number}"
            self.run.repeat(name, TRANSFERS_PER_SECOND, functools.partial(self.transfer, self.run.random(name)))
        self.run.repeat("audits", AUDITS_PER_SECOND, self.audit)
        self.run.repeat("bank subscription", 1, self.audit_subscription)
        self.run.repeat("visitors", 0.5, self.visit)

    def transfer(self, choices: random.Random) -> None:
        (payer, payee), amount = choices.sample(range(ACCOUNTS), 2), choices.randint(1, 100)
        forms = [annalsdb.call("account/credit", payer, -amount), annalsdb.call("account/credit", payee, amount)]
        t = self.ledger.commit(NAME, self.database, forms).t
        with self._lock:
            self.balances[payer] -= amount
            self.balances[payee] += amount
            self.last_t = max(self.last_t, t)

    def audit(self) -> None:
        with self.run.timed("query"):
            rows = self.database.query(BALANCES, timeout=TIMEOUT_SECONDS).all()
        self._check_sum(rows, "a query")

    def audit_subscription(self) -> None:
        [snapshot] = self.session.current(self.subscription, timeout=TIMEOUT_SECONDS)
        self._check_sum(snapshot.rows, f"the subscription at t {snapshot.t}")
        self.run.check("a subscription never goes back", snapshot.t >= self.live_t, f"{self.live_t}, {snapshot.t}")
        self.live_t = snapshot.t
        rows = self.database.as_of(snapshot.t).query(BALANCES, timeout=TIMEOUT_SECONDS).all()
        self.run.check_rows(CONVERGES, snapshot.rows, rows, f"{NAME} at t {snapshot.t}")

    def visit(self) -> None:
        """A new client reads the past and subscribes, so that a leak per connection or per stream would show."""
        with annalsdb.connect(self.cluster.profile, timeout=TIMEOUT_SECONDS) as client:
            database, acknowledged = client.database(NAME), self.last_t
            t = database.sync()
            self.run.check("a new client sees every acknowledged t", t >= acknowledged, f"{t} < {acknowledged}")
            self._check_sum(database.as_of(max(2, t - 1000)).query(BALANCES).all(), f"1,000 before t {t}")
            self._check_sum(database.subscribe(BALANCES).next(TIMEOUT_SECONDS).rows, "a new subscription")

    def _check_sum(self, rows: list[Any], where: str) -> None:
        found = len(rows), sum(balance for _, balance in rows)
        expected = ACCOUNTS, ACCOUNTS * OPENING_BALANCE
        self.run.check("the sum of the balances is constant", found == expected, f"{where}: {found}")

    def verify(self) -> None:
        rows = self.database.query(BALANCES).all()
        self.run.check_rows("balances follow from the acknowledged transfers", rows, [*self.balances.items()], NAME)

        def is_current() -> bool:
            self.audit_subscription()
            return self.live_t >= self.last_t

        wait_for("the subscription has the last transfer", is_current, TIMEOUT_SECONDS)
