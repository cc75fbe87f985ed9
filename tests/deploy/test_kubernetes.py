"""Helm installs the chart into a real control plane, then upgrades, rolls back, scales and restores it under load.

All tests but the first two share one cluster and depend on each other, in file order. $ANNALS_BEFORE is the binary that
is installed first, and defaults to $ANNALS, the one that it is upgraded to.
"""

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from chart import APP_VERSION, RELEASED
from kubelet import tag_of
from kubernetes import Refused
from launcher import TIMEOUT_SECONDS, wait_for
from release import CHANGE, JOB, Release, command_blocks, control_plane, needs_kubernetes, runbook_blocks
from shop import Shop, transact

pytestmark = needs_kubernetes

MANUAL = "docs/kubernetes.md"


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as release:
        # A writer needs `databases`, for which the released chart does not accept `*`.
        values = "image.tag=before,clients[0].name=shop,clients[0].role=admin,peer.drainDelaySeconds=2"
        release.shell(f"helm install annals {RELEASED} --set '{values}'")
        release.settle()
        yield release


@pytest.fixture(scope="module")
def shop(release: Release) -> Shop:
    return Shop(release.cluster, release.kubelet.images["before"])


def tags(release: Release) -> list[str]:
    pods = [*release.cluster.members.values(), *release.cluster.peers.values()]
    return [pod.spec["containers"][0]["image"].split(":")[1] for pod in pods]


def transactor_tags(release: Release) -> list[str]:
    """Also of the pods that do not run."""
    return [tag_of(pod) for pod in release.server.listed("pods") if "-transactor-" in pod["metadata"]["name"]]


def check_console(release: Release) -> None:
    """Sends the requests of a browser to the port that `kubectl port-forward` would connect to."""
    (block,) = command_blocks(MANUAL, "The console")
    enable, create_key, forward = block.splitlines()
    release.run_line(enable)
    (key,) = [line for line in release.run_line(create_key).splitlines() if line and " " not in line]
    *_, service, port = forward.split()
    (exposed,) = json.loads(release.shell(f"kubectl get {service} -o json"))["spec"]["ports"]
    assert exposed["port"] == int(port)
    (peer,) = release.cluster.peers.values()
    targets = {item["name"]: item["containerPort"] for item in peer.spec["containers"][0]["ports"]}
    for path, headers, expected in (
        ("/console/", {}, "<html"),
        ("/v1/databases", {"Authorization": f"Bearer {key}"}, "shop"),
    ):
        with closing(HTTPConnection(peer.address, targets[exposed["targetPort"]], TIMEOUT_SECONDS)) as connection:
            connection.request("GET", path, headers=headers | {"Host": f"localhost:{port}"})
            response = connection.getresponse()
            assert response.status == 200 and expected in response.read().decode()


def test_the_manual_leads_from_a_laptop_installation_to_its_removal(tmp_path: Path) -> None:
    """Must be the first test, because its control plane uses the same ports as that of the others."""
    build, quick_start = command_blocks(MANUAL, "Kubernetes")
    install, *writes, query, result = quick_start.splitlines()
    uninstall, delete = command_blocks(MANUAL, "Uninstalling")
    with control_plane(tmp_path) as release:
        for line in (install, *writes):
            release.run_line(line)
        assert f"# {release.run_line(query).strip()}" == result
        images = {pod["spec"]["containers"][0]["image"] for pod in release.server.listed("pods")}
        assert images == {f"annals:{APP_VERSION}"} and build.count(f" annals:{APP_VERSION}") == 2
        check_console(release)

        certificates = release.certificates()
        release.shell(uninstall)
        assert not release.server.listed("pods")
        release.run_line(install)
        assert f"# {release.run_line(query).strip()}" == result
        assert release.certificates() == certificates

        release.shell("helm test annals")
        release.shell(uninstall + delete)
        assert not release.shell("kubectl get all,pvc,secret,configmap,networkpolicy -o name").strip()


def test_the_runbook_repairs_an_installation_with_a_wrong_image(tmp_path: Path) -> None:
    """Must precede the shared cluster too."""
    _, repair, delete = runbook_blocks("Upgrade and roll back")
    with control_plane(tmp_path) as release:
        release.shell("helm install annals deploy/helm/annals --set image.tag=wrong")
        wait_for("all transactors are pending", lambda: transactor_tags(release) == 3 * ["wrong"])
        with pytest.raises(AssertionError, match=r"only 0 of 3 pods .* xargs -r kubectl delete pod -n db"):
            release.shell(f"{CHANGE} --set image.tag=next")
        notes = release.shell(f"{repair.strip()} --set image.tag=next")
        wait_for("the rolling update has begun", lambda: "next" in transactor_tags(release))
        release.shell(delete)
        release.settle()
        release.cluster.expect_voters(3)

        (from_notes,) = [line for line in notes.splitlines() if "xargs" in line]
        assert not release.shell(from_notes).strip(), "it deletes no pod that is ready"


