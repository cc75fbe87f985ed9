"""Partial failures, which leave a transactor running but unable to work, and then heal."""

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from soak.cluster import NODES, PEERS, Cluster
from soak.limits import PARTIAL_FAILURE_SECONDS
from soak.state import Run

Injector = Callable[[Cluster, str], AbstractContextManager[None]]


@contextmanager
def paused(cluster: Cluster, name: str) -> Iterator[None]:
    pid = cluster.processes[name].pid
    cluster.paused.add(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)
        cluster.paused.remove(name)


@contextmanager
def disk_hangs(cluster: Cluster, name: str) -> Iterator[None]:
    cluster.disks.set_hung(name, True)
    try:
        yield
    finally:
        cluster.disks.set_hung(name, False)


@contextmanager
def one_way_link(cluster: Cluster, name: str) -> Iterator[None]:
    """Drops its packets to the other servers. Clients and probes still reach it."""
    others = [other for other in NODES + PEERS if other != name]
    try:
        for other in others:
            cluster.network.cut(name, other)
        yield
    finally:
        for other in others:
            cluster.network.connect(name, other)


INJECTORS: list[Injector] = [paused, disk_hangs, one_way_link]


def inject(run: Run, cluster: Cluster, case: str, injector: Injector, name: str) -> None:
    """Returns when the failure has healed. `limits` judges the writes later, when all of them have ended."""
    was_ready = cluster.is_ready(name)
    run.note(f"{case} starts on {name}; the leader is {cluster.leader()}")
    with injector(cluster, name):
        start = run.now()
        run.sleep_until(start + PARTIAL_FAILURE_SECONDS)
        unready = [each for each in NODES + PEERS if not cluster.is_ready(each)]
        run.partial_failures.append((case, start, run.now()))
    run.note(f"{case} ends")
    evidence = f"{case} on {name}: ready before: {was_ready}; unready at the end: {unready}"
    run.check("a partial failure makes its target unready, and no other", was_ready and unready == [name], evidence)
    cluster.recover()
    run.note("all servers are ready")
