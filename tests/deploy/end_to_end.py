"""The chart on a real cluster, with the commands of the manual as they are printed. See deploy/README.md.

The steps run in file order, and share one release. A selection of them uses the release that an earlier run has left,
or else installs the smallest one, which a step grows if it has to. The upgrade steps need the released chart.
"""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

from application import Application
from chart import APP_VERSION, CHART, RELEASED
from disposable import NAMESPACE, PATIENCE_SECONDS, DisposableCluster, poll
from launcher import ROOT
from release import CHANGE, command_blocks, runbook_blocks
from s3 import serve_bucket

MANUAL = "docs/kubernetes.md"
TAG_BEFORE = os.environ.get("ANNALS_TAG_BEFORE", APP_VERSION)
HOST_ADDRESS = os.environ.get("ANNALS_HOST_ADDRESS", "")
TAINT = "annals-test"
WAIT = f"--wait --timeout {PATIENCE_SECONDS}s"


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> DisposableCluster:
    return DisposableCluster(Path(os.environ["ANNALS_KUBECONFIG"]), tmp_path_factory.mktemp("operator"))


@pytest.fixture(scope="module")
def shop(cluster: DisposableCluster) -> Iterator[Application]:
    if not cluster.get("statefulset/annals-transactor"):
        install(cluster, CHART, APP_VERSION)
    application = Application(cluster)
    yield application
    application.stop()


@pytest.fixture
def three_members(cluster: DisposableCluster, shop: Application) -> None:
    """With one peer server, which leaves more of a small node to the members."""
    scale(cluster, members=3, peers=1)


def install(cluster: DisposableCluster, chart: Path, tag: str) -> None:
    files = [ROOT / "deploy/helm/laptop.yaml", os.environ.get("ANNALS_VALUES")]
    values = [
        # A writer needs `databases`, for which the released chart does not accept `*`.
        "clients[0].name=shop,clients[0].role=admin",
        f"transactor.tolerations[0].key={TAINT},transactor.tolerations[0].operator=Exists",
        # Index jobs run during the steps, so that the servers have segments to cache and to copy.
        "transactor.config.index.threshold_bytes=10000",
        "peer.config.slow_queries.threshold_ms=1",
    ]
    options = f"--set-string image.tag={tag}" + "".join(f" -f '{file}'" for file in files if file)
    cluster.reset()
    cluster.run(f"helm install annals '{chart}' {options} --set '{','.join(values)}' {WAIT}")
    cluster.annals("db create shop")


def scale(cluster: DisposableCluster, members: int, peers: int, chart: Path = CHART) -> None:
    if (len(cluster.pods("transactor")), len(cluster.pods("peer"))) != (members, peers):
        sizes = f"transactor.replicas={members},peer.replicas={peers}"
        cluster.run(f"helm upgrade annals '{chart}' --reuse-values --force-conflicts --set {sizes}")
        cluster.settle()


def pod_ids(cluster: DisposableCluster, component: str = "transactor") -> list[str]:
    return [pod["metadata"]["uid"] for pod in cluster.pods(component).values()]


def volumes(cluster: DisposableCluster) -> list[str]:
    claims = " ".join(f"pvc/data-{pod}" for pod in cluster.pods("transactor"))
    return [claim["spec"]["volumeName"] for claim in cluster.get(claims)]


def charts(cluster: DisposableCluster) -> list[str]:
    """The chart of each transactor, and then of each peer server."""
    pods = cluster.pods("transactor") | cluster.pods("peer")
    return [pod["metadata"]["labels"]["helm.sh/chart"] for pod in pods.values()]


def check_console(cluster: DisposableCluster) -> None:
    (block,) = command_blocks(MANUAL, "The console")
    enable, create_key, forward = block.splitlines()
    cluster.run(enable)
    cluster.settle()
    key = cluster.shell(create_key).strip()
    with cluster.forwarding(forward) as address:
        for path, headers, expected in (
            ("/console/", {}, "<html"),
            ("/v1/databases", {"Authorization": f"Bearer {key}"}, "shop"),
        ):
            with closing(HTTPConnection(address, timeout=PATIENCE_SECONDS)) as connection:
                connection.request("GET", path, headers=headers)
                response = connection.getresponse()
                assert response.status == 200 and expected in response.read().decode()


