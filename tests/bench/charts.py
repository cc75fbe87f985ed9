"""Draws the charts in docs/images from the tables of docs/benchmarks.md, so that each figure is written only once.

python3 tests/bench/charts.py [--check]
"""

import argparse
import math
import re
import sys
from collections.abc import Iterator
from html import escape
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[2] / "docs"

# The background is transparent, so every color has a contrast of at least 4:1 with both white and near black.
TEXT, FASTER, SLOWER = "#737b85", "#2f7fd8", "#c8620f"
WIDTH, PLOT_LEFT, PLOT_RIGHT, PLOT_TOP = 760, 350, 710, 62
MARGIN, ROW_HEIGHT, BAR_HEIGHT, GROUP_GAP = 8, 18, 12, 8


class Chart(NamedTuple):
    """A chart of one table. The columns before `Annals` are labels, and those after it are baselines."""

    file: str
    title: str
    table: str  # the first cell of the table's header
    lower_is_better: bool
    label: str = "{}"  # the format of a bar's label
    baselines: int = 1  # the number of their columns, after which a table can have others


CHARTS = [
    Chart(
        "oltp.svg",
        "Throughput relative to PostgreSQL, from Go on one node",
        "Operations/s, one node",
        lower_is_better=False,
        label="clients: {}",
    ),
    Chart(
        "client-libraries.svg",
        "Client libraries relative to the PostgreSQL driver of their language",
        "Rows or queries per second",
        lower_is_better=False,
    ),
    Chart(
        "search.svg",
        "Search through a client, relative to PostgreSQL and to in-process FTS5 and tantivy",
        "Median search time, ms",
        lower_is_better=True,
        baselines=3,
    ),
    Chart(
        "analytics.svg",
        "Selected analytical queries relative to DuckDB, in process on one thread",
        "Time at 10 million datoms, ms",
        lower_is_better=True,
    ),
]


class Bar(NamedTuple):
    group: str  # empty if the bar continues the previous group
    label: str
    speedup: float  # below 1 if Annals is slower


def read_table(page: str, first_cell: str) -> list[list[str]]:
    """Returns the header and the rows of the table whose header starts with this cell."""
    lines = page.splitlines()
    starts = [index for index, line in enumerate(lines) if line.startswith(f"| {first_cell} |")]
    if len(starts) != 1:
        sys.exit(f"docs/benchmarks.md has {len(starts)} tables that start with '{first_cell}', instead of one")
    header, _, *rows = takewhile(lambda line: line.startswith("|"), lines[starts[0] :])
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in (header, *rows)]


def read_number(cell: str) -> float:
    """Returns the number with which a cell starts."""
    found = re.match(r"\d[\d,]*(\.\d+)?", cell)
    if not found or not (number := float(found[0].replace(",", ""))):
        sys.exit(f"docs/benchmarks.md: the cell '{cell}' of a charted table does not start with a positive number")
    return number


def read_bars(page: str, chart: Chart) -> Iterator[Bar]:
    header, *rows = read_table(page, chart.table)
    annals = header.index("Annals")
    columns = slice(annals + 1, annals + 1 + chart.baselines)
    baselines = header[columns]
    for row in rows:
        group = row[0]
        for baseline, cell in zip(baselines, row[columns], strict=True):
            ratio = read_number(row[annals]) / read_number(cell)
            label = baseline if len(baselines) > 1 else " ".join(row[1:annals])
            yield Bar(group, chart.label.format(label), 1 / ratio if chart.lower_is_better else ratio)
            group = ""


def text(x: float, y: float, content: str, anchor: str = "start", color: str = TEXT, bold: bool = False) -> str:
    weight = ' font-weight="bold"' if bold else ""
    return f'<text x="{x:.1f}" y="{y:.1f}" text-anchor="{anchor}" fill="{color}"{weight}>{escape(content)}</text>'


def draw_bar(bar: Bar, origin: float, scale: float, y: float) -> Iterator[str]:
    end = origin + math.log(bar.speedup) * scale
    factor = max(bar.speedup, 1 / bar.speedup)
    value = f"{factor:.{0 if factor >= 10 else 1}f}\N{MULTIPLICATION SIGN}"
    color, anchor, offset = (FASTER, "start", 5) if bar.speedup >= 1 else (SLOWER, "end", -5)
    baseline = y + BAR_HEIGHT - 1
    if bar.group:
        yield text(MARGIN, baseline, bar.group, bold=True)
    if bar.label:
        yield text(PLOT_LEFT - 50, baseline, bar.label, "end")
    yield (
        f'<rect x="{min(origin, end):.1f}" y="{y}" width="{abs(end - origin):.1f}" height="{BAR_HEIGHT}" '
        f'fill="{color}"/>'
    )
    yield text(end + offset, baseline, value, anchor, color)


def draw(chart: Chart, bars: list[Bar]) -> str:
    """The scale is logarithmic, so a loss has the same length as a win by the same factor."""
    logarithms = [math.log(bar.speedup) for bar in bars]
    # Each side is at least wide enough for its heading.
    minimum = max(map(abs, logarithms)) / 4 or 1
    left, right = max(-min(logarithms), minimum), max(max(logarithms), minimum)
    scale = (PLOT_RIGHT - PLOT_LEFT) / (left + right)
    origin = PLOT_LEFT + left * scale
    elements = [
        f"<title>{escape(chart.title)}</title>",
        text(MARGIN, 20, chart.title, bold=True),
        text(origin - 8, PLOT_TOP - 12, "Annals is slower", "end", SLOWER),
        text(origin + 8, PLOT_TOP - 12, "Annals is faster", "start", FASTER),
    ]
    y = PLOT_TOP
    for index, bar in enumerate(bars):
        if bar.group and index:
            y += GROUP_GAP
        elements.extend(draw_bar(bar, origin, scale, y))
        y += ROW_HEIGHT
    elements.append(f'<path d="M{origin:.1f} {PLOT_TOP - 26}V{y}" stroke="{TEXT}"/>')
    elements.append(text(origin, y + 16, "logarithmic scale", "middle"))
    height = y + 16 + MARGIN
    return "\n".join(
        [
            "<!-- Generated from docs/benchmarks.md by tests/bench/charts.py. -->",
            f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"'
            ' role="img" font-family="Helvetica, Arial, sans-serif" font-size="13">',
            *elements,
            "</svg>\n",
        ]
    )


def main() -> None:
    parser = argparse.ArgumentParser(description="Draw the charts of docs/benchmarks.md from its tables.")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a chart is stale")
    check = parser.parse_args().check
    page = (DOCS / "benchmarks.md").read_text(encoding="utf-8")
    stale = []
    for chart in CHARTS:
        path, image = DOCS / "images" / chart.file, draw(chart, list(read_bars(page, chart)))
        if not check:
            path.write_text(image, encoding="utf-8")
        elif not path.exists() or path.read_text(encoding="utf-8") != image:
            stale.append(chart.file)
    if stale:
        sys.exit(f"stale charts in docs/images: {', '.join(stale)}; run python3 tests/bench/charts.py")


if __name__ == "__main__":
    main()
