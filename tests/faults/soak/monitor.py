"""Samples the memory, descriptors, counters and disk use of every process."""

import math
import os
import time
from collections import Counter, defaultdict
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from soak import drafts
from soak.cluster import BACKUP, MIB, NODES, Cluster
from soak.state import Run

CACHE = 'cache_bytes{tier="memory"}'
INDEX_JOBS = "index_job_seconds_count"
COLLECTED = 'segments_total{event="collected"}'
# A continuous backup keeps a superseded restore point for ten minutes, and then prunes ten or more at once.
PRUNED_AFTER_SECONDS = 15 * 60


@dataclass(frozen=True)
class Sample:
    at: float
    resident: int
    peak: int
    descriptors: int
    cpu_seconds: float
    metrics: dict[str, float]


@dataclass(frozen=True)
class DiskSample:
    at: float
    data: int  # What the clients have written.
    drafts: int  # The part of it that is in the database of drafts.
    stores: dict[str, int]  # Of the members, and the part of the backup that is older than PRUNED_AFTER_SECONDS.
    logs: dict[str, int]  # The rest of each member's directory, without its reserve file.
    reserves: dict[str, int]
    backup: int


class Monitor:
    def __init__(self, run: Run, cluster: Cluster) -> None:
        self.run, self.cluster = run, cluster
        self.lifetimes: dict[tuple[str, int], list[Sample]] = defaultdict(list)  # By name and process id.
        self.disk: list[DiskSample] = []

    def sample(self, data_bytes: Counter[str]) -> None:
        for name, process in self.cluster.processes.copy().items():
            metrics = self.cluster.metrics(name)
            sample = self._read(process.pid, {key: metrics.get(key, 0) for key in (CACHE, INDEX_JOBS, COLLECTED)})
            # The schedule removes a process from the table before it sends a signal.
            if self.cluster.processes.get(name) is process:
                self.run.check("no process exits on its own", sample is not None, f"see {process.log}")
                if sample and (metrics or name == BACKUP):
                    self.lifetimes[name, process.pid].append(sample)
                    self.run.note(f"{name} {process.pid} {sample}")
        stores = {name: size_of(self.cluster.directory / name / "store") for name in NODES}
        logs = {name: size_of(self.cluster.directory / name, without=("store", "reserve")) for name in NODES}
        reserves = {path.parent.name: path.stat().st_size for path in self.cluster.directory.glob("*/reserve")}
        stores["old backup files"] = size_of(self.cluster.backup, before=time.time() - PRUNED_AFTER_SECONDS)
        data, drafted = data_bytes.total(), data_bytes[drafts.NAME]
        backup = size_of(self.cluster.backup)
        self.disk.append(DiskSample(self.run.now(), data, drafted, stores, logs, reserves, backup))
        self.run.note(str(self.disk[-1]))

    def _read(self, pid: int, metrics: dict[str, float]) -> Sample | None:
        """Returns nothing if the process has exited."""
        directory = Path(f"/proc/{pid}")
        try:
            status = dict(line.split(":", 1) for line in (directory / "status").read_text().splitlines())
            resident, peak = (int(status[key].split()[0]) * 1024 for key in ("VmRSS", "VmHWM"))
            ticks = sum(map(int, (directory / "stat").read_text().rpartition(")")[2].split()[11:13]))
            descriptors = len(os.listdir(directory / "fd"))
        except OSError, KeyError:
            return None
        return Sample(self.run.now(), resident, peak, descriptors, ticks / os.sysconf("SC_CLK_TCK"), metrics)

    def last_samples(self, name: str | None = None) -> list[Sample]:
        """The last sample of each process of that name, or of all processes."""
        return [samples[-1] for (each, _), samples in self.lifetimes.copy().items() if samples and name in (each, None)]

    def total(self, counter: str, name: str | None = None) -> int:
        return round(sum(sample.metrics[counter] for sample in self.last_samples(name)))


def size_of(directory: Path, without: tuple[str, ...] = (), before: float = math.inf) -> int:
    total = 0
    for parent, directories, files in os.walk(directory):
        directories[:] = [name for name in directories if name not in without]
        for name in set(files).difference(without):
            with suppress(FileNotFoundError):
                status = os.stat(os.path.join(parent, name))
                total += status.st_size if status.st_mtime < before else 0
    return total


def mib(size: float) -> str:
    return f"{size / MIB:.0f}"
