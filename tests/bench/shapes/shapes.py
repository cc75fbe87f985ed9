"""Loads generated orders into Annals and DuckDB, compares the result of each shape, and prints the best times."""

import csv
import json
import os
import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import duckdb

RUNS = 7
MAX_AMOUNT = 1_000_000
SHOPS = 1_000
BANDS = 1_000

# Each shape has a query and its SQL. Both return one row of integers, so that no transfer is measured.
SHAPES = {
    "lower-cased-key": (
        """[:find (count ?o) (count-distinct ?c) :with ?c :where [?c :customer/email ?email]
            (optional [?o :sale/email ?typed] [(clojure.string/lower-case ?typed) ?email])]""",
        "select count(s.id), count(distinct c.id) from customer c left join sale s on lower(s.email) = c.email",
    ),
    "bands": (
        """[:find (count ?o) (sum ?rate) :with ?b :where [?o :sale/amount ?amount]
            (optional [?b :band/low ?low] [?b :band/high ?high] [?b :band/rate ?rate]
                      [(<= ?low ?amount)] [(< ?amount ?high)])]""",
        "select count(*), sum(rate) from sale left join band on low <= amount and amount < high",
    ),
    "unindexed-range": (
        """[:find (count ?o) (max ?rate) :with ?b
            :where [?b :band/low ?low] [?b :band/high ?high] [?b :band/rate ?rate]
            (optional [?o :sale/amount ?amount] [(<= ?low ?amount)] [(< ?amount ?high)])]""",
        "select count(s.id), max(rate) from band left join sale s on low <= amount and amount < high",
    ),
    "correlated-window": (
        """[:find (count ?h) (sum ?best) :with ?h :where [?h :shop/number ?shop]
            [(q [:find (max ?total) . :in $ ?shop
                 :where [?o :sale/shop ?shop] [?o :sale/amount ?amount] [?o :sale/id ?id]
                        [(over (sum ?amount) :order-by ?id :rows [-2 0]) ?total]] $ ?shop) ?best]]""",
        """select count(best), sum(best) from (select (select max(total) from (
           select sum(amount) over (order by id rows 2 preceding) total from sale where sale.shop = shop.number)) best
           from shop)""",
    ),
    "filter-after-window": (
        """[:find (count ?o) (max ?total) :where [?o :sale/shop ?shop] [?o :sale/amount ?amount] [?o :sale/id ?id]
            [(over (sum ?amount) :partition-by ?shop :order-by ?id) ?total] [(= ?shop 7)]]""",
        """select count(*), max(total) from (
           select shop, sum(amount) over (partition by shop order by id) total from sale) where shop = 7""",
    ),
    "optional-arithmetic": (
        """[:find (count ?o) (sum ?net) :where [?o :sale/amount ?amount] (optional [?o :sale/discount ?discount])
            [(- ?amount ?discount) ?net]]""",
        "select count(*), sum(amount - discount) from sale",
    ),
    "optional-default": (
        """[:find (count ?o) (sum ?net) :where [?o :sale/amount ?amount] (optional [?o :sale/discount ?discount])
            [(or ?discount 0) ?off] [(- ?amount ?off) ?net]]""",
        "select count(*), sum(amount - coalesce(discount, 0)) from sale",
    ),
    "distinct-of-partition": (
        """[:find (count ?o) (sum ?size) :where [?o :sale/shop ?shop] [?o :sale/product ?product]
            [(over (distinct ?product) :partition-by ?shop) ?products] [(count ?products) ?size]]""",
        """select count(*), sum(len(products)) from (
           select list(distinct product) over (partition by shop) products from sale)""",
    ),
    "tested-for-nil": (
        """[:find (count ?o) :where [?o :sale/product ?product]
            (optional [?other :sale/discount ?product]) [(nil? ?other)]]""",
        "select count(*) from sale s where not exists (select 1 from sale o where o.discount = s.product)",
    ),
}


