"""A pytest plugin: skips tests for missing programs, and prints the lines that `tests/run` counts."""

import shutil

import pytest


def program(name: str) -> str:
    """The path of a program. Skips the test if it is missing."""
    return shutil.which(name) or pytest.skip(f"install {name}")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--full", action="store_true", help="use the workloads of the full tier")


@pytest.fixture
def is_full(pytestconfig: pytest.Config) -> bool:
    return bool(pytestconfig.getoption("full"))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    count = {kind: len(terminalreporter.stats.get(kind, [])) for kind in ("passed", "failed", "error")}
    for report in terminalreporter.stats.get("skipped", []):
        print(f"SKIPPED {report.nodeid}: {report.longrepr[2].removeprefix('Skipped: ')}")
    print(f"\ntest result: {count['passed']} passed; {count['failed'] + count['error']} failed")