def test_the_last_released_chart_founds_a_group(release: Release) -> None:
    release.cluster.expect_voters(3)


def test_the_namespace_admits_only_restricted_pods(release: Release) -> None:
    """So every pod that runs in these tests is one."""
    spec = {"serviceAccountName": "annals", "containers": [{"name": "root", "image": "annals"}]}
    pod = {"metadata": {"name": "root"}, "spec": spec}
    with pytest.raises(Refused, match="violates PodSecurity"):
        release.server.ask("POST", "api/v1/namespaces/db/pods?dryRun=All", pod)


def test_an_upgrade_does_not_start_while_a_voter_is_down(release: Release) -> None:
    with release.without("annals-transactor-0"):
        for reuse in ("--reuse-values", "--reset-then-reuse-values"):
            with pytest.raises(AssertionError, match=r"only 2 of 3 pods .* transactor.upgradeCheck=false"):
                release.shell(f"helm upgrade annals deploy/helm/annals {reuse} --set image.tag=next")
        assert tags(release) == 4 * ["before"]
        repair = f"{CHANGE} --set transactor.upgradeCheck=false"
        assert "upgrade check is disabled" in release.typed(repair, false="false --dry-run=server")


@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ("clusterId=other", "Set clusterId=annals,"),
        ("transactor.config.cluster_id=other", "Set clusterId=annals,"),
        ("fullnameOverride=other", "empty volumes. Set fullnameOverride=annals"),
        ("nameOverride=other", "empty volumes. Set fullnameOverride=annals"),
        ("nameOverride=other,fullnameOverride=annals", "Set nameOverride=annals"),
        ("namespaceOverride=other", "namespaceOverride cannot change"),
        ("transactor.replicas=1", "cannot survive a failure"),
        ("transactor.persistence.size=40Gi", 'size cannot change from "20Gi"'),
        ("transactor.persistence.storageClass=fast", 'storageClass cannot change from ""'),
    ],
)
def test_an_upgrade_cannot_change_the_identity_or_the_volumes(release: Release, values: str, reason: str) -> None:
    history = release.shell("helm history annals")
    with pytest.raises(AssertionError, match=reason):
        release.shell(f"{CHANGE} --set {values}")
    assert release.shell("helm history annals") == history


def test_equivalent_values_and_other_releases_are_accepted(release: Release) -> None:
    release.shell(f"{CHANGE} --dry-run=server --set fullnameOverride=annals,transactor.persistence.size=20480Mi")
    release.shell("helm install other deploy/helm/annals --dry-run=server --set clusterId=other")


def test_an_upgrade_keeps_certificates_and_fails_no_call(release: Release, shop: Shop) -> None:
    certificates = release.certificates()
    with shop.at_work():
        release.typed(
            "helm upgrade annals deploy/helm/annals --reset-then-reuse-values --set image.tag=VERSION", VERSION="next"
        )
        release.settle()
    assert tags(release) == 5 * ["next"]
    assert release.certificates() == certificates
    release.shell("helm test annals")


def test_a_rollback_fails_no_call(release: Release, shop: Shop) -> None:
    with shop.at_work():
        release.typed("helm rollback annals")
        release.settle()
    assert tags(release) == 5 * ["before"]


def test_scaling_takes_members_in_and_out(release: Release, shop: Shop) -> None:
    with shop.at_work():
        # On the way down Helm asks the server how many there are, and runs the job that takes two out first.
        for replicas in (5, 3):
            release.typed(f"{CHANGE} --set transactor.replicas={replicas}")
            release.settle()
            release.cluster.expect_voters(replicas)


def test_upgrades_with_an_autoscaler_keep_the_number_of_peer_servers(release: Release) -> None:
    replicas = "kubectl get deployment annals-peer -o jsonpath={.spec.replicas}"
    # The second upgrade would remove the field if only the first had it.
    for _ in range(2):
        release.shell(f"{CHANGE} --set peer.autoscaling.enabled=true")
        assert release.shell(replicas) == "2"
    release.shell(f"{CHANGE} --set peer.autoscaling.enabled=false")
    release.settle()


