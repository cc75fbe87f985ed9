"""The systems. Each keeps its data in a directory, and runs from its construction until `close`."""

import http.client
import os
import re
import sqlite3
import ssl
import struct
import subprocess
import tempfile
import tomllib
from pathlib import Path
from typing import Any

import annalsdb  # type: ignore[import-not-found, unused-ignore]
import grpc
import psycopg  # type: ignore[import-not-found, unused-ignore]
import tantivy  # type: ignore[import-not-found, unused-ignore]
from corpus import BOTH, PREFIX, VECTOR, WEIGHTS, WORK, Article, Document, Search

CATEGORY = "c7"
TOP = """[:find ?e ?text ?score :in $ ?words
          :where [(hash-map :search ?words :limit 10) ?search]
                 [(fulltext $ :doc/text ?search) [[?e ?text _ ?score]]]
          :order-by ?score :desc :limit 10]"""
JOIN = """[:find ?e ?text ?year ?score :in $ ?words ?category
           :where [(fulltext $ :doc/text ?words) [[?e ?text _ ?score]]]
                  [?e :doc/category ?category] [?e :doc/year ?year]
           :order-by ?score :desc :limit 10]"""
COUNT = "[:find (count ?e) . :in $ ?words :where [(fulltext $ :doc/text ?words) [[?e _ _ _]]]]"
WEIGHTED = "{" + " ".join(f":doc/{name} {weight}" for name, weight in WEIGHTS.items()) + "}"
TOP_ARTICLES = f"""[:find ?e ?title ?score :in $ ?words ?syntax
                    :where [(hash-map :search ?words :syntax ?syntax :limit 10) ?search]
                           [(fulltext $ {WEIGHTED} ?search) [[?e _ _ ?score]]] [?e :doc/title ?title]
                    :order-by ?score :desc :limit 10]"""
COUNT_ARTICLES = f"""[:find (count ?e) . :in $ ?words ?syntax
                      :where [(hash-map :search ?words :syntax ?syntax) ?search]
                             [(fulltext $ {WEIGHTED} ?search) [[?e]]]]"""
NEAREST = """[:find (pull ?e [:doc/id]) ?d :in $ ?target
              :where [?e :doc/embedding ?v] [(l2 ?v ?target) ?d] :order-by ?d :limit 10]"""
OF_TENANT = "[{:db/ident :doc/of-tenant? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}]"


def run_index_job(data: Path) -> None:
    """Indexes all that is committed. The client library lacks this call, so the request is encoded here."""
    profile = tomllib.loads((data / "profile.toml").read_text())
    credentials = grpc.ssl_channel_credentials(*((data / profile[name]).read_bytes() for name in ("ca", "key", "cert")))
    with grpc.secure_channel(profile["transactors"][0], credentials) as channel:
        call: Any = channel.unary_unary("/annals.v1.AdminService/Checkpoint")
        call(b"\x0a\x04docs\x10\xc0\xcf\x24")  # database: "docs", timeout_ms: 600000


class Annals:
    def __init__(self, data: Path, *settings: str) -> None:
        options = [f"--set={setting}" for setting in (*os.environ.get("SETTINGS", "").split(), *settings)]
        command = [os.environ["ANNALS"], "dev", "--data", str(data), "--listen=127.0.0.1:0", "--log-level=error"]
        self.data, self.server = data, subprocess.Popen([*command, *options], stdout=subprocess.PIPE)
        if not any(line.startswith(b"annals is ready") for line in self.server.stdout or ()):
            raise SystemExit("annals dev did not start")
        self.client = annalsdb.connect(data / "profile.toml", timeout=600)
        self.db = self.client.database("docs")

    def close(self) -> None:
        self.client.close()
        self.server.terminate()
        self.server.communicate()

    def metric(self, name: str) -> float:
        """Returns the sum of the series whose names start so."""
        profile = tomllib.loads((self.data / "profile.toml").read_text())
        context = ssl.create_default_context(cafile=self.data / profile["ca"])
        context.load_cert_chain(self.data / profile["cert"], self.data / profile["key"])
        connection = http.client.HTTPSConnection(profile["endpoints"][0], context=context)
        connection.request("GET", "/metrics")
        return sum(map(float, re.findall(rf"(?m)^{name}\S* (\S+)$", connection.getresponse().read().decode())))

    def tenant_key(self) -> str:
        self.db.transact(annalsdb.Edn(OF_TENANT))
        command = [os.environ["ANNALS"], "--profile", str(self.data / "profile.toml"), "access", "key", "create", "t3"]
        command += ["--role=reader", "--database=*", "--claim=tenant=t3"]
        command += ["--read-policy=(doc/of-tenant? ?e ?claim/tenant)"]
        return subprocess.check_output(command, text=True).strip()

    def fill(self, attributes: list[dict[str, Any]], names: list[str], rows: list[Any]) -> None:
        self.client.create_database("docs").declare([annalsdb.attribute("doc/id", int, unique="identity"), *attributes])
        batches = (rows[start : start + 1000] for start in range(0, len(rows), 1000))
        self.db.pipeline(([dict(zip(names, row, strict=True)) for row in batch] for batch in batches), on_report=id)
        run_index_job(self.data)

    def load(self, documents: list[Document]) -> None:
        attributes = [annalsdb.attribute("doc/text", str) | {"db/fulltext": True}, annalsdb.attribute("doc/year", int)]
        attributes += [annalsdb.attribute("doc/category", str), annalsdb.attribute("doc/tenant", str, index=True)]
        self.fill(attributes, [f"doc/{name}" for name in Document._fields], documents)

    def top(self, search: Search, view: Any = None) -> Any:
        return (view or self.db).query(TOP, search.written()).all()

    def join(self, search: Search) -> Any:
        return self.db.query(JOIN, search.written(), CATEGORY).all()

    def count(self, search: Search) -> int:
        return int(self.db.query(COUNT, search.written()).one(default=0))

    def load_vectors(self, vectors: list[bytes]) -> None:
        self.fill([annalsdb.attribute("doc/embedding", bytes)], ["doc/id", "doc/embedding"], list(enumerate(vectors)))

    def nearest(self, target: bytes) -> list[int]:
        return [entity["doc/id"] for entity, _ in self.db.query(NEAREST, target).all()]


