"""DuckDB, PostgreSQL and Kùzu for workload.py. Each loads its database once and keeps it with the data set."""

import os
import re
import shutil
import subprocess
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import psycopg

LAUNCHER = Path(__file__).with_name("postgres")
Rows = Sequence[Sequence[object]]


@dataclass
class Query:
    """A query, the SQL types of its parameters, and each parameter set as SQL literals."""

    row: str
    sql: str | None
    cypher: str | None
    count_only: bool
    types: list[str]
    arguments: list[list[str]]


@dataclass
class Job:
    """The queries on one data set. Times are in seconds."""

    directory: Path
    suite: str
    schema: str
    variants: list[str]
    warm_up: float
    batch: float
    backlog: int
    rate: int
    queries: list[Query]

    def statements(self, kind: str) -> list[str]:
        """The statements of the schema that create a `table` or an `index`."""
        return re.findall(f"^create {kind} [^;]*", self.schema, flags=re.MULTILINE)

    def files(self) -> list[Path]:
        """The CSV files, which are named after their tables."""
        return sorted((self.directory / "csv").glob("*.csv"))


@dataclass
class Statement:
    """A prepared query."""

    # Returns the result for one parameter set.
    rows: Callable[[list[str]], Rows]
    # Runs the first so many parameter sets, and returns the mean time.
    mean_ms: Callable[[int], float]


class Database(Protocol):
    def prepare(self, query: Query) -> Statement | None:
        """Returns None if the query is not written in the language of this system."""

    def use_threads(self, threads: int) -> None: ...

    def close(self) -> None: ...


def wall_clock(query: Query, run: Callable[[list[str]], object]) -> Callable[[int], float]:
    def mean_ms(sets: int) -> float:
        started = time.perf_counter()
        for arguments in query.arguments[:sets]:
            run(arguments)
        return (time.perf_counter() - started) * 1e3 / sets

    return mean_ms


def call(name: str, arguments: list[str]) -> str:
    return f"{name}({','.join(arguments)})" if arguments else name


def load_once(path: Path, load: Callable[[Path], None]) -> Path:
    """Creates the directory `path` with `load`, unless it exists. An interrupted load starts again."""
    if not path.exists():
        partial = path.with_suffix(".partial")
        shutil.rmtree(partial, ignore_errors=True)
        partial.mkdir()
        load(partial)
        partial.rename(path)
    return path


class Duckdb:
    """In process, with primary keys. The analytics tables are copied into memory, where they are not compressed."""

    # A larger result is fetched as NumPy columns, so that creating Python objects does not count.
    MAX_TUPLES = 200

    def __init__(self, job: Job) -> None:
        import duckdb

        def load(directory: Path) -> None:
            with duckdb.connect(directory / "data.db", config={"threads": 1}) as connection:
                for statement in job.statements("table"):
                    connection.execute(statement)
                for file in job.files():
                    source = "read_csv(?, header=false, all_varchar=true)"
                    connection.execute(f"insert into {file.stem} select * from {source}", [str(file)])

        file = str(load_once(job.directory / "duckdb", load) / "data.db").replace("'", "''")
        self.connection = duckdb.connect()
        self.use_threads(1)
        self.connection.execute("create temp macro regexp_like(s, p) as regexp_matches(s, p)")
        self.connection.execute(f"attach '{file}' as stored (read_only)")
        self.connection.execute("copy from database stored to memory" if job.suite == "analytics" else "use stored")
        self.statements = 0

    def prepare(self, query: Query) -> Statement | None:
        if query.sql is None:
            return None
        self.statements += 1
        name, is_large = f"statement_{self.statements}", False
        self.connection.execute(f"prepare {name} as {query.sql}")

        def rows(arguments: list[str]) -> Rows:
            nonlocal is_large
            result = self.connection.execute(f"execute {call(name, arguments)}").fetchall()
            is_large = is_large or len(result) > self.MAX_TUPLES
            return result

        def run(arguments: list[str]) -> object:
            result = self.connection.execute(f"execute {call(name, arguments)}")
            return result.fetchnumpy() if is_large else result.fetchall()

        return Statement(rows, wall_clock(query, run))

    def use_threads(self, threads: int) -> None:
        self.connection.execute(f"set threads={threads}")

    def close(self) -> None:
        self.connection.close()