def check_quick_start(cluster: DisposableCluster, first_line: int = 0) -> None:
    _, quick_start = command_blocks(MANUAL, "Kubernetes")
    *commands, query, result = quick_start.splitlines()[first_line:]
    cluster.run("\n".join(commands))
    assert f"# {cluster.run(query).strip()}" == result


def test_quick_start_and_console(cluster: DisposableCluster) -> None:
    cluster.reset()
    check_quick_start(cluster)
    check_console(cluster)


@pytest.mark.skipif(not HOST_ADDRESS, reason="set ANNALS_HOST_ADDRESS to an address of this host that pods can reach")
def test_change_the_store(cluster: DisposableCluster, tmp_path: Path) -> None:
    """Continues with the release of the quick start."""
    with serve_bucket(HOST_ADDRESS, tmp_path) as address:
        keys = ("AWS_ACCESS_KEY_ID=shop", "AWS_SECRET_ACCESS_KEY=secret", f"AWS_ENDPOINT_URL=http://{address}")
        cluster.shell("kubectl create secret generic bucket" + "".join(f" --from-literal {key}" for key in keys))
        cluster.run(*runbook_blocks("Change the store"))
        cluster.settle()
        check_quick_start(cluster, first_line=-2)
        cluster.shell("kubectl exec -i deploy/annals-peer -- annals transact shop", '[{:note/text "moved"}]')
        assert "shop" in cluster.annals("backup list s3://annals/shop")
        for pod in cluster.pods("transactor") | cluster.pods("peer"):
            assert cluster.metric(pod, 'annals_cache_bytes{tier="disk"}') > 0
    cluster.shell("kubectl delete secret bucket")


def test_uninstalling(cluster: DisposableCluster) -> None:
    for block in command_blocks(MANUAL, "Uninstalling"):
        cluster.run(block)
    assert not cluster.get("all,pvc,secret,networkpolicy")


def test_install_the_released_chart(cluster: DisposableCluster) -> None:
    install(cluster, RELEASED, TAG_BEFORE)


def test_scale_out(cluster: DisposableCluster, shop: Application) -> None:
    with shop.writing():
        scale(cluster, members=3, peers=1, chart=RELEASED)


def test_canary_and_rollback(cluster: DisposableCluster, shop: Application) -> None:
    upgrade, roll_back = runbook_blocks("Upgrade and roll back")[0].replace("VERSION", APP_VERSION).splitlines()
    old = RELEASED.stem
    with shop.writing():
        cluster.run(f"{upgrade} --set transactor.updatePartition=2")
        cluster.settle()
        assert [chart == old for chart in charts(cluster)] == [True, True, False, False]
        cluster.run(roll_back)
        cluster.settle()
        assert set(charts(cluster)) == {old}


def test_upgrade(cluster: DisposableCluster, shop: Application) -> None:
    upgrade, _ = runbook_blocks("Upgrade and roll back")[0].replace("VERSION", APP_VERSION).splitlines()
    certificates = "kubectl get secrets -l app.kubernetes.io/name=annals -o jsonpath={..data}"
    before, old = (cluster.shell(certificates), volumes(cluster)), RELEASED.stem
    assert set(charts(cluster)) == {old}
    with shop.writing():
        cluster.run(upgrade)
        cluster.settle()
        cluster.run(*command_blocks(MANUAL, "Finalizing an upgrade"))
    assert old not in charts(cluster) and (cluster.shell(certificates), volumes(cluster)) == before


