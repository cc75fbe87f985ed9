"""Checks that the live heap of each server stops growing once its caches are full. No server is restarted."""

import statistics
from pathlib import Path

import annalsdb

from launcher import Process, Servers, command
from soak.churn import Churn
from soak.cluster import MIB, NODES, PEERS, Cluster
from soak.drafts import Drafts
from soak.ledger import Ledger
from soak.state import Run

WINDOWS = 6
# Between the third window and the last, which is more than twice as late, so that a growing collection has doubled.
MAX_GROWTH_BYTES = MIB


class MeteredCluster(Cluster):
    """Has small caches, and records the heap of each server."""

    memory_limit, cache_bytes = 256 * MIB, 4 * MIB

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self._meter = directory / "heap.so"
        command("cc", "-O2", "-shared", "-fPIC", "-pthread", "-o", self._meter, Path(__file__).with_name("heap.c"))

    def spawn(self, name: str, *command: str | Path) -> Process:
        meter = ["env", f"LD_PRELOAD={self._meter}", f"HEAP_FILE={self.directory / name}.heap"]
        return Servers.spawn(self, name, *self.network.enter(name), *meter, *command)

    def take_heap(self, name: str) -> float:
        """The median since the last call."""
        with (self.directory / f"{name}.heap").open("r+") as file:
            samples = [int(line) for line in file]
            file.truncate(0)
        return statistics.median(samples)


def find_leaks(run: Run, cluster: MeteredCluster) -> None:
    servers, windows = NODES + PEERS, []
    with annalsdb.connect(cluster.profile) as admin:
        churn, drafts = Churn(run, cluster, admin), Drafts(run, admin, Ledger(run))
        # This also discards the samples of every server from before the load.
        is_metered = max(map(cluster.take_heap, servers)) > MIB
        assert is_metered, "the servers do not use malloc; build them with the feature system-allocator"
        print("The median of the live heap in each window, in MiB:")
        print(*(f"{heading:>8}" for heading in ["min", *servers]))
        run.begin()
        try:
            churn.start()
            drafts.start()
            for window in range(1, WINDOWS + 1):
                run.sleep_until(run.seconds * window / WINDOWS)
                windows.append([cluster.take_heap(name) for name in servers])
                print(f"{run.now() / 60:8.1f}", *(f"{heap / MIB:8.2f}" for heap in windows[-1]))
        finally:
            run.end()
    for name, (done, planned) in run.steps.items():
        print(f"{name}: {done:,} steps")
        run.check("the load keeps most of its rate", done > planned / 2, f"{name}: {done} of {planned:.0f}")
    for name, earlier, last in zip(servers, windows[2], windows[-1], strict=True):
        growth = last - earlier
        run.check("the live heap is flat", growth < MAX_GROWTH_BYTES, f"{name} has grown by {growth / MIB:.2f} MiB")
    cluster.stop()
