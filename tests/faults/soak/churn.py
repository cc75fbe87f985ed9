"""Clients, subscriptions and databases that come and go, while the size of the current data stays constant."""

import itertools
import random
from collections.abc import Mapping

import annalsdb
from annalsdb import Client, Database, attribute

from soak.cluster import Cluster
from soak.state import TIMEOUT_SECONDS, Run
from soak.tenants import POLICY

CATALOG, DOCUMENTS, TENANTS, WORDS = "catalog", 40_000, 100, 20
VISITS_PER_SECOND, DATABASES_PER_SECOND, EDITS = 3, 0.5, 10
SCHEMA: list[Mapping[str, object] | annalsdb.Edn] = [
    attribute("doc/number", int, unique="identity"),
    attribute("doc/tenant", str, index=True),
    attribute("doc/text", str, fulltext=True),
    annalsdb.Edn(POLICY),
]
TEXT = "[:find ?text :in $ ?number :where [?d :doc/number ?number] [?d :doc/text ?text]]"
TEXTS = "[:find ?number ?text :where [?d :doc/number ?number] [?d :doc/text ?text]]"
SEARCH = "[:find ?d :in $ ?word :where [(fulltext $ :doc/text ?word) [[?d ?text]]]]"


def document(number: int, source: random.Random) -> dict[str, object]:
    text = " ".join(f"word{source.randrange(DOCUMENTS)}" for _ in range(WORDS))
    return {"doc/number": number, "doc/tenant": f"tenant{number % TENANTS}", "doc/text": text}


class Churn:
    def __init__(self, run: Run, cluster: Cluster, admin: Client) -> None:
        self.run, self.cluster, self.admin, self.numbers = run, cluster, admin, itertools.count()
        self.visits, self.edits = run.random("visits"), run.random("edits")
        catalog = admin.create_database(CATALOG)
        catalog.transact(SCHEMA)
        for start in range(0, DOCUMENTS, 1000):
            catalog.transact([document(number, self.edits) for number in range(start, start + 1000)])
        grant = [f"--database={CATALOG}", "--claim=tenant=tenant0", "--read-policy=(doc/of-tenant? ?e ?claim/tenant)"]
        self.key = cluster.annals("access", "key", "create", "visitor", "--role=reader", *grant).strip()

    def start(self) -> None:
        self.run.repeat("visits", VISITS_PER_SECOND, self.visit)
        self.run.repeat("databases", DATABASES_PER_SECOND, self.use_database)

    def visit(self) -> None:
        """A new client sends texts that no cache has yet, and leaves without ending its subscriptions."""
        key, unique = self.visits.choice([self.key, None]), next(self.numbers)
        number = self.visits.randrange(0, DOCUMENTS, TENANTS)
        with annalsdb.connect(self.cluster.profile, access_key=key, timeout=TIMEOUT_SECONDS) as client:
            catalog, query = client.database(CATALOG), TEXT.replace("?d", f"?d{unique}")
            rows = catalog.query(query, number).all()
            pulled = catalog.pull(f"[(:doc/text :as :text{unique})]", ("doc/number", number))
            self.run.check("a pull and a query agree", pulled is not None and rows == [(*pulled.values(),)], number)
            catalog.query(SEARCH, f"word{self.visits.randrange(DOCUMENTS)}").all()
            session = catalog.live()
            session.subscribe(query, number).next(TIMEOUT_SECONDS)
            session.subscribe(SEARCH, f"word{unique}")
            if unique % 20 == 0:
                next(iter(catalog.query(TEXTS)))

    def use_database(self) -> None:
        """A new database is written, watched and read, and then deleted."""
        name = f"temporary-{next(self.numbers)}"
        database = self.admin.create_database(name)
        database.transact(SCHEMA)
        with database.live() as session:
            listing = session.subscribe(TEXTS)
            for edit in range(EDITS):
                self._edit(database, edit)
            last_t = database.sync()
            while (snapshot := listing.next(TIMEOUT_SECONDS)).t < last_t:
                pass
        self.run.check_rows("a subscription equals its query", snapshot.rows, database.query(TEXTS).all(), name)
        database.history().query(TEXTS).all()
        self.admin.delete_database(name)

    def _edit(self, database: Database, edit: int) -> None:
        forms = [document(number, self.edits) for number in range(edit, edit + 20)]

        def read_and_write(transaction: annalsdb.Tx) -> None:
            transaction.query(TEXT, edit).all()
            transaction.transact(forms)

        if edit % 5:
            database.transact(forms)
        else:
            database.run_transaction(read_and_write)