def test_reads_reach_every_peer_server(cluster: DisposableCluster, shop: Application) -> None:
    scale(cluster, members=len(cluster.pods("transactor")), peers=2)
    peers = cluster.pods("peer")
    before = {peer: cluster.metric(peer, "annals_query_rows_total") for peer in peers}

    def are_spread() -> bool:
        reads = [cluster.metric(peer, "annals_query_rows_total") - before[peer] for peer in peers]
        print(f"reads by peer server: {reads}")
        return sum(reads) >= 200 and min(reads) >= sum(reads) / 4

    shop.call("load", dbs=["shop"], query="[:find (count ?e) :where [?e :db/ident]]", clients=1, tasks=4)
    poll("each peer server has a quarter of one client's reads", are_spread)
    assert len(peers) == 2 and list(shop.call("load_counts", stop=True)) == ["ok"]
    cluster.run(*runbook_blocks("From a latency alert to the query"))


@pytest.mark.usefixtures("shop")
def test_doctor_passes_in_healthy_pods(cluster: DisposableCluster) -> None:
    cluster.run(*runbook_blocks("Check a pod"))


def test_drain(cluster: DisposableCluster, shop: Application) -> None:
    """Members may have to wait for their node, which can be the only one, so it returns before the drain has ended."""
    scale(cluster, members=3, peers=2)
    node = cluster.pods("transactor")["annals-transactor-0"]["spec"]["nodeName"]
    drain, uncordon = runbook_blocks("Drain a node")[0].replace("NODE", node).splitlines()
    local = cluster.get(f"pods -l app.kubernetes.io/name=annals --field-selector spec.nodeName={node}")
    evicted = {pod["metadata"]["uid"] for pod in local}

    def servers() -> set[str]:
        return {*pod_ids(cluster), *pod_ids(cluster, "peer")}

    members = set(pod_ids(cluster))
    with shop.writing(), cluster.background(f"{drain} --pod-selector app.kubernetes.io/name=annals"):
        try:
            poll("a member is evicted", lambda: members - servers())
            shop.await_writes()
            if any("nodeName" not in pod["spec"] for pod in cluster.pods("transactor").values()):
                assert len(members - servers()) == 1, "the disruption budget protects the others"
                with pytest.raises(AssertionError, match="only 2 of 3 pods"):
                    cluster.run(CHANGE)
                cluster.run(f"{runbook_blocks('Upgrade and roll back')[1].strip()} --dry-run=server")
        finally:
            cluster.run(uncordon)
        poll("all servers of the node are evicted", lambda: not evicted & servers())
        cluster.settle()


@pytest.mark.usefixtures("three_members")
def test_replace_a_volume(cluster: DisposableCluster, shop: Application) -> None:
    before = volumes(cluster)
    with shop.writing():
        cluster.run(runbook_blocks("Replace a machine or a disk")[1])
        cluster.settle()
    assert [old == new for old, new in zip(before, volumes(cluster), strict=True)] == [True, False, True]


@contextmanager
def tainted_nodes(cluster: DisposableCluster) -> Iterator[None]:
    cluster.run(f"kubectl taint nodes --all --overwrite {TAINT}:NoSchedule")
    try:
        yield
    finally:
        cluster.run(f"kubectl taint nodes --all {TAINT}-")


def test_backup_restore_and_helm_test_on_tainted_nodes(cluster: DisposableCluster, shop: Application) -> None:
    shop.check()
    with tainted_nodes(cluster):
        cluster.run(*command_blocks(MANUAL, "Backups"))
        cluster.run(*runbook_blocks("AnnalsBackupOld"))
        cluster.run(
            f"kubectl wait --for=jsonpath='{{.status.conditions[0].type}}' job/now --timeout={PATIENCE_SECONDS}s"
        )
        cluster.run("kubectl logs job/now --all-containers")
        cluster.run("kubectl wait --for=condition=complete job/now && kubectl delete job now")
        assert "shop-restored" in cluster.run(*runbook_blocks("Restore"))
        cluster.run("helm test annals")
    poll("the restored database has every order", lambda: set(shop.read("shop-restored")) >= shop.acknowledged)


