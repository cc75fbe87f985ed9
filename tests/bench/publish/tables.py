"""The published tables, in the order of their pages."""

from publish.cells import by_row, by_system, joined, judged, multiples, paired, summary
from publish.figures import ONE_SERVER, POSTGRES, WARM
from publish.pages import Row, Table


def comparison(suite: str, baselines: list[str | None], labels: dict[str, str], prefix: str = "") -> list[Row]:
    """`labels` maps rows of the suite, without their `prefix`, to their labels in the table."""
    return [Row(label, suite, by_system(prefix + row, *baselines)) for row, label in labels.items()]


def oltp(label: str, suite: str, workload: str, *clients: int) -> list[Row]:
    rows = []
    for index, count in enumerate(clients):
        row = f"{workload}, {count}"
        cells = joined(by_system(row, POSTGRES), paired(f"{row}, p99"), paired(f"{row}, CPU"))
        rows.append(Row(f"{'' if index else label}|{count}", suite, cells))
    return rows


def imported(label: str, row: str, baseline: str | None = POSTGRES) -> Row:
    return Row(label, "import", joined(by_system(row, baseline), by_row(f"{row}, memory")))


def policy(label: str, read: str) -> Row:
    names = ("no policy", "tenant", "tenant value", "membership", "computed")
    plain, *restricted = (f"{read}-indexed, {name}" for name in names)
    return Row(label, "policies", joined(by_row(plain), multiples(plain, *restricted)))


OLTP_COLUMNS = "Clients|Annals|PostgreSQL|p99, ms|CPU, µs"
ONE_NODE = [
    *oltp("TPC-C-like mix", "tpcc", "wholesale/mixed", 16),
    *oltp("Transfers", "ledger", "ledger/transfers", 1, 16),
    *oltp("Job queue", "mixes", "queue/jobs", 8),
    *oltp("Point reads", "ledger", "ledger/point-reads", 1, 16),
    *oltp("YCSB B", "mixes", "ycsb/b", 16),
]
REPLICATED = [
    *oltp("Transfers", "replicated", "ledger/transfers", 16),
]
SERIALIZABLE = {"read and insert": "Read, then insert", "hot entity": "Increment one counter"}
SCALING = "1 client on 8 servers, over 1 server"
COLD_READS = {
    row: row
    for row in (
        *("Pull one entity by key", "Pull 100 entities by key", "First page in key order"),
        *("Sum of one attribute", "Filter and join", "History of 50 entities"),
    )
}
CLIENTS = {
    "python, scan": "Scan|Python",
    "go, scan": "|Go",
    "python, point query": "Point query|Python",
    "go, point query": "|Go",
    "python, 16 threads": "16 at once|Python, threads",
    "python, 16 tasks": "|Python, asyncio",
}
PROTOCOLS = {
    "grpc": "gRPC",
    "json": "JSON over HTTP/1.1",
    "json-http2": "JSON over HTTP/2",
    "transit": "Datomic's client protocol",
}
PUTS = {
    "put, p50": "One at a time: median, µs",
    "put, p99": "One at a time: p99, µs",
    **{f"{count} in flight": f"{count} in flight, per second" for count in (16, 64, 256)},
}
LIVE = {
    "policy-client-p50": "One user's write reaches another, under a policy: median, ms",
    "policy-client-p99": "The same: p99, ms",
    "policy-backend-p50": "A backend's write reaches a user: median, ms",
}
SEARCHES = {
    "rare word": "Rare word",
    "medium word": "Medium word",
    "any of three": "Any of three medium words",
    "common word": "Common word",
    "phrase": "Phrase of two words",
}
WEIGHTED_SEARCHES = SEARCHES | {
    row: row.capitalize()
    for row in ("two required words from different attributes", "prefix of four letters", "geometric mean")
}
IMPORTS = [
    imported("SQL, four narrow tables, 1 million rows", "SQL, narrow"),
    imported("SQL, two wide tables with text and UUID keys, 250,000 rows", "SQL, wide"),
    imported("CSV with a key, 600,000 rows", "CSV"),
    imported("The same as Parquet", "Parquet"),
    imported("Appending as many rows again", "Appending"),
    imported("The same with one update", "Appending with an update", None),
    imported("33,333 dated transactions of five entities", "Dated", None),
]
SUMMARIES = [
    Row("History|PostgreSQL", "history", summary(POSTGRES)),
    Row("Analytics|DuckDB", "analytics", summary("duckdb", suffix="-indexed")),
]
HISTORY = {
    "one transaction": "What one transaction changed",
    "one transaction, through tx-data": "The same through `tx-data`",
    "last 50 readings by a user": "The last 50 readings by one user",
    "last 50 changes by a user": "The last 50 changes of tickets by one user",
    "readings of one day": "The readings of one day",
    "deleted in one week": "Tickets deleted in one week",
    "last 20 of 10,000 versions": "The last 20 of an entity's 10,000 versions",
    "one of 10,000 versions, as of a date": "That entity as of a date",
    "sum of all meters, as of a date": "The sum of all meters as of a date",
}
ANALYTICS = [
    *("a1-total", "a2-revenue", "a4-by-country", "a8-top-customers", "a10-one-product", "a17-by-month"),
    *("a22-visitors", "a29-four-filters", "a42-first-orders", "a43-nested-by-two"),
]
POLICIES = [
    policy("Point query", "point"),
    policy("Join of 128 rows", "join 128"),
    policy("Sum", "sum"),
    policy("Scan, all visible", "scan all"),
]
COMMITS = {"one at a time": "One thread", "16 threads": "16 threads"}