class AnnalsFields(Annals):
    def load_articles(self, articles: list[Article]) -> None:
        attributes = [annalsdb.attribute(f"doc/{name}", str) | {"db/fulltext": True} for name in WEIGHTS]
        self.fill(attributes, [f"doc/{name}" for name in Article._fields], articles)

    def inputs(self, search: Search) -> tuple[str, str]:
        return (" ".join(search.words), "plain") if search.kind == PREFIX else (search.written(), "lucene")

    def top(self, search: Search, view: Any = None) -> Any:
        return (view or self.db).query(TOP_ARTICLES, *self.inputs(search)).all()

    def count(self, search: Search) -> int:
        return int(self.db.query(COUNT_ARTICLES, *self.inputs(search)).one(default=0))


class Fts5:
    def __init__(self, data: Path) -> None:
        self.db = sqlite3.connect(data / "docs.db")
        self.db.execute("pragma cache_size = -2000000")

    def close(self) -> None:
        self.db.close()

    def fill(self, columns: list[str], indexed: list[str], rows: list[Any]) -> None:
        self.db.execute(f"create table docs (id integer primary key, {', '.join(columns)})")
        self.db.executemany(f"insert into docs values (?{', ?' * len(columns)})", rows)
        self.db.execute(f"create virtual table fts using fts5 ({', '.join(indexed)}, content=docs, content_rowid=id)")
        self.db.executescript("insert into fts (fts) values ('rebuild'), ('optimize')")

    def load(self, documents: list[Document]) -> None:
        self.fill(["body", "category", "year", "tenant"], ["body"], documents)

    def top(self, search: Search) -> Any:
        query = "select rowid, body from fts where fts match ? order by rank limit 10"
        return self.db.execute(query, [search.written(" OR ")]).fetchall()

    def join(self, search: Search) -> Any:
        query = """select id, docs.body, year from fts cross join docs on id = fts.rowid
            where fts match ? and category = ? order by rank limit 10"""
        return self.db.execute(query, [search.written(" OR "), CATEGORY]).fetchall()

    def count(self, search: Search) -> int:
        return len(self.db.execute("select rowid from fts where fts match ?", [search.written(" OR ")]).fetchall())


class Fts5Fields(Fts5):
    def load_articles(self, articles: list[Article]) -> None:
        self.fill([*WEIGHTS], [*WEIGHTS], articles)
        self.db.executescript(f"insert into fts (fts, rank) values ('rank', 'bm25{tuple(WEIGHTS.values())}')")

    def top(self, search: Search) -> Any:
        query = "select rowid, title, rank from fts where fts match ? order by rank limit 10"
        return self.db.execute(query, [search.written(" OR ")]).fetchall()


class Tantivy:
    def __init__(self, data: Path) -> None:
        schema = tantivy.SchemaBuilder().add_text_field("text", stored=True)
        for name in "id", "year":
            schema.add_integer_field(name, stored=True)
        for name in "category", "tenant":
            schema.add_text_field(name, stored=True, tokenizer_name="raw")
        self.index = tantivy.Index(schema.build(), str(data))
        self.searcher = self.index.searcher()

    def close(self) -> None:
        pass

    def load(self, documents: list[Document]) -> None:
        writer = self.index.writer(heap_size=500_000_000)
        for document in documents:
            writer.add_document(tantivy.Document(**document._asdict()))
        writer.commit()
        writer.wait_merging_threads()

    def top(self, search: Search) -> Any:
        hits = self.searcher.search(self.index.parse_query(search.written(), ["text"]), 10, count=False).hits
        return [self.searcher.doc(address)["text"] for _, address in hits]

    def count(self, search: Search) -> int:
        result: Any = self.searcher.search(self.index.parse_query(search.written(), ["text"]), 1)
        return int(result.count)


