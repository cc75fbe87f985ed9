"""Parses the options, and runs one of the benchmarks."""

import argparse
import os
import signal
import sys
import tempfile
from pathlib import Path

from launcher import ANNALS

from . import counts, latency
from .endurance import Endurance
from .shop import Shop


def main() -> int:
    """Returns the exit code."""
    parser = argparse.ArgumentParser("large")
    commands = parser.add_subparsers(dest="command", required=True)
    counting = commands.add_parser("counts", help="Round trips, bytes and write rates with tiny caches.")
    counting.add_argument("--datoms", type=int, default=5_000_000)
    counting.add_argument("--baseline", type=os.path.abspath, metavar="BINARY", help="also measure this build")
    timing = commands.add_parser("latency", help="The time of reads with tiny caches, and with warm ones.")
    timing.add_argument("--datoms", type=int, default=5_000_000)
    enduring = commands.add_parser("endurance", help="Steady updates and reads on servers of 2 GiB.")
    enduring.add_argument("--datoms", type=int, default=300_000_000)
    enduring.add_argument("--minutes", type=float, default=30)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    with tempfile.TemporaryDirectory(prefix="annals-large-") as directory:

        def measure(name: str, binary: str) -> counts.Results:
            with Shop(Path(directory, name), binary, options.datoms) as shop:
                return counts.measure(shop, is_baseline=name == "baseline")

        if options.command == "counts":
            results = measure("annals", ANNALS)
            counts.report(results, measure("baseline", options.baseline) if options.baseline else None)
            return 0
        with Shop(Path(directory, "annals"), ANNALS, options.datoms) as shop:
            if options.command == "latency":
                latency.report(shop)
                return 0
            return 0 if Endurance(shop, options.minutes).run() else 1


sys.exit(main())
