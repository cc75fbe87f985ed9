"""Reads the output of a suite. Each benchmark program has its own format."""

import re
from collections import defaultdict
from collections.abc import Iterator
from statistics import median

ANNALS, POSTGRES, ONE_SERVER, WARM = "annals", "postgres", "one server", "warm"
Sample = tuple[str, str, float]  # row, system, value


class MissingError(Exception):
    """A figure or a table is not where it is expected."""


class Figures:
    """The values of each row and system, one for each run."""

    def __init__(self, text: str) -> None:
        """`text` starts with the line `# SUITE RUNS PROGRAM ARGUMENT...`."""
        heading, *lines = text.splitlines()
        _, self.suite, _, program, *_ = heading.split()
        self._values: dict[tuple[str, str], list[float]] = defaultdict(list)
        for row, system, value in _READERS[program](lines):
            self._values[row, system].append(value)

    def runs(self, row: str, system: str = ANNALS) -> list[float]:
        if (row, system) not in self._values:
            raise MissingError(f"the suite {self.suite} has no figure '{row}' for {system}")
        return self._values[row, system]

    def median(self, row: str, system: str = ANNALS) -> float:
        return median(self.runs(row, system))

    def rows(self, system: str) -> list[str]:
        return [row for row, owner in self._values if owner == system]


def _read_tsv(lines: list[str]) -> Iterator[Sample]:
    for line in lines:
        if line and not line.startswith("#"):
            _, row, system, value, _, _ = line.split("\t")
            yield row, system, float(value)


def _table_rows(lines: list[str]) -> Iterator[dict[str, str]]:
    """The rows of all Markdown tables, by column name."""
    header: list[str] = []
    for line in lines:
        cells = [cell.strip() for cell in line.split("|")[1:-1]]
        if not cells or not header:
            header = cells
        elif not line.startswith("|--"):
            yield dict(zip(header, cells, strict=True))


def _read_oltp(lines: list[str]) -> Iterator[Sample]:
    for cells in _table_rows(lines):
        if not cells["range"]:
            continue  # a ratio of other rows
        row, system = f"{cells['workload']}, {cells['clients']}", cells["system"]
        # The median and the range of three runs are those runs.
        for rate in (cells["per second"], *cells["range"].split("\N{EN DASH}")):
            yield row, system, float(rate)
        yield f"{row}, p99", system, float(cells["p99 ms"])
        yield f"{row}, CPU", system, float(cells["server µs"])


def _read_search(lines: list[str]) -> Iterator[Sample]:
    for cells in _table_rows(lines):
        (title, row), *values = cells.items()
        part = next(word for word in ("texts", "attributes", "vectors") if word in title)
        for system, value in values:
            yield f"{part}, {row}", system, float(value.replace(",", ""))


def _read_import(lines: list[str]) -> Iterator[Sample]:
    for cells in _table_rows(lines):
        row, seconds, memory, baseline = cells.values()
        yield row, ANNALS, float(seconds)
        yield f"{row}, memory", ANNALS, float(memory)
        if baseline != "-":
            yield row, POSTGRES, float(baseline)


def _read_balancing(lines: list[str]) -> Iterator[Sample]:
    """A figure is a multiple of the capacity of one server. One with failed reads or saturated CPUs is not a number."""
    for cells in _table_rows(lines):
        row, _, multiple = cells.values()
        yield row, ANNALS, float(multiple)
        yield row, ONE_SERVER, 1.0


def _read_latency(lines: list[str]) -> Iterator[Sample]:
    for cells in _table_rows(lines):
        row, cold, warm = cells.values()
        yield row, ANNALS, float(cold)
        yield row, WARM, float(warm)


def _read_clients(lines: list[str]) -> Iterator[Sample]:
    language = ""
    for line in lines:
        if found := re.match(r" +(.+), (.+?) +(\d+) per second", line):
            row, client, rate = found.groups()
            is_driver = client in ("psycopg", "node-postgres", "pgx", "JDBC")
            yield f"{language}, {row}", POSTGRES if is_driver else client, float(rate)
        else:
            language = line


_READERS = {
    "annals-bench": _read_tsv,
    "oltp/run": _read_oltp,
    "search/run": _read_search,
    "import/run": _read_import,
    "clients/run": _read_clients,
    "./balancing": _read_balancing,
    "large/run": _read_latency,
}
