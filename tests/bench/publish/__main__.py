"""Prints the tables, or writes them into the pages. `tests/bench/run` calls this."""

import argparse
import sys
from pathlib import Path

from publish.figures import Figures, MissingError
from publish.pages import markdown, render, replace_tables
from publish.tables import BENCHMARKS, README

ROOT = Path(__file__).resolve().parents[3]


def main() -> None:
    parser = argparse.ArgumentParser(prog="publish", description=__doc__)
    parser.add_argument("results", type=Path, help="the directory with the results of one build")
    parser.add_argument("suites", nargs="*", help="print only these suites")
    parser.add_argument("--write", action="store_true", help="replace the tables in the pages")
    options = parser.parse_args()
    files = [file for file in options.results.glob("*.txt") if not options.suites or file.stem in options.suites]
    results = {file.stem: Figures(file.read_text(encoding="utf-8")) for file in files}
    if options.write:
        write(results, options.results / "conditions.tsv")
    else:
        print("\n".join(filter(None, (render(table, results) for table in BENCHMARKS))), end="")


def write(results: dict[str, Figures], conditions: Path) -> None:
    """Changes no page unless it can replace every table."""
    if missing := {row.suite for table in BENCHMARKS for row in table.rows} - {*results}:
        raise MissingError(f"this build has no results for {', '.join(sorted(missing))}; run tests/bench/run first")
    host = [line.split("\t") for line in conditions.read_text(encoding="utf-8").splitlines()]
    manual = [markdown(["Condition", "Value"], host, labels=2), *(render(table, results) for table in BENCHMARKS)]
    pages = {ROOT / "docs/benchmarks.md": manual, ROOT / "README.md": [render(README, results)]}
    texts = {page: replace_tables(page.read_text(encoding="utf-8"), tables) for page, tables in pages.items()}
    for page, text in texts.items():
        page.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    try:
        main()
    except MissingError as error:
        sys.exit(str(error))
