"""Durable commits to SQLite, for the standalone suite (src/standalone.rs). Prints lines of figures.

usage: commits.py DIRECTORY

Each thread has its own connection, which caches the prepared statement. Python releases its global lock while SQLite runs.
"""

import itertools
import sqlite3
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

BATCHES = 5
BATCH_SECONDS = 1
BUSY_TIMEOUT_SECONDS = 60


def connect(path: Path) -> sqlite3.Connection:
    connection = sqlite3.connect(path, timeout=BUSY_TIMEOUT_SECONDS, isolation_level=None, check_same_thread=False)
    assert connection.execute("pragma journal_mode = wal").fetchone() == ("wal",)
    connection.execute("pragma synchronous = full")
    return connection


def measure(path: Path, row: str, threads: int) -> None:
    connections = [connect(path) for _ in range(threads)]
    connections[0].execute("create table item(id integer primary key, text text)")
    ids = itertools.count()

    def commit_until(connection: sqlite3.Connection, deadline: float) -> list[float]:
        """Returns the time of each acknowledgement."""
        times = []
        while time.perf_counter() < deadline:
            id = next(ids)
            connection.execute("insert into item values (?, ?)", (id, f"item {id}"))
            times.append(time.perf_counter())
        return times

    # The first batch is the warm-up. The threads run through all batches, so waking from the busy handler is not timed.
    started = time.perf_counter()
    deadline = started + (1 + BATCHES) * BATCH_SECONDS
    with ThreadPoolExecutor(threads) as pool:
        times = list(itertools.chain(*pool.map(commit_until, connections, [deadline] * threads)))
    assert connections[0].execute("select count(*) from item").fetchone() == (len(times),)
    for connection in connections:
        connection.close()
    batches = [int((at - started) / BATCH_SECONDS) for at in times]
    rates = [batches.count(1 + batch) / BATCH_SECONDS for batch in range(BATCHES)]
    print("standalone", row, "sqlite", statistics.median(rates), min(rates), "commits/s", sep="\t", flush=True)


print(f"# version {sqlite3.sqlite_version}", flush=True)
measure(Path(sys.argv[1], "one.db"), "one at a time", 1)
measure(Path(sys.argv[1], "many.db"), "16 threads", 16)
