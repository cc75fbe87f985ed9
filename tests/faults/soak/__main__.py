"""Runs the load and the faults, and then the final checks."""

import argparse
import random
import shutil
import signal
import sys
import tempfile
import time
import traceback
from pathlib import Path

import annalsdb

from soak import backup, faults, limits, report
from soak.bank import Bank
from soak.cluster import Cluster
from soak.drafts import Drafts
from soak.leaks import MeteredCluster, find_leaks
from soak.ledger import Ledger
from soak.monitor import Monitor
from soak.state import Run
from soak.tenants import Tenants


def soak(run: Run, cluster: Cluster) -> None:
    with annalsdb.connect(cluster.profile) as admin:
        ledger, monitor = Ledger(run), Monitor(run, cluster)
        bank, tenants = Bank(run, cluster, admin, ledger), Tenants(run, cluster, admin, ledger)
        drafts = Drafts(run, admin, ledger)
        cluster.start_backup()
        run.begin()
        try:
            bank.start()
            tenants.start()
            drafts.start()
            run.repeat("monitor", max(0.2, 120 / run.seconds), lambda: monitor.sample(ledger.data_bytes))
            run.spawn("faults", faults.Schedule(run, cluster).play)
            report.print_progress(run, monitor)
        finally:
            run.end()
        report.print_totals(run, monitor, ledger)
        limits.judge(run, monitor)
        bank.verify()
        tenants.verify()
        drafts.verify()
        for name in admin.list_databases():
            ledger.verify(name, admin.database(name))
        backup.verify(run, cluster, admin)
        monitor.sample(ledger.data_bytes)
        limits.judge_peaks(run, monitor)
    cluster.stop()


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/faults/soak/run")
    parser.add_argument("--minutes", type=float, default=60, help="the duration of the load (default: 60)")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="selects the requests and faults")
    parser.add_argument("--leaks", action="store_true", help="compares the live heap instead, without faults")
    options = parser.parse_args()
    if options.minutes < 2:
        parser.error("--minutes must be at least 2, for garbage to become old enough")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    directory = Path(tempfile.mkdtemp(prefix="annals-soak-"))
    print(f"{time.strftime('%F %T')}: {options.minutes:g} minutes with seed {options.seed} in {directory}")
    run = Run(options.minutes * 60, options.seed, directory / "events.log")
    try:
        with (MeteredCluster if options.leaks else Cluster)(directory / "cluster") as cluster:
            cluster.start()
            if isinstance(cluster, MeteredCluster):
                find_leaks(run, cluster)
            else:
                soak(run, cluster)
    except Exception, KeyboardInterrupt:
        run.check("the test runs to its end", False, traceback.format_exc())
    is_passed = not run.failures
    if is_passed:
        shutil.rmtree(directory)
    else:
        print(f"The data and the logs are in {directory}")
    report.print_verdicts(run)
    return 0 if is_passed else 1


if __name__ == "__main__":
    sys.exit(main())
