"""Runs a job of the application or analytics suite on DuckDB, PostgreSQL or Kùzu.

usage: workload.py JOB   ($SYSTEM selects the database; see `run`)

Prints one JSON object per line: a note, or the time and results of a query. src/workload/baselines.rs writes the job
and reads the output.
"""

import json
import os
import statistics
import sys
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path

from workload_systems import Database, Duckdb, Job, Kuzu, Postgres, Query, Statement

BATCHES = 7
# The minimum time for the first pass, in seconds. A slower query is measured on fewer parameter sets.
MIN_BUDGET = 1.0
# A pass that takes this many seconds is not repeated to warm up.
SLOW_PASS = 0.5
# PostgreSQL chooses between generic and custom plans after five runs of a prepared statement.
WARM_UP_RUNS = 6


@dataclass
class Checked:
    """A query after its first pass, with one result for each parameter set that fitted into the time budget."""

    row: str
    statement: Statement
    results: list[object]
    seconds: float


def emit(**fields: object) -> None:
    print(json.dumps(fields), flush=True)


def portable(value: object) -> object:
    """A value in the form that src/workload/checksum.rs expects."""
    if isinstance(value, datetime):
        return (value - datetime(1970, 1, 1)) // timedelta(milliseconds=1)
    if isinstance(value, Decimal):
        # PostgreSQL returns averages as decimals with many digits; the other systems return doubles.
        is_average = int(value.as_tuple().exponent) < -6
        return float(value) if is_average else format(value.normalize(), "f")
    return value


def first_pass(job: Job, query: Query, statement: Statement) -> Checked:
    budget = max(MIN_BUDGET, job.warm_up + BATCHES * job.batch)
    results: list[object] = []
    started = time.perf_counter()
    for arguments in query.arguments:
        rows = statement.rows(arguments)
        results.append(len(rows) if query.count_only else [[portable(value) for value in row] for row in rows])
        if time.perf_counter() - started > budget:
            break
    if len(results) < len(query.arguments):
        emit(note=f"{query.row}: {len(results)} of {len(query.arguments)} parameter sets")
    return Checked(query.row, statement, results, time.perf_counter() - started)


def batches(job: Job, checked: Checked) -> list[float]:
    """The mean time per run of each batch of whole passes, in milliseconds."""
    sets = len(checked.results)

    def batch(seconds: float) -> float:
        end = time.perf_counter() + seconds
        means = [checked.statement.mean_ms(sets)]
        while time.perf_counter() < end:
            means.append(checked.statement.mean_ms(sets))
        return statistics.fmean(means)

    if checked.seconds < SLOW_PASS:
        for _ in range(WARM_UP_RUNS // sets):
            batch(0)
        batch(job.warm_up)
    end = time.perf_counter() + BATCHES * job.batch
    means = [batch(job.batch)]
    while len(means) < BATCHES and time.perf_counter() < end:
        means.append(batch(job.batch))
    return means


def check_all(job: Job, database: Database) -> list[Checked]:
    statements = [(query, database.prepare(query)) for query in job.queries]
    return [first_pass(job, query, statement) for query, statement in statements if statement]


def measure(job: Job, checked: Checked, variants: list[str], average: Callable[[list[float]], float]) -> None:
    """Reports one measurement under each of `variants`. The results belong to the first."""
    means = batches(job, checked)
    for variant in variants:
        results = checked.results if variant == variants[0] else None
        emit(row=checked.row, variant=variant, ms=average(means), min_ms=min(means), results=results)


def run(job: Job, database: Database) -> None:
    # No baseline keeps history, and only PostgreSQL gets a writer. In the other cases, the time at rest applies.
    own = ["-all-cores", "-writes"] if isinstance(database, Postgres) else ["-all-cores"]
    if shared := [variant for variant in job.variants if variant not in own]:
        for checked in check_all(job, database):
            measure(job, checked, ["", *filter(None, shared)], statistics.median_high)
    if "-all-cores" in job.variants:
        database.use_threads(len(os.sched_getaffinity(0)))
        for checked in check_all(job, database):
            measure(job, checked, ["-all-cores"], statistics.median_high)
    if "-writes" in job.variants and isinstance(database, Postgres):
        run_under_writes(job, database)


def run_under_writes(job: Job, database: Postgres) -> None:
    transactions = (job.directory / "writes.sql").read_text().splitlines()
    database.switch_to_copy(transactions[: job.backlog])
    all_checked = check_all(job, database)
    with database.writing(transactions[job.backlog :], job.rate) as achieved_rate:
        for checked in all_checked:
            measure(job, checked, ["-writes"], statistics.fmean)
        emit(note=f"the writer committed {achieved_rate():.0f} tx/s")


def main() -> None:
    file = Path(sys.argv[1])
    fields = json.loads(file.read_text())
    job = Job(directory=file.parent, **{**fields, "queries": [Query(**query) for query in fields["queries"]]})
    systems: dict[str, Callable[[Job], Database]] = {"duckdb": Duckdb, "postgres": Postgres, "kuzu": Kuzu}
    with closing(systems[os.environ["SYSTEM"]](job)) as database:
        run(job, database)


if __name__ == "__main__":
    main()
