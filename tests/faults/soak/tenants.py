"""Tenants that share a database under a policy. Each edits, searches and watches a fixed number of documents.

A tenant is the only writer of its documents, so it knows the exact result of every read. No query names the tenant.
"""

from typing import Any

import annalsdb
from annalsdb import Client, Edn, attribute

from soak.bank import CONVERGES
from soak.cluster import Cluster
from soak.ledger import Ledger
from soak.state import TIMEOUT_SECONDS, Run

NAME = "docs"
TENANTS = ["acme", "globex", "initech", "umbrella"]
DOCUMENTS, WORDS_PER_DOCUMENT, EDITS_PER_SECOND = 100, 20, 2.5
VOCABULARY = [f"word{number}" for number in range(200)]
WATCHED_WORD = VOCABULARY[0]
ALL = "[:find ?d ?text :where [?d :doc/text ?text]]"
SEARCH = "[:find ?d ?text :in $ ?words :where [(fulltext $ :doc/text ?words) [[?d ?text]]]]"
POLICY = "{:db/ident :doc/of-tenant? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}"


class Tenant:
    def __init__(self, name: str, run: Run, cluster: Cluster, ledger: Ledger) -> None:
        self.name, self.run, self.ledger, self.random = name, run, ledger, run.random(name)
        grant = ["--role=writer", f"--database={NAME}", f"--claim=tenant={name}"]
        key = cluster.annals("access", "key", "create", name, *grant, "--read-policy=(doc/of-tenant? ?e ?claim/tenant)")
        self.client = annalsdb.connect(cluster.profile, access_key=key.strip(), timeout=TIMEOUT_SECONDS)
        self.database, self.edits, self.versions = self.client.database(NAME), 0, 0
        texts = {f"d{number}": self._new_text() for number in range(DOCUMENTS)}
        report = ledger.commit(NAME, self.database, [self._document(*each) for each in texts.items()])
        self.texts = {report.tempids[tempid]: text for tempid, text in texts.items()}
        self.session = self.database.live()
        self.listing, self.matches = self.session.subscribe(ALL), self.session.subscribe(SEARCH, WATCHED_WORD)

    def _new_text(self) -> str:
        """The tenant, a word that no other text has, and words that all tenants use."""
        self.versions += 1
        words = self.random.choices(VOCABULARY, k=WORDS_PER_DOCUMENT)
        return " ".join([self.name, f"{self.name}{self.versions}", *words])

    def _document(self, tempid: str, text: str) -> dict[str, str]:
        return {"db/id": tempid, "doc/tenant": self.name, "doc/text": text}

    def step(self) -> None:
        entity, text = self.random.choice(list(self.texts)), self._new_text()
        old = self.texts[entity]
        if self.random.random() < 0.2:
            forms = [annalsdb.retract_entity(entity), self._document("new", text)]
            report = self.ledger.commit(NAME, self.database, forms)
            del self.texts[entity]
            entity = report.tempids["new"]
        else:
            report = self.ledger.commit(NAME, self.database, [annalsdb.add(entity, "doc/text", text)])
        self.texts[entity] = text
        self.edits += 1
        self._await_subscriptions(report.t)
        with self.run.timed("search"):
            rows = self.database.query(SEARCH, f"{text.split()[1]} {old.split()[1]}").all()
        self._check("a search finds the new text and not the old", rows, [(entity, text)], "search")
        if self.edits % 5 == 0:
            self.read_everything()

    def _await_subscriptions(self, t: int) -> None:
        with self.run.timed("live"):
            while (snapshot := self.listing.next(TIMEOUT_SECONDS)).t < t:
                self._check_isolation(snapshot.rows, "subscription")
        self._check(CONVERGES, snapshot.rows, [*self.texts.items()], "subscription")
        [matches] = self.session.current(self.matches, timeout=TIMEOUT_SECONDS)
        self._check(CONVERGES, matches.rows, self._containing(WATCHED_WORD), "subscription to a search")

    def read_everything(self) -> None:
        rows = self.database.query(ALL).all()
        self._check("a tenant reads what it wrote", rows, [*self.texts.items()], "query")
        word, others = self.random.choice(VOCABULARY), [name for name in TENANTS if name != self.name]
        rows = self.database.query(SEARCH, " ".join([word, *others])).all()
        self._check("a search finds every match", rows, self._containing(word), "search")

    def _containing(self, word: str) -> list[object]:
        return [(entity, text) for entity, text in self.texts.items() if word in text.split()]

    def _check(self, claim: str, rows: list[Any], expected: list[object], kind: str) -> None:
        self._check_isolation(rows, kind)
        self.run.check_rows(claim, rows, expected, f"{kind} of {self.name} after {self.edits} edits")

    def _check_isolation(self, rows: list[Any], kind: str) -> None:
        foreign = [row for row in rows if not row[1].startswith(f"{self.name} ")]
        self.run.check("a tenant sees no facts of another", not foreign, f"{kind} of {self.name}: {foreign[:2]}")


class Tenants:
    def __init__(self, run: Run, cluster: Cluster, admin: Client, ledger: Ledger) -> None:
        self.run, self.database = run, admin.create_database(NAME)
        schema = [attribute("doc/tenant", str, index=True), attribute("doc/text", str, fulltext=True), Edn(POLICY)]
        ledger.commit(NAME, self.database, schema)
        self.tenants = [Tenant(name, run, cluster, ledger) for name in TENANTS]

    def start(self) -> None:
        for tenant in self.tenants:
            self.run.repeat(tenant.name, EDITS_PER_SECOND, tenant.step)

    def verify(self) -> None:
        for tenant in self.tenants:
            tenant.read_everything()
            tenant.client.close()
        self.database.sync()
        expected: list[object] = [row for tenant in self.tenants for row in tenant.texts.items()]
        self.run.check_rows(
            "documents follow from the acknowledged edits", self.database.query(ALL).all(), expected, NAME
        )