def tsvector(column: str) -> str:
    # With this punctuation, the parser would see tags, paths and host names where the other systems see words.
    return f"to_tsvector('simple', translate({column}, '<>/.-', '     '))"


class Postgres:
    path = os.environ["PATH"]

    def __init__(self, data: Path) -> None:
        self.data, self.run = data, tempfile.TemporaryDirectory()
        memory = ("shared_buffers=2GB", "maintenance_work_mem=1GB", "work_mem=64MB")
        self.control("start", self.run.name, *memory, "random_page_cost=1.1", "jit=off")
        self.db = psycopg.connect(host=self.run.name, user="bench", dbname="postgres", autocommit=True)
        self.db.prepare_threshold = 0

    def control(self, verb: str, *arguments: str) -> None:
        script = Path(__file__).parent / "../opponents/postgres"
        subprocess.run([script, verb, self.data, *arguments], check=True, env=os.environ | {"PATH": self.path})

    def close(self) -> None:
        self.db.close()
        self.control("stop")
        self.run.cleanup()

    def fill(self, types: list[str], rows: list[Any], *statements: str) -> None:
        with self.db.cursor().copy("copy docs from stdin (format binary)") as copy:
            copy.set_types(types)
            for row in rows:
                copy.write_row(row)
        for statement in (*statements, "vacuum analyze docs", "checkpoint"):
            self.db.execute(statement)

    def load(self, documents: list[Document]) -> None:
        self.db.execute(f"""create table docs (id bigint primary key, body text, category text, year bigint,
            tenant text, words tsvector generated always as ({tsvector("body")}) stored)""")
        self.fill(["int8", "text", "text", "int8", "text"], documents, "create index on docs using gin (words)")

    def select(self, query: str, search: Search) -> Any:
        operator = {"phrase": " <-> ", BOTH: " & "}.get(search.kind, " | ")
        words = operator.join(search.words) + (":*" if search.kind == PREFIX else "")
        return self.db.execute(query, {"q": words, "category": CATEGORY}).fetchall()

    def top(self, search: Search) -> Any:
        query = "select id, body from docs where words @@ %(q)s::tsquery order by ts_rank(words, %(q)s) desc limit 10"
        return self.select(query, search)

    def join(self, search: Search) -> Any:
        query = """select id, body, year from docs where words @@ %(q)s::tsquery and category = %(category)s
            order by ts_rank(words, %(q)s) desc limit 10"""
        return self.select(query, search)

    def count(self, search: Search) -> int:
        return int(self.select("select count(*) from docs where words @@ %(q)s::tsquery", search)[0][0])


class PostgresFields(Postgres):
    # The weights of the labels D to A, which cannot exceed 1.
    weights = ", ".join(str(weight / max(WEIGHTS.values())) for weight in (0, *reversed(WEIGHTS.values())))

    def load_articles(self, articles: list[Article]) -> None:
        labelled = (f"setweight({tsvector(name)}, '{label}')" for name, label in zip(WEIGHTS, "ABC", strict=True))
        # The deleted word leaves a gap, so that a phrase cannot span two columns.
        words = "ts_delete(" + " || '#:1'::tsvector || ".join(labelled) + ", '#')"
        self.db.execute(f"""create table docs (id bigint primary key, title text, author text, body text,
            words tsvector generated always as ({words}) stored)""")
        self.fill(["int8", "text", "text", "text"], articles, "create index on docs using gin (words)")

    def top(self, search: Search) -> Any:
        query = f"""select id, title, ts_rank('{{{self.weights}}}', words, %(q)s::tsquery) as score from docs
            where words @@ %(q)s order by score desc limit 10"""
        return self.select(query, search)


class Pgvector(Postgres):
    path = f"{WORK}/pgvector/bin:{Postgres.path}"

    def load_vectors(self, vectors: list[bytes]) -> None:
        self.db.execute("create extension vector")
        self.db.execute("create table docs (id bigint primary key, embedding vector(384))")
        # The binary format of a vector is its length, a reserved field and big-endian floats.
        rows = [(n, struct.pack(">hh384f", 384, 0, *VECTOR.unpack(vector))) for n, vector in enumerate(vectors)]
        self.fill(["int8", "bytea"], rows)

    def nearest(self, target: bytes) -> list[int]:
        query = "select id from docs order by embedding <-> %s::vector limit 10"
        return [row[0] for row in self.db.execute(query, [str(list(VECTOR.unpack(target)))])]
