"""Formats figures, and decides whether a difference counts as a win."""

from collections.abc import Callable
from decimal import Decimal
from statistics import geometric_mean, median

from publish.figures import ANNALS, POSTGRES, Figures, MissingError

Cells = Callable[[Figures], list[str]]
RUNS_FOR_A_VERDICT = 3


def number(value: float, digits: int = 3) -> str:
    """Rounds to significant digits."""
    return f"{Decimal(f'{value:.{digits - 1}e}'):,f}"


def with_range(runs: list[float]) -> str:
    spread = f" ({number(min(runs))}\N{EN DASH}{number(max(runs))})" if len(runs) > 1 else ""
    return number(median(runs)) + spread


def verdict(ours: list[float], theirs: list[float], is_time: bool = False) -> str:
    """A system is faster only if its worst run beats the best run of the other."""
    if min(len(ours), len(theirs)) < RUNS_FOR_A_VERDICT:
        raise MissingError(f"a verdict needs {RUNS_FOR_A_VERDICT} runs of each system")
    if is_time:
        ours, theirs = theirs, ours
    if min(ours) > max(theirs):
        return "faster"
    return "slower" if max(ours) < min(theirs) else "ranges overlap"


def by_system(row: str, *systems: str | None) -> Cells:
    """One row for Annals and these systems. None leaves a cell empty."""
    return lambda figures: [with_range(figures.runs(row, each)) if each else "" for each in (ANNALS, *systems)]


def by_row(*rows: str, system: str = ANNALS) -> Cells:
    return lambda figures: [with_range(figures.runs(row, system)) for row in rows]


def joined(*parts: Cells) -> Cells:
    return lambda figures: [cell for part in parts for cell in part(figures)]


def multiples(base: str, *rows: str) -> Cells:
    return lambda figures: [number(figures.median(row) / figures.median(base), 2) for row in rows]


def paired(row: str) -> Cells:
    """Annals and PostgreSQL in one cell, as the benchmark printed them."""
    return lambda figures: [" / ".join(f"{figures.median(row, system):,g}" for system in (ANNALS, POSTGRES))]


def judged(row: str, system: str, is_time: bool = False) -> Cells:
    def result(figures: Figures) -> list[str]:
        return [verdict(figures.runs(row), figures.runs(row, system), is_time)]

    return joined(by_system(row, system), result)


def summary(baseline: str, suffix: str = "") -> Cells:
    """Relates each query's time to the baseline: the count, the losses, the mean, the best and the worst.

    `suffix` is what the rows of Annals add to those of the baseline.
    """

    def cells(figures: Figures) -> list[str]:
        ratios = [figures.median(row + suffix) / figures.median(row, baseline) for row in figures.rows(baseline)]
        if not ratios:
            raise MissingError(f"the suite {figures.suite} has no figures for {baseline}")
        losses = sum(ratio > 1 for ratio in ratios)
        return [str(len(ratios)), str(losses), *(number(of(ratios), 2) for of in (geometric_mean, min, max))]

    return cells
