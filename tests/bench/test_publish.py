"""Tests how results become the published tables."""

import random
import subprocess
from pathlib import Path

import pytest
from publish.__main__ import write
from publish.cells import by_system, judged, number, summary, verdict
from publish.figures import Figures, MissingError
from publish.pages import TABLE, replace_tables, title
from publish.tables import BENCHMARKS, README

ROOT = Path(__file__).resolve().parents[2]


def tsv(*samples):
    lines = (f"suite\t{row}\t{system}\t{value}\t0\tms" for row, system, value in samples)
    return Figures("\n".join(["# suite 1 annals-bench --tsv", "# a note", "", *lines]))


def test_a_system_wins_only_if_every_run_beats_every_run_of_the_other():
    rng, seen = random.Random(1), set()
    for _ in range(2000):
        ours, theirs = ([rng.randint(1, 9) for _ in range(3)] for _ in range(2))
        above, below = all(a > b for a in ours for b in theirs), all(a < b for a in ours for b in theirs)
        rate, time = verdict(ours, theirs), verdict(ours, theirs, is_time=True)
        assert (rate == "faster", rate == "slower") == (above, below) == (time == "slower", time == "faster")
        seen.add(rate)
    assert len(seen) == 3


def test_two_runs_give_no_verdict():
    with pytest.raises(MissingError, match="3 runs"):
        verdict([8, 9], [1, 2, 3])


def test_a_higher_median_is_no_win_if_the_ranges_overlap():
    figures = Figures("""# tpcc 1 oltp/run single
| workload | clients | system | per second | range | p99 ms | server µs |
|---|---|---|---|---|---|---|
| mix | 16 | annals | 130 | 120\N{EN DASH}150 | 4.2 | 11 |
| mix | 16 | postgres | 110 | 100\N{EN DASH}125 | 6.8 | 14 |
| mix, relative | 16 | annals | 98% | | | |
""")
    expected = ["130 (120\N{EN DASH}150)", "110 (100\N{EN DASH}125)", "ranges overlap"]
    assert judged("mix, 16", "postgres")(figures) == expected


def test_numbers_have_three_significant_digits():
    assert [*map(number, (0.000012345, 0.5, 9.996, 123.4, 1234567))] == [
        "0.0000123",
        "0.500",
        "10.0",
        "123",
        "1,230,000",
    ]


def test_a_summary_counts_the_losses_and_shows_the_worst_query():
    figures = tsv(("a-indexed", "annals", 1), ("a", "x", 8), ("b-indexed", "annals", 4), ("b", "x", 2))
    assert summary("x", suffix="-indexed")(figures) == ["2", "1", "0.50", "0.12", "2.0"]


@pytest.mark.parametrize("cells", [by_system("a", "x", "absent"), summary("absent")])
def test_a_missing_baseline_is_an_error(cells):
    with pytest.raises(MissingError, match="absent"):
        cells(tsv(("a", "annals", 1), ("a", "x", 2)))


@pytest.mark.parametrize("cell", ["3.1†", "8.0; 2 UNAVAILABLE"])
def test_read_scaling_with_busy_cpus_or_failed_reads_is_not_published(cell):
    table = "# scaling 1 ./balancing\n| | Library | layer-4 |\n|---|---|--:|\n| eight | go | {} |\n"
    assert Figures(table.format("7.9")).runs("eight") == [7.9]
    with pytest.raises(ValueError, match="could not convert"):
        Figures(table.format(cell))


def test_a_build_with_missing_suites_is_not_published(tmp_path):
    with pytest.raises(MissingError, match=r"no results for .*tpcc"):
        write({}, tmp_path)


def test_only_the_named_table_is_replaced():
    page = "Text\n\n| A | x |\n|---|---|\n| 1 | 2 |\n\nMore\n\n| A, B | y |\n|---|---|\n"
    assert replace_tables(page, ["| A | new |\n"]) == "Text\n\n| A | new |\n\nMore\n\n| A, B | y |\n|---|---|\n"
    with pytest.raises(MissingError, match="0 tables"):
        replace_tables(page, ["| C | new |\n"])


def test_every_table_of_the_page_is_generated():
    def titles(page):
        return [title(table) for table in TABLE.findall((ROOT / page).read_text(encoding="utf-8"))]

    assert titles("docs/benchmarks.md") == ["Condition", *(table.header.split("|")[0] for table in BENCHMARKS)]
    assert README.header.split("|")[0] in titles("README.md")


def test_the_script_runs_exactly_the_published_suites():
    listed = subprocess.check_output([ROOT / "tests/bench/run", "--list"], text=True).splitlines()
    assert {line.split()[0] for line in listed} == {row.suite for table in (*BENCHMARKS, README) for row in table.rows}
