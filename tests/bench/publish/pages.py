"""Renders tables as Markdown, and replaces those of a page. The first cell of its header identifies a table."""

import re
from typing import NamedTuple

from publish.cells import Cells
from publish.figures import Figures, MissingError

TABLE = re.compile(r"(?:^\|.*\n)+", re.MULTILINE)


class Row(NamedTuple):
    labels: str  # separated by "|"
    suite: str
    cells: Cells


class Table(NamedTuple):
    header: str  # separated by "|"
    rows: list[Row]


def render(table: Table, results: dict[str, Figures]) -> str:
    """The rows whose suites have results, or nothing if there are none."""
    rows = [[*row.labels.split("|"), *row.cells(results[row.suite])] for row in table.rows if row.suite in results]
    return markdown(table.header.split("|"), rows, len(table.rows[0].labels.split("|"))) if rows else ""


def markdown(header: list[str], rows: list[list[str]], labels: int) -> str:
    """The first `labels` columns are aligned to the left."""
    first, *others = ("|" + "".join(f" {cell} |" if cell else " |" for cell in cells) for cells in (header, *rows))
    return "\n".join([first, "|" + "---|" * labels + "--:|" * (len(header) - labels), *others, ""])


def title(table: str) -> str:
    return table.split("|")[1].strip()


def replace_tables(page: str, tables: list[str]) -> str:
    new, old = {title(table): table for table in tables}, [title(table) for table in TABLE.findall(page)]
    for name in new:
        if old.count(name) != 1:
            raise MissingError(f"the page has {old.count(name)} tables that start with '{name}', instead of one")
    return TABLE.sub(lambda found: new.get(title(found[0]), found[0]), page)