def test_renew_certificates(cluster: DisposableCluster, shop: Application) -> None:
    def expiry(pod: str) -> float:
        return cluster.metric(pod, 'annals_certificate_end_seconds{certificate="own"}')

    pods = pod_ids(cluster) + pod_ids(cluster, "peer")
    before = {pod: expiry(pod) for pod in cluster.pods("transactor") | cluster.pods("peer")}
    with shop.writing():
        cluster.run(*runbook_blocks("Renew certificates"))
        poll("every server has a new certificate", lambda: all(expiry(pod) > end for pod, end in before.items()))
    assert pod_ids(cluster) + pod_ids(cluster, "peer") == pods


@pytest.mark.usefixtures("three_members")
def test_larger_volumes(cluster: DisposableCluster, shop: Application) -> None:
    expand, recreate = runbook_blocks("Disk full")
    (claim,) = cluster.get("pvc/data-annals-transactor-1")
    (storage_class,) = cluster.get(f"storageclass/{claim['spec']['storageClassName']}")
    pods = pod_ids(cluster)
    with shop.writing():
        if storage_class.get("allowVolumeExpansion"):
            cluster.run(expand)
        cluster.run(recreate)
        cluster.settle()
    assert pod_ids(cluster) == pods


@pytest.mark.usefixtures("three_members")
def test_grow_and_shrink(cluster: DisposableCluster, shop: Application) -> None:
    (block,) = runbook_blocks("Grow and shrink")
    with shop.writing():
        for line, voters in zip(block.splitlines(), (5, 3), strict=True):
            cluster.run(line)
            cluster.settle()
            assert len(cluster.status()["members"]) == voters


@pytest.mark.usefixtures("three_members")
def test_diverged_member(cluster: DisposableCluster, shop: Application) -> None:
    """The member has not diverged. tests/recovery covers the clone of one that has."""
    replace, inspect = runbook_blocks("A diverged member on Kubernetes")
    before, written = volumes(cluster), set(shop.acknowledged)
    with shop.writing():
        assert "is in /recovery/diverged" in cluster.run(replace)
        cluster.settle()
    assert [old == new for old, new in zip(before, volumes(cluster), strict=True)] == [True, False, True]
    cluster.run(inspect)
    poll("the clone has the earlier orders", lambda: set(shop.read("shop-diverged")) >= written)


@pytest.mark.usefixtures("three_members")
def test_lost_quorum(cluster: DisposableCluster, shop: Application) -> None:
    """The runbook itself deletes the other volumes. As the leader, the survivor has every acknowledged write."""
    clone, restore, clean_up = runbook_blocks("Lost quorum on Kubernetes")
    if cluster.status()["leader_id"] != 1:
        # On a slow node, the command can time out although the transfer succeeds.
        cluster.annals("cluster transfer 1 || true")
        poll("node 1 leads", lambda: cluster.status()["leader_id"] == 1)
    cluster.annals("access key create till --role reader --database shop")
    shop.check()
    before, rules = volumes(cluster), cluster.annals("access export")
    assert "shop up to t" in cluster.run(clone)
    cluster.run(restore)
    cluster.settle()
    assert not set(before) & set(volumes(cluster)) and cluster.annals("access export") == rules
    shop.check()
    cluster.run(clean_up)


def test_move_to_another_namespace_and_name(cluster: DisposableCluster, shop: Application) -> None:
    stop, transfer, relocate, install_again = runbook_blocks("A move on Kubernetes")
    assert not cluster.get("namespace/prod"), "the runbook creates the namespace prod"
    before = volumes(cluster)
    cluster.run(stop)
    try:
        cluster.run(transfer)
    finally:
        cluster.adopt("prod")
    assert cluster.run(relocate).count("relocated node") == len(before)
    cluster.run(install_again)
    cluster.enter("prod")
    cluster.prefix = "ledger-annals"
    cluster.settle()
    assert volumes(cluster) == before

    # The application stays in its namespace and keeps its certificate.
    (profile,) = cluster.get("configmap/ledger-annals-profile")
    cluster.enter(NAMESPACE)
    cluster.shell("kubectl create configmap moved --from-file=profile.toml=/dev/stdin", profile["data"]["profile.toml"])
    shop.restart("moved")
    shop.check()
