"""Prints the table of a run and its summary."""

import math
import os
import time

from soak.cluster import BACKUP, NODES, PEERS
from soak.ledger import Ledger
from soak.limits import OPERATIONS
from soak.monitor import COLLECTED, INDEX_JOBS, Monitor, mib
from soak.state import Run, percentile


def print_progress(run: Run, monitor: Monitor) -> None:
    """Prints a row every five minutes, or four rows in a short run, and returns when the time is up."""
    names, step = [*NODES, *PEERS, BACKUP], min(300, run.seconds / 4)
    print("Operations: p50/p99 in ms. Processes: resident MiB/descriptors. Disk: MiB, of the largest member.")
    print("The load average shows whether other work on the host has disturbed the latencies.")
    headings = ["data", "store", "log", "backup", "jobs", "deleted", "failed", "load"]
    _print_row("min", "tx/s", [*OPERATIONS, *names], headings)
    for number in range(math.ceil(run.seconds / step)):
        start, end = number * step, min(run.seconds, (number + 1) * step)
        run.sleep_until(end)
        latencies = [run.durations(operation, start, end) for operation in OPERATIONS]
        pairs = [f"{percentile(each, 0.5) * 1000:.1f}/{percentile(each, 0.99) * 1000:.0f}" for each in latencies]
        for name in names:
            pairs += [f"{mib(last.resident)}/{last.descriptors}" for last in monitor.last_samples(name)[-1:]] or ["-"]
        disk = monitor.disk[-1]
        sizes = [disk.data, max(disk.stores[name] for name in NODES), max(disk.logs.values()), disk.backup]
        counts = [monitor.total(INDEX_JOBS), monitor.total(COLLECTED), run.failures.total(), round(os.getloadavg()[1])]
        rate = len(latencies[0]) / (end - start)
        _print_row(f"{end / 60:.3g}", f"{rate:.0f}", pairs, [*map(mib, sizes), *map(str, counts)])


def _print_row(minute: str, rate: str, pairs: list[str], numbers: list[str]) -> None:
    print(f"{minute:>4} {rate:>4}", *(f"{each:>8}" for each in pairs), *(f"{each:>7}" for each in numbers))


def print_totals(run: Run, monitor: Monitor, ledger: Ledger) -> None:
    count = sum(map(len, ledger.acknowledged.values()))
    print(f"{count:,} transactions with {mib(ledger.data_bytes.total())} MiB of data", end="; ")
    print(f"{ledger.unknown_outcomes:,} unknown outcomes resolved by id")
    print("faults:", ", ".join(f"{name} {times}" for name, times in run.faults.items()))
    slowest = (f"{name} {percentile(run.durations(name, 0, math.inf), 1):.1f}" for name in OPERATIONS)
    print("slowest, s:", ", ".join(slowest))
    servers = sum(sample.cpu_seconds for sample in monitor.last_samples())
    print(f"cores: servers and backup {servers / run.now():.2f}, clients {time.process_time() / run.now():.2f}")


def print_verdicts(run: Run) -> None:
    for claim, times in sorted(run.checks.items()):
        failures = run.failures[claim]
        print(f"{claim}: FAILED ({failures:,} of {times:,})" if failures else f"{claim}: ok ({times:,})")
    for claim, remedy in run.skipped.items():
        print(f"SKIPPED {claim}: {remedy}")
    failed = len(run.failures)
    print(f"test result: {len(run.checks) - failed} passed; {failed} failed; {len(run.skipped)} skipped")
