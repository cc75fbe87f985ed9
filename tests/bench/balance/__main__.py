"""Parses the options, runs the scenarios for each library, and prints the table."""

import argparse
import shlex
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path

from driver.fleet import ROUTES, obstacle
from driver.gates import READ_BYTES
from driver.runner import RunnerLost

from . import runners
from .lanes import PINNED, Clusters
from .scenarios import SCENARIOS, Bench

METHOD = """\
Each server has a fixed capacity of {capacity:g} reads per second, so that the CPUs do not limit eight of them. A TCP
relay in front of it passes results of {size:,} bytes through one FIFO queue at that rate. Handshakes and health checks
are free. The scenarios with added servers use half of that capacity.
Throughput is relative to the capacity of one server, or of four healthy ones. Lone calls and segment fetches go through
the relays without a limit. *Pinned* is one client process for each server, with an even share of the load. A figure is
followed by its failed reads, if any. † marks a throughput that was measured while the CPUs were over 85% busy.
"""

# The texts by row, library and route.
Table = dict[str, dict[str, dict[str, str]]]


def main() -> int:
    """Returns the exit code."""
    options = _options()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    for route in options.routes[:]:
        if reason := obstacle(route):
            print(f"SKIPPED the route {route}: {reason}")
            options.routes.remove(route)
    commands = {name: shlex.split(text) for name, _, text in (runner.partition("=") for runner in options.runner)}
    libraries = options.libraries or ([] if commands else runners.LIBRARIES)
    commands = {name: commands.get(name) or runners.build(name) for name in dict.fromkeys([*libraries, *commands])}
    table: Table = defaultdict(lambda: defaultdict(dict))
    try:
        with tempfile.TemporaryDirectory(prefix="annals-balancing-") as directory, ExitStack() as stack:
            clusters = Clusters(Path(directory), stack)
            completed = [_measure(library, command, clusters, options, table) for library, command in commands.items()]
    finally:
        _print(table, options)
    return 0 if all(completed) else 1


def _options() -> argparse.Namespace:
    scenarios = "\n".join(f"  {name:8} {scenario.__doc__}" for name, scenario in SCENARIOS.items())
    parser = argparse.ArgumentParser(
        "balancing", epilog=f"scenarios:\n{scenarios}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    routes = [*ROUTES, PINNED]
    parser.add_argument("--libraries", type=_some_of(runners.LIBRARIES), help=",".join(runners.LIBRARIES))
    parser.add_argument("--routes", type=_some_of(routes), default=routes, help=",".join(routes))
    parser.add_argument("--scenarios", type=_some_of([*SCENARIOS]), default=[*SCENARIOS], help=",".join(SCENARIOS))
    parser.add_argument(
        "--runner", action="append", default=[], metavar="NAME=COMMAND", help="measure this conformance runner"
    )
    parser.add_argument("--capacity", type=float, default=20, help="reads per second of one server (default: 20)")
    parser.add_argument("--warm-up", type=float, default=8, help="seconds before a typical measurement (default: 8)")
    parser.add_argument("--seconds", type=float, default=4, help="duration of a typical measurement (default: 4)")
    return parser.parse_args()


def _some_of(names: Sequence[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if not set(text.split(",")) <= set(names):
            raise argparse.ArgumentTypeError(f"expected some of {','.join(names)}")
        return [name for name in names if name in text.split(",")]

    return parse


def _measure(library: str, command: list[str], clusters: Clusters, options: argparse.Namespace, table: Table) -> bool:
    """Adds the figures of one library to the table, and returns whether all scenarios ran to their end."""
    is_complete, started = True, time.monotonic()
    with ExitStack() as stack:
        settings = options.capacity, options.warm_up, options.seconds
        bench = Bench(command, options.routes, clusters, stack, *settings)
        for name in options.scenarios:
            try:
                for row, route, text in SCENARIOS[name](bench):
                    table[row][library][route] = text
                    print(f"{time.monotonic() - started:3.0f} s  {library}, {route}: {row}: {text}", file=sys.stderr)
            except (AssertionError, RunnerLost) as failure:
                print(f"FAILED {library}, {name}: {failure}", file=sys.stderr)
                is_complete = False
                stack.close()
                bench = Bench(command, options.routes, clusters, stack, *settings)
    return is_complete


def _print(table: Table, options: argparse.Namespace) -> None:
    print(METHOD.format(capacity=options.capacity, size=READ_BYTES))
    print(f"| | Library | {' | '.join(options.routes)} |\n|---|---|{'--:|' * len(options.routes)}")
    for row, libraries in table.items():
        for index, (library, texts) in enumerate(libraries.items()):
            cells = " | ".join(texts.get(route, "") for route in options.routes)
            print(f"| {'' if index else row} | {library} | {cells} |")


sys.exit(main())