def test_any_pod_may_be_deleted(release: Release, shop: Shop) -> None:
    members, peers = sorted(release.cluster.members), sorted(release.cluster.peers)
    with shop.at_work():
        for at, member in enumerate(members):
            release.shell(f"kubectl delete pod {member} {' '.join(peers[at : at + 1])}")
            release.settle()


def test_a_lost_volume_is_replaced(release: Release, shop: Shop) -> None:
    before = release.cluster.members["annals-transactor-1"].volumes["data"]
    with shop.at_work():
        release.typed("kubectl delete pvc data-annals-transactor-1 --wait=false")
        release.typed("kubectl delete pod annals-transactor-1")
        release.settle()
        release.cluster.expect_voters(3)
    assert release.cluster.members["annals-transactor-1"].volumes["data"] != before


def test_backups_are_pruned_and_restored(release: Release, shop: Shop) -> None:
    release.shell(f"{CHANGE} --wait --timeout 150s --set backup.enabled=true,backup.keep=1")
    assert (
        release.server.listed("persistentvolumeclaims").one("PersistentVolumeClaim", "annals-backup")["status"]["phase"]
        == "Bound"
    )
    for _ in range(2):
        shop.write()
        release.typed("kubectl create job --from=cronjob/annals-backup now")
        release.job("now")
    release.shell(f"{JOB} --set-string 'job.args={{backup,list,/backups}}' | kubectl create -f -")
    assert release.job("annals-job").split().count("shop") == 1
    (restore,) = runbook_blocks("Restore")
    output = release.shell(restore)
    log = [log for pod, log in release.kubelet.logs.items() if pod.startswith("annals-job-")][-1]
    assert "shop-restored" in log and log in output
    assert not release.server.listed("jobs", "apis/batch/v1").has("Job", "annals-job")
    assert shop.read("shop-restored") == shop.written


def test_a_global_storage_class_does_not_change_existing_volumes(release: Release) -> None:
    assert "storageClassName" not in release.shell(f"{CHANGE} --dry-run=server --set global.storageClass=shared")


def test_a_recreated_statefulset_has_the_new_size_and_the_same_pods(release: Release, shop: Shop) -> None:
    pods = "kubectl get pods -l app.kubernetes.io/component=transactor -o jsonpath={.items[*].metadata.uid}"
    before = release.shell(pods)
    with shop.at_work():
        release.typed("kubectl delete statefulset annals-transactor --cascade=orphan")
        release.typed(f"{CHANGE} --set transactor.persistence.size=40Gi")
        release.settle()
    assert "storage: 40Gi" in release.shell("kubectl get statefulset annals-transactor -o yaml")
    assert release.shell(pods) == before


def test_a_wrong_cluster_id_can_be_corrected(release: Release) -> None:
    release.shell(
        """kubectl get configmap annals-transactor -o json | sed 's/cluster_id = ../&x/' | kubectl replace -f -"""
    )
    remedy = "kubectl delete configmap -n db annals-transactor"
    with pytest.raises(AssertionError, match=remedy):
        release.shell(CHANGE)
    release.shell(f"{remedy} && {CHANGE}")
    release.settle()


@pytest.fixture(scope="module")
def access_rules(release: Release, shop: Shop) -> str:
    """Finishes the upgrade, so that each recovery can also run alone. Returns the export of an access key."""
    release.shell("helm upgrade annals deploy/helm/annals --reset-then-reuse-values --set image.tag=next")
    release.settle()
    release.cluster.annals("cluster", "finalize")
    release.cluster.annals("access", "key", "create", "till", "--role", "reader", "--database", "shop")
    return release.cluster.annals("access", "export")


def volumes(release: Release) -> list[str]:
    return [pod.volumes["data"].name for _, pod in sorted(release.cluster.members.items())]


@pytest.mark.usefixtures("access_rules")
def test_recovery_saves_and_replaces_one_member_under_load(release: Release, shop: Shop) -> None:
    """The member has not diverged. tests/recovery covers the clone of one that has."""
    replace, inspect = runbook_blocks("A diverged member on Kubernetes")
    before, written = volumes(release), list(shop.written)
    with shop.at_work():
        assert "is in /recovery/diverged" in release.run_recovery(replace)
        release.settle()
        release.cluster.expect_voters(3)
    assert [old == new for old, new in zip(before, volumes(release), strict=True)] == [True, False, True]
    release.run_recovery(inspect)
    cloned = shop.read("shop-diverged")
    assert len(cloned) >= len(written) and cloned == shop.written[: len(cloned)]


