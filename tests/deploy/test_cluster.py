"""Runs the rendered objects: a cluster bootstraps, serves, scales up and down, loses a volume and is updated.

The tests share one cluster and depend on each other, in file order.
"""

import threading
from collections.abc import Iterator

import pytest

from chart import Object, Objects, render
from launcher import wait_for
from pods import Cluster, needs_pods
from shop import transact

pytestmark = needs_pods


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("cluster")) as cluster:
        yield cluster


def scaled(replicas: int) -> Objects:
    return render({"transactor": {"replicas": replicas, "removeMembers": "always"}}, upgrade=True)


def shrink(cluster: Cluster, replicas: int) -> None:
    """An upgrade to fewer members: its hook first, then the StatefulSet."""
    objects = scaled(replicas)
    for _ in range(2):
        cluster.run_hooks(objects)
    cluster.apply(objects)


def test_hooks_pass_before_anything_is_installed(cluster: Cluster) -> None:
    objects = scaled(3)
    assert len(objects.hooks("pre-upgrade").of("Job")) == 2
    cluster.run_hooks(objects)


def test_three_members_found_a_group_and_two_peers_follow(cluster: Cluster) -> None:
    cluster.apply(render())
    cluster.expect_voters(3)
    assert len(cluster.peers) == 2


def test_helm_test_passes_and_may_be_repeated(cluster: Cluster) -> None:
    for run in ("first", "again"):
        pod: Object = cluster.objects.one("Pod", "annals-test")
        cluster.run(pod, f"annals-test-{run}")
    assert "helm test" in cluster.annals("query", "annals-test", "[:find ?name :where [_ :check/name ?name]]")


def test_the_group_grows_and_shrinks_without_a_person(cluster: Cluster) -> None:
    founders = dict(cluster.members)
    cluster.apply(scaled(5))
    cluster.expect_voters(5)
    shrink(cluster, 3)
    cluster.expect_voters(3)
    # The volumes of those that left are there still.
    cluster.apply(scaled(5))
    cluster.expect_voters(5)
    shrink(cluster, 3)
    assert cluster.members == founders, "nobody is restarted because others come and go"


def test_a_sync_does_not_start_while_a_voter_is_down(cluster: Cluster) -> None:
    cluster.apply(scaled(5))
    cluster.run_hooks(scaled(7))  # members that the sync would add are not checked
    cluster.members.pop("annals-transactor-4").stop()
    try:
        with pytest.raises(AssertionError, match=r"(?s)/transactor-4 ended with .*UNREACHABLE"):
            cluster.run_hooks(scaled(3))
        assert sorted(cluster.voters()) == ["1", "2", "3", "4", "5"], "nothing was removed"
    finally:
        cluster.apply(scaled(5))
    cluster.expect_voters(5)
    shrink(cluster, 3)


def test_a_sync_can_repair_a_cluster_that_is_entirely_down(cluster: Cluster) -> None:
    while cluster.members:
        cluster.members.popitem()[1].stop()
    repair = render({"transactor": {"upgradeCheck": False, "removeMembers": "always"}})
    cluster.run_hooks(repair)
    cluster.apply(repair)
    cluster.expect_voters(3)


def test_writes_go_on_while_a_member_leads_that_came_later(cluster: Cluster) -> None:
    cluster.apply(scaled(5))
    try:
        cluster.annals("cluster", "transfer", "5")
        transact(next(iter(cluster.peers.values())), "annals-test", '[{:check/name "under the fifth"}]', seconds=10)
    finally:
        shrink(cluster, 3)


def test_a_member_that_loses_its_volume_is_filled_again(cluster: Cluster) -> None:
    name = "annals-transactor-1"
    cluster.members.pop(name).stop()
    cluster.lose(name)
    cluster.apply(scaled(3))
    cluster.expect_voters(3)


def test_an_update_under_load_fails_no_call(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    done, outcomes = threading.Event(), list[str]()
    pod = cluster.objects.one("Pod", "annals-test")

    def write() -> None:
        while not done.is_set():
            try:
                outcomes.append(cluster.run(pod, f"annals-load-{len(outcomes)}"))
            except AssertionError as error:
                outcomes.append(f"FAILED {error}")

    def settle_and_await_a_write() -> None:
        Cluster.settle(cluster)
        seen = len(outcomes)
        wait_for("another write ends", lambda: len(outcomes) > seen)

    # A write ends after each step of the update, however slow the writer is next to the servers.
    monkeypatch.setattr(cluster, "settle", settle_and_await_a_write)
    objects = render({"transactor": {"config": {"index": {"threshold_bytes": 1 << 20}}}, "logLevel": "warn"})
    load = threading.Thread(target=write)
    load.start()
    try:
        cluster.apply(objects)
    finally:
        done.set()
        load.join()
    assert len(outcomes) > 3
    assert not [outcome for outcome in outcomes if outcome.startswith("FAILED")]


def test_backups_are_made_and_verified(cluster: Cluster) -> None:
    objects = render({"backup": {"enabled": True}})
    job = objects.one("CronJob", "annals-backup")["spec"]["jobTemplate"]["spec"]["template"]
    assert " verified" in cluster.run(job, "annals-backup-1")