BENCHMARKS = [
    Table(f"Operations/s, one node|{OLTP_COLUMNS}", ONE_NODE),
    Table(f"Operations/s, replicated|{OLTP_COLUMNS}", REPLICATED),
    Table("Serializable commits/s|Annals|PostgreSQL", comparison("serializable", [POSTGRES], SERIALIZABLE, "1 node: ")),
    Table("Read scaling|Multiple of one server", comparison("scaling", [], {SCALING: "Eight peer servers"})),
    Table("Reads from a bucket, ms|Cold|Warm", comparison("bucket", [WARM], COLD_READS)),
    Table("Rows or queries per second|Language|Annals|PostgreSQL", comparison("clients", [POSTGRES], CLIENTS)),
    Table("Protocol|Median latency, µs", comparison("http", [], PROTOCOLS, "point-p50-")),
    Table("Replicated writes|Annals|etcd", comparison("etcd", ["etcd"], PUTS)),
    Table(
        "Live queries|Annals|Zero",
        comparison("live", ["zero"], LIVE),
    ),
    Table(
        "Median search time, ms|Annals|PostgreSQL|FTS5|tantivy",
        comparison("search", [POSTGRES, "fts5", "tantivy"], SEARCHES, "texts, "),
    ),
    Table(
        "Three attributes, ms|Annals|PostgreSQL|FTS5",
        comparison("search", [POSTGRES, "fts5"], WEIGHTED_SEARCHES, "attributes, "),
    ),
    Table(
        "Vector search, ms|Annals|pgvector",
        [
            Row(
                "The ten nearest of 100,000 vectors of 384 floats",
                "search",
                by_system("vectors, median ms", "pgvector"),
            )
        ],
    ),
    Table("Import|Annals, s|PostgreSQL, s|Peak memory of `annals import`, MiB", IMPORTS),
    Table("Suite|Baseline|Queries|Annals is slower in|Geometric mean|Best|Worst", SUMMARIES),
    Table("Audit questions, µs|Annals|PostgreSQL", comparison("history", [POSTGRES], HISTORY)),
    Table(
        "Time at 10 million datoms, ms|Annals|DuckDB",
        [Row(row, "analytics", joined(by_row(f"{row}-indexed"), by_row(row, system="duckdb"))) for row in ANALYTICS],
    ),
    Table("Read|No policy, µs|Tenant reference|Tenant string|Membership|Function call", POLICIES),
    Table("Commits/s|Annals|SQLite", comparison("standalone", ["sqlite"], COMMITS)),
]

README = Table(
    "Measurement|Compared with|Annals|Baseline|Result for Annals",
    [
        Row("TPC-C-like mix, 16 clients, per second|PostgreSQL", "tpcc", judged("wholesale/mixed, 16", POSTGRES)),
        Row("Transfers, 16 clients, per second|PostgreSQL", "ledger", judged("ledger/transfers, 16", POSTGRES)),
        Row("Job queue, 8 clients, per second|PostgreSQL", "mixes", judged("queue/jobs, 8", POSTGRES)),
        Row(
            "Serializable transactions, 16 clients, per second|PostgreSQL",
            "serializable",
            judged("1 node: read and insert", POSTGRES),
        ),
        Row("Point reads, 1 client, per second|PostgreSQL", "ledger", judged("ledger/point-reads, 1", POSTGRES)),
        Row("The same with 16 clients|PostgreSQL", "ledger", judged("ledger/point-reads, 16", POSTGRES)),
        Row("Read throughput of 8 throttled servers|One such server", "scaling", judged(SCALING, ONE_SERVER)),
        Row(
            "100 entities from a cold bucket, ms|A warm cache",
            "bucket",
            judged("Pull 100 entities by key", WARM, is_time=True),
        ),
        Row(
            "Audit: the deletions of one week, in process, µs|PostgreSQL",
            "history",
            judged("deleted in one week", POSTGRES, is_time=True),
        ),
        Row("Replicated writes, 64 in flight, per second|etcd", "etcd", judged("64 in flight", "etcd")),
        Row("A write reaches a subscriber, ms|Zero", "live", judged("policy-client-p50", "zero", is_time=True)),
    ],
)
