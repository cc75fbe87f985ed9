"""The procedures of docs/runbooks.md that test_kubernetes.py does not cover, run exactly as written.

They take minutes, so they run only on request: `tests/deploy/run drills.py -s`. They share one cluster.
"""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from launcher import command, wait_for
from pods import GATEWAY, Pod, fetch
from release import CHANGE, Release, control_plane, needs_kubernetes
from s3 import serve_bucket
from shop import Shop, transact

pytestmark = needs_kubernetes

CLASS = {"provisioner": "none", "allowVolumeExpansion": True, "metadata": {"name": "growing"}}


@pytest.fixture(scope="module")
def release(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Release]:
    with control_plane(tmp_path_factory.mktemp("drills")) as release:
        release.server.ask("POST", "apis/storage.k8s.io/v1/storageclasses", CLASS)
        values = "clients[0].name=shop,clients[0].role=writer,clients[0].databases[0]=*,peer.drainDelaySeconds=2"
        values += ",backup.enabled=true,transactor.persistence.storageClass=growing"
        release.shell(f"helm install annals deploy/helm/annals --wait --set '{values}'")
        yield release


@pytest.fixture(scope="module")
def shop(release: Release) -> Shop:
    return Shop(release.cluster)


def certificate_end(pod: Pod) -> str:
    lines = fetch(f"{pod.address}:7080", "/metrics")[1].splitlines()
    return next(line for line in lines if line.startswith('annals_certificate_end_seconds{certificate="own"}'))


def test_a_first_look(release: Release) -> None:
    assert "leader" in release.typed("annals cluster status")
    assert "annals-peer" in release.typed("annals status")


def test_a_version_is_tried_on_one_member(release: Release, shop: Shop) -> None:
    def updated() -> list[str]:
        pods = dict(release.cluster.members)
        return [name for name, pod in pods.items() if pod.spec["containers"][0]["image"].endswith(":next")]

    with shop.at_work():
        release.shell(f"{CHANGE} --wait --set image.tag=next --set transactor.updatePartition=2")
        assert updated() == ["annals-transactor-2"]
        release.shell(f"{CHANGE} --wait --set transactor.updatePartition=0")
        release.settle()
    assert len(updated()) == 3


def test_a_group_shrinks_to_one_and_grows_again(release: Release, shop: Shop) -> None:
    release.shell(f"{CHANGE} --set transactor.replicas=1,transactor.removeMembers=always")
    release.settle()
    release.shell(f"{CHANGE} --set transactor.replicas=3")
    release.settle()
    release.cluster.expect_voters(3)
    shop.write()
    shop.expect_all()


def test_members_that_were_scaled_away_are_taken_out(release: Release, shop: Shop) -> None:
    release.typed(f"{CHANGE} --set transactor.replicas=5")
    release.settle()
    release.shell("kubectl scale statefulset/annals-transactor --replicas=3")
    release.settle()
    release.typed("annals cluster shrink 3")
    release.shell(f"{CHANGE} --set transactor.replicas=3")
    assert release.cluster.annals("cluster", "status").count(":7101") == 3
    shop.write()
    with pytest.raises(AssertionError, match="conflict"):
        release.shell(f"{CHANGE} --set transactor.replicas=5")
    release.shell(f"{CHANGE} --set transactor.replicas=5 --force-conflicts")
    release.settle()
    release.shell(f"{CHANGE} --set transactor.replicas=3")
    release.settle()


def test_a_member_with_a_full_disk_comes_back_on_a_larger_one(release: Release, shop: Shop) -> None:
    name = "annals-transactor-1"
    disk = release.cluster.members[name].volumes["data"]
    command("mount", "-t", "tmpfs", "-o", "size=200m,mode=777", "tmpfs", str(disk))
    release.shell(f"kubectl delete pod {name}")
    release.settle()
    member = release.cluster.members[name]
    subprocess.run(["dd", "if=/dev/zero", f"of={disk}/filling", "bs=4k"], capture_output=True)

    def has_ended() -> bool:
        transact(shop.pod, "shop", f'[{{:db/doc "{"x" * 500_000}"}}]')
        return "DISK_FULL" in member.log("transactor") and not member.probe("readinessProbe")

    wait_for("it ends", has_ended)
    with shop.at_work():
        patch = '{"spec":{"resources":{"requests":{"storage":"40Gi"}}}}'
        release.typed(f"kubectl patch pvc data-annals-transactor-1 -p '{patch}'")
        command("mount", "-o", "remount,size=600m", str(disk))
        wait_for("it is ready", lambda: member.probe("readinessProbe"))
        release.cluster.expect_voters(3)


def test_certificates_are_renewed_without_a_restart(release: Release, shop: Shop) -> None:
    release.settle()
    before = {pod: certificate_end(pod) for pod in (release.cluster.members | release.cluster.peers).values()}
    with shop.at_work():
        release.typed("kubectl delete secret annals-transactor-tls annals-peer-tls annals-admin-tls annals-client-shop")
        release.typed(CHANGE)
        wait_for("all have new ones", lambda: all(certificate_end(pod) != end for pod, end in before.items()))


@pytest.fixture
def bucket(tmp_path: Path) -> Iterator[str]:
    with serve_bucket(GATEWAY, tmp_path) as address:
        yield address


def test_the_store_is_changed_under_load(release: Release, shop: Shop, bucket: str) -> None:
    keys = "--from-literal AWS_ACCESS_KEY_ID=shop --from-literal AWS_SECRET_ACCESS_KEY=secret"
    release.shell(f"kubectl create secret generic bucket {keys}")
    with shop.at_work():
        prepare = f"{CHANGE} --wait --set store.credentialsSecret=bucket,store.region=eu-west-1"
        release.typed(prepare, bucket=f"bucket,store.endpoint=http://{bucket}")
        release.typed("annals store move cluster s3://annals/shop")
        release.typed(f"{CHANGE} --wait --set store.url=s3://annals/shop")
        release.settle()
    assert "shop" in release.cluster.annals("--log-level", "error", "backup", "list", "s3://annals/shop")
