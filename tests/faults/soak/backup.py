"""Restores the continuous backup into a new server, and compares every database with the original."""

import itertools
from collections.abc import Callable, Iterable

import annalsdb
from annalsdb import Client, Database

from launcher import Servers, wait_for
from soak import tenants
from soak.cluster import BACKUP, Cluster
from soak.state import Run

CATCH_UP_SECONDS = 60
READS: dict[str, Callable[[Database], Iterable[object]]] = {
    "datoms": lambda database: database.datoms("eavt"),
    "datoms by attribute": lambda database: database.datoms("aevt"),
    "history": lambda database: database.history().datoms("eavt"),
    "log": lambda database: database.log(),
}


def verify(run: Run, cluster: Cluster, admin: Client) -> None:
    names = admin.list_databases()
    for name in names:
        _await_copy(cluster, name, admin.database(name).sync())
    # No last run of the backup, and no clean exit, may complete what it has copied.
    cluster.kill(BACKUP)
    done = cluster.run("verify", cluster.backup)
    run.check("the backup passes 'annals verify'", done.returncode == 0, (done.stdout + done.stderr).decode())
    with Servers(cluster.directory.parent / "restored") as target:
        target.start_dev()
        with annalsdb.connect(target.profile) as client:
            for name in names:
                target.annals("restore", cluster.backup, name)
                for what, read in READS.items():
                    _compare(run, f"{what} of {name}", read(admin.database(name)), read(client.database(name)))
            searches = (each.database(tenants.NAME).query(tenants.SEARCH, "word1*") for each in (admin, client))
            _compare(run, "a search", *(sorted(rows) for rows in searches))


def _await_copy(cluster: Cluster, name: str, t: int) -> None:
    def has_copy() -> bool:
        query = "[:find ?t . :where [(basis-t $) ?t]]"
        return int(cluster.annals("--store", cluster.backup, "query", name, query)) >= t

    wait_for(f"the backup has t {t} of {name}", has_copy, CATCH_UP_SECONDS)


def _compare(run: Run, what: str, original: Iterable[object], restored: Iterable[object]) -> None:
    count, difference = 0, "no rows"
    for count, (ours, theirs) in enumerate(itertools.zip_longest(original, restored), 1):
        difference = "" if ours == theirs else f"row {count} is {theirs} instead of {ours}"
        if difference:
            break
    print(f"restored {what}: {difference or f'{count:,} equal rows'}")
    run.check("the restored backup equals the cluster", not difference, f"{what}: {difference}")