def test_recovery_from_a_lost_quorum_keeps_writes_and_rules(release: Release, shop: Shop, access_rules: str) -> None:
    clone, restore, clean_up = runbook_blocks("Lost quorum on Kubernetes")
    # As the leader, the survivor has every acknowledged write.
    if json.loads(release.cluster.annals("cluster", "status", "--format", "json"))["leader_id"] != 1:
        release.cluster.annals("cluster", "transfer", "1")
    shop.write()
    before, lost = volumes(release), ("annals-transactor-1", "annals-transactor-2")
    release.shell(f"kubectl delete pvc data-{lost[0]} data-{lost[1]} --wait=false; kubectl delete pod {' '.join(lost)}")
    with pytest.raises(subprocess.TimeoutExpired):
        transact(shop.pod, "shop", '[{:db/doc "without a quorum"}]', seconds=10)

    assert "shop up to t" in release.run_recovery(clone)
    release.run_recovery(restore)
    release.settle()
    release.cluster.expect_voters(3)
    assert not set(before) & set(volumes(release))
    assert release.cluster.annals("access", "export") == access_rules
    shop.write()
    shop.expect_all()

    key_hash = json.loads(access_rules)["keys"][0]["sha256"]
    assert not any(key_hash in log for log in release.kubelet.logs.values())
    recovery = release.cluster.claim(release.kubelet.claims["annals-recovery"])
    files = [file for file in recovery.rglob("*") if file.is_file() and key_hash.encode() in file.read_bytes()]
    assert files == [recovery / "survivor/annals-manifest"]
    release.run_recovery(clean_up)
    assert not release.server.listed("persistentvolumeclaims").has("PersistentVolumeClaim", "annals-recovery")


def test_recovery_by_a_move_serves_every_acknowledged_write(release: Release, shop: Shop, access_rules: str) -> None:
    """With five members, of which two are not in the configuration, and one has an empty volume."""
    stop, transfer, relocate, install = runbook_blocks("A move on Kubernetes")
    with shop.at_work():
        release.shell(f"{CHANGE} --set transactor.replicas=5 --force-conflicts")
        release.settle()
        release.cluster.expect_voters(5)
    before = volumes(release)
    release.run_recovery(stop)
    wait_for("all pods are gone", lambda: not release.cluster.members and not release.cluster.peers)
    release.cluster.lose(before[2])
    release.run_recovery(transfer)

    release.server.namespace, release.cluster.domain = "prod", "ledger-annals-{part}.prod.svc.cluster.local"
    release.shell("kubectl label namespace prod pod-security.kubernetes.io/enforce=restricted")
    for result in ("relocated node", "already uses these addresses"):
        output = release.run_recovery(relocate)
        assert (output.count(result), output.count("DATA_DIR_INVALID")) == (4, 1)
    release.run_recovery(install)
    release.settle()
    release.cluster.expect_voters(5)
    assert volumes(release) == before
    assert release.cluster.annals("cluster", "status").count(".prod.svc.cluster.local:7101") == 5
    assert release.cluster.annals("access", "export") == access_rules
    selector = "app.kubernetes.io/instance=ledger,app.kubernetes.io/component=transactor"
    assert len(release.shell(f"kubectl get pvc -n prod -l {selector} -o name").split()) == 5

    # The application keeps its certificate, and gets only the new profile.
    shop.pod.project({"configMap": {"name": "ledger-annals-profile"}}, shop.pod.volumes["annals"])
    shop.expect_all()
    shop.write()
    shop.expect_all()


def test_five_members_reinstalled_as_three_are_reported_and_can_shrink(release: Release, shop: Shop) -> None:
    """Continues with the release that the move has installed."""
    values = release.server.folder / "reinstall.yaml"
    values.write_text(release.shell("helm get values ledger -n prod -o yaml"))
    release.shell("helm uninstall ledger -n prod --cascade foreground --wait")
    release.shell(f"helm install ledger deploy/helm/annals -n prod -f {values} --set transactor.replicas=3")
    release.settle()
    expected = {"1": True, "2": True, "3": True, "4": False, "5": False}
    wait_for("the status reports two missing voters", lambda: release.cluster.voters() == expected)
    release.typed("annals cluster shrink 3")
    release.cluster.expect_voters(3)
    shop.write()
    shop.expect_all()
