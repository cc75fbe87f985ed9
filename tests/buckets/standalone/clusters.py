"""Standalone stores next to a cluster: what must not be written, and the move into the cluster."""

import uuid
from dataclasses import replace

from check import Cluster
from standalone.bucket import Bucket, Healthy, Setup, bucket
from standalone.frozen import begin, commit, create
from standalone.history import QUERY, check

WRITES = [
    ("transact", "db"),
    ("db", "create", "other"),
    ("db", "delete", "db"),
    ("gc", "--retain", "0s"),
]


def a_database_moves_into_a_cluster_whose_stores_are_never_written(setup: Setup) -> None:
    faults = Healthy()
    with bucket(setup, faults) as store:
        history = create(store)
        indexed, same_id = begin(history, "indexed"), ("transact", "db", "--id", str(uuid.uuid4()))
        indexed.report = store.run("other", *same_id, text=indexed.text())
        store.run("admin", "gc")
        commit(store, history, "not-indexed")
        clusters, backup, copy = (replace(store, url=f"{store.url}-{name}") for name in ("cluster", "backup", "copy"))

        # `restore` stages its upload in a temporary directory.
        environment = store.environment("cluster") | {"TMPDIR": str(setup.directory)}
        cluster = Cluster(setup.annals, setup.directory / "cluster", clusters.url, environment)
        try:
            cluster.environment["AWS_ACCESS_KEY_ID"] = "reader"
            cluster.run("restore", store.url, "db")
            assert cluster.run("log", "db") == store.run("reader", "log", "db")
            assert cluster.run(*same_id, text=indexed.text()) == indexed.report
            later = begin(history, "in-the-cluster")
            later.report = cluster.run("transact", "db", text=later.text())
            assert check(history, cluster.run("log", "db")) == 3
            cluster.environment["AWS_ACCESS_KEY_ID"] = "admin"
            cluster.run("backup", "db", backup.url)
            cluster.run("clone", "cluster", copy.url)
            expected = cluster.run("query", "db", QUERY)
        finally:
            cluster.kill()
        for other in (clusters, backup, copy):
            expect_read_only(other, expected)
    assert not [request for request in faults.log if request.is_write and request.client in ("reader", "mistaken")]


def expect_read_only(store: Bucket, expected: str) -> None:
    """The client has permission to write, so only Annals stops it."""
    assert store.run("reader", "query", "db", QUERY) == expected
    for arguments in WRITES:
        code, output = store.attempt("mistaken", *arguments, text='[{:entry/name "mistake"}]')
        assert code != 0 and "error UNSUPPORTED" in output and "read-only" in output, (
            f"{store.url} {arguments}: exit code {code}: {output}"
        )