def tables(rows):
    """The columns and rows of each table. No attribute has an index, and a third of the sales have no discount."""
    draw, customers, width = random.Random(1).randrange, max(rows // 10, 1), MAX_AMOUNT // BANDS

    def sale(number):
        email, discount = f"Customer{draw(customers)}@Example.org", draw(50) if draw(3) else None
        return number, email, draw(MAX_AMOUNT), draw(SHOPS), draw(100), discount

    return {
        "sale": (["id", "email", "amount", "shop", "product", "discount"], [sale(n) for n in range(rows)]),
        "customer": (["id", "email"], [(n, f"customer{n * 2}@example.org") for n in range(customers)]),
        "band": (["low", "high", "rate"], [(n * width, (n + 1) * width - 50, n % 40) for n in range(BANDS)]),
        "shop": (["number"], [(n,) for n in range(SHOPS)]),
    }


class Annals:
    """A development server that runs on one core."""

    def __init__(self, binary, directory):
        self.command = [binary, "--profile", str(directory / "node/profile.toml")]
        core = min(os.sched_getaffinity(0))
        serve = [binary, "dev", "--data", directory / "node", "--listen", "127.0.0.1:0", "--set", "memory.limit=4GiB"]
        log = directory / "server.log"
        with log.open("w") as output:
            self.server = subprocess.Popen(["taskset", "-c", str(core), *serve], stdout=output, stderr=output)
        while "is ready" not in log.read_text():
            if self.server.poll() is not None:
                sys.exit(log.read_text())
            time.sleep(0.1)

    def call(self, *args, text=None):
        done = subprocess.run([*self.command, *args], input=text, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.strip().splitlines()[0])
        return done.stdout

    def load(self, name, columns, rows, directory):
        definitions = (
            f"{{:db/ident :{name}/{column} :db/valueType :db.type/{'string' if column == 'email' else 'long'}"
            " :db/cardinality :db.cardinality/one}"
            for column in columns
        )
        self.call("transact", "shapes", text=f"[{' '.join(definitions)}]")
        path = directory / f"{name}.edn"
        with path.open("w") as file:
            for row in rows:
                values = zip(columns, row, strict=True)
                facts = (f":{name}/{key} {json.dumps(value)}" for key, value in values if value is not None)
                print(f"{{{' '.join(facts)}}}", file=file)
        self.call("import", "shapes", path, "--yes")

    def measure(self, query):
        """The row, and the best time of an analyzed run in milliseconds."""
        [row] = json.loads(self.call("query", "shapes", query, "--format", "json"))
        explain = ["explain", "shapes", query, "--analyze"]
        times = [json.loads(self.call(*explain, "--format", "json"))["run"]["us"] for _ in range(RUNS)]
        if os.environ.get("EXPLAIN"):
            print(self.call(*explain), file=sys.stderr)
        return row, min(times) / 1000


def load_duckdb(duck, name, columns, rows, directory):
    path = directory / f"{name}.csv"
    with path.open("w", newline="") as file:
        csv.writer(file).writerows([columns, *rows])
    duck.execute(f"create table {name} as select * from read_csv('{path}', header = true)")


def measure_duckdb(duck, sql):
    times = []
    for _ in range(RUNS):
        start = time.process_time()
        row = duck.execute(sql).fetchone()
        times.append(time.process_time() - start)
    return list(row), min(times) * 1000


def compare(annals, duck, name):
    """Prints the line of one shape, and returns whether the results agree."""
    query, sql = SHAPES[name]
    expected, theirs = measure_duckdb(duck, sql)
    try:
        row, ours = annals.measure(query)
    except RuntimeError as error:
        print(f"| {name} | {error} | {theirs:.1f} | |")
        return False
    verdict = f"{ours / theirs:.1f}" if row == expected else f"wrong: {row} instead of {expected}"
    print(f"| {name} | {ours:.1f} | {theirs:.1f} | {verdict} |", flush=True)
    return row == expected


def main(binary, rows="300000", *names):
    with tempfile.TemporaryDirectory() as path:
        directory = Path(path)
        annals, duck = Annals(binary, directory), duckdb.connect(config={"threads": 1})
        try:
            annals.call("db", "create", "shapes")
            for name, (columns, data) in tables(int(rows)).items():
                annals.load(name, columns, data, directory)
                load_duckdb(duck, name, columns, data, directory)
            print(f"| {int(rows):,} rows | Annals, ms | DuckDB {duckdb.__version__}, ms | Ratio |\n|---|--:|--:|--:|")
            agreed = [compare(annals, duck, name) for name in names or SHAPES]
        finally:
            annals.server.terminate()
            annals.server.wait()
    sys.exit(0 if all(agreed) else 1)


if __name__ == "__main__":
    main(*sys.argv[1:])
