"""Standalone stores next to a cluster: what must not be written, and the move into the cluster."""

import uuid
from dataclasses import replace
from pathlib import Path

import pytest

from bucket import Bucket, Healthy, bucket
from history import QUERY, check
from test_frozen import begin, commit, create

WRITES = [
    ("transact", "db"),
    ("db", "create", "other"),
    ("db", "delete", "db"),
    ("gc", "--retain", "0s"),
]


@pytest.mark.full
def test_a_database_moves_into_a_cluster_whose_stores_are_never_written(tmp_path: Path) -> None:
    faults = Healthy()
    with bucket(faults) as store:
        history = create(store)
        indexed, same_id = begin(history, "indexed"), ("transact", "db", "--id", str(uuid.uuid4()))
        indexed.report = store.run("other", *same_id, text=indexed.text())
        store.run("admin", "gc")
        commit(store, history, "not-indexed")
        clusters, backup, copy = (replace(store, url=f"{store.url}-{name}") for name in ("cluster", "backup", "copy"))

        with clusters.cluster(tmp_path) as cluster:
            cluster.env["AWS_ACCESS_KEY_ID"] = "reader"
            cluster.annals("restore", store.url, "db")
            assert cluster.annals("log", "db").strip() == store.run("reader", "log", "db")
            assert cluster.annals(*same_id, input=indexed.text()).strip() == indexed.report
            later = begin(history, "in-the-cluster")
            later.report = cluster.annals("transact", "db", input=later.text()).strip()
            assert check(history, cluster.annals("log", "db").strip()) == 3
            cluster.env["AWS_ACCESS_KEY_ID"] = "admin"
            cluster.annals("backup", "db", backup.url)
            cluster.annals("clone", "cluster", copy.url)
            expected = cluster.annals("query", "db", QUERY).strip()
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