class Postgres:
    """A private server on a Unix socket in $SCRATCH, without fsync."""

    SETTINGS = (
        "fsync=off full_page_writes=off wal_level=minimal max_wal_senders=0 shared_buffers=4GB"
        " work_mem=64MB maintenance_work_mem=512MB random_page_cost=1.1 jit=off"
    )
    # Times a query inside the server: from the plan cache to the last row, without the protocol.
    TIMER = """create function pg_temp.{name}({types}) returns float8 language plpgsql as $timer$
        declare timer_start timestamptz := clock_timestamp(); timer_row record;
        begin
          for timer_row in {sql} loop end loop;
          return extract(epoch from clock_timestamp() - timer_start) * 1000;
        end $timer$"""

    def __init__(self, job: Job) -> None:
        self.job, self.socket, self.statements = job, os.environ["SCRATCH"], 0
        self.directory = load_once(job.directory / "postgres", self.load)
        self.start(self.directory)
        try:
            self.open("data")
        except BaseException:
            self.stop(self.directory)
            raise

    def load(self, directory: Path) -> None:
        self.start(directory)
        try:
            with self.connect("postgres") as connection:
                connection.execute("create database data")
            with self.connect("data") as connection:
                for statement in self.job.statements("table"):
                    connection.execute(statement)
                for file in self.job.files():
                    with connection.cursor().copy(f"copy {file.stem} from stdin csv") as copy, file.open("rb") as rows:
                        while block := rows.read(1 << 20):
                            copy.write(block)
                for statement in [*self.job.statements("index"), "vacuum (freeze, analyze)"]:
                    connection.execute(statement)
        finally:
            self.stop(directory)

    def prepare(self, query: Query) -> Statement | None:
        if query.sql is None:
            return None
        self.statements += 1
        name = f"statement_{self.statements}"
        self.connection.execute(f"prepare {call(name, query.types)} as {query.sql}")

        def rows(arguments: list[str]) -> Rows:
            return self.connection.execute(f"execute {call(name, arguments)}").fetchall()

        if self.job.suite == "analytics":
            # A loop in PL/pgSQL cannot use parallel workers, and the round trip is negligible here.
            return Statement(rows, wall_clock(query, lambda _: self.connection.execute(f"execute {name}")))
        self.connection.execute(self.TIMER.format(name=name, types=",".join(query.types), sql=query.sql))

        def mean_ms(sets: int) -> float:
            calls = ",".join(f"pg_temp.{name}({','.join(arguments)})" for arguments in query.arguments[:sets])
            [times] = self.connection.execute(f"select {calls}").fetchall()
            return sum(float(str(ms)) for ms in times) / sets

        return Statement(rows, mean_ms)

    def switch_to_copy(self, transactions: list[str]) -> None:
        """Continues on a copy of the database to which `transactions` are applied, so the stored data is unchanged."""
        self.connection.close()
        with self.connect("postgres") as connection:
            connection.execute("drop database if exists written")
            connection.execute("create database written template data strategy file_copy")
        self.open("written")
        for transaction in transactions:
            self.connection.execute(transaction)

    @contextmanager
    def writing(self, transactions: list[str], rate: int) -> Iterator[Callable[[], float]]:
        """Commits `rate` transactions per second on another connection. Yields a function for the achieved rate."""
        stopped, started, written = threading.Event(), time.perf_counter(), 0

        def write() -> None:
            nonlocal written
            with self.connect("written") as connection:
                for transaction in transactions:
                    connection.execute(transaction)
                    written += 1
                    if stopped.wait(max(0, started + written / rate - time.perf_counter())):
                        break

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield lambda: written / (time.perf_counter() - started)
        finally:
            stopped.set()
            thread.join()

    def use_threads(self, threads: int) -> None:
        self.connection.execute(f"set max_parallel_workers_per_gather={threads - 1}")

    def close(self) -> None:
        try:
            self.connection.close()
            with self.connect("postgres") as connection:
                connection.execute("drop database if exists written with (force)")
        finally:
            self.stop(self.directory)

    def open(self, database: str) -> None:
        self.connection = self.connect(database)
        self.use_threads(1)

    def connect(self, database: str) -> "psycopg.Connection[tuple[object, ...]]":
        import psycopg

        return psycopg.connect(host=self.socket, user="bench", dbname=database, autocommit=True, prepare_threshold=None)

    def start(self, directory: Path) -> None:
        # The locale makes strings sort by their bytes, as in the other systems.
        command = [str(LAUNCHER), "start", str(directory.resolve()), self.socket, *self.SETTINGS.split()]
        subprocess.run(command, check=True, env={**os.environ, "LC_ALL": "C"})

    def stop(self, directory: Path) -> None:
        subprocess.run([LAUNCHER, "stop", directory.resolve()], check=True)


class Kuzu:
    """In process, with only the follower graph of the social data set. Parameters are integers."""

    def __init__(self, job: Job) -> None:
        import kuzu

        def load(directory: Path) -> None:
            accounts, follows = directory / "accounts.csv", job.directory / "csv/account_follows.csv"
            with (job.directory / "csv/accounts.csv").open() as rows:
                accounts.write_text("".join(row.split(",")[0] + "\n" for row in rows))
            with kuzu.Database(directory / "data", buffer_pool_size=2 << 30) as data, kuzu.Connection(data) as loader:
                loader.execute("create node table account(number int64, primary key (number))")
                loader.execute("create rel table follows(from account to account)")
                loader.execute(f"copy account from {str(accounts)!r} (header=false)")
                loader.execute(f"copy follows from {str(follows)!r} (header=false)")

        path = load_once(job.directory / "kuzu", load) / "data"
        self.database = kuzu.Database(path, read_only=True, buffer_pool_size=4 << 30)
        self.connection = kuzu.Connection(self.database, num_threads=1)

    def prepare(self, query: Query) -> Statement | None:
        import kuzu

        if query.cypher is None:
            return None
        prepared = kuzu.PreparedStatement(self.connection, query.cypher)

        def rows(arguments: list[str]) -> Rows:
            result = self.connection.execute(prepared, {f"p{n}": int(value) for n, value in enumerate(arguments, 1)})
            assert isinstance(result, kuzu.QueryResult)
            return [list(row) for row in result.get_all()]

        return Statement(rows, wall_clock(query, rows))

    def use_threads(self, threads: int) -> None:
        self.connection.set_max_threads_for_exec(threads)

    def close(self) -> None:
        self.connection.close()
        self.database.close()
