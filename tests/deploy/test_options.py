"""A cluster with non-default options: cert-manager, client certificates, a disk cache, IPv6 and Prometheus."""

import json
import math
import shutil
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from chart import CHART, Object, render
from issuer import Issuer
from launcher import wait_for
from pods import DEADLINE, Cluster, needs_pods
from prometheus import scraping, series
from shop import NUMBERS, Shop, client, transact

pytestmark = needs_pods

VALUES: Object = {
    "tls": {"mode": "certManager"},
    "clients": [
        {"name": "shop", "role": "writer", "databases": ["shop"]},
        {"name": "report", "role": "reader", "databases": ["*"]},
    ],
    "listenHost": "[::]" if socket.has_dualstack_ipv6() else "0.0.0.0",
    "transactor": {"config": {"index": {"threshold_bytes": 1 << 16}}},
    "peer": {"cache": {"size": "100Mi"}},
    "live": {"rows": 100},
}
# What stays as it is, or is there too briefly to be seen, while all is well.
STILL = {
    ("Index jobs", "failed"),
    ("Follower lag", "{{node}}"),
    ("Peer server lag", "{{pod}}"),
    ("Reads in flight", "{{pod}}"),
    ("Current leader", "{{pod}}"),
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with Cluster(tmp_path_factory.mktemp("options")) as cluster:
        cluster.apply(Issuer().issue(render(VALUES)))
        yield cluster


@pytest.fixture(scope="module")
def shop(cluster: Cluster) -> Shop:
    return Shop(cluster)


def work(shop: Shop) -> None:
    """Enough for an index job, a query that reads it, and a mistake."""
    transact(shop.pod, "shop", "[" + " ".join(f"{{:order/number {number}}}" for number in range(2000)) + "]")
    shop.read()
    with suppress(AssertionError):
        transact(shop.pod, "shop", '[{:order/number "none"}]')


def watch(shop: Shop, query: str, watchers: ExitStack) -> None:
    """Subscribes to `query` until `watchers` is closed."""
    command = {"name": f"watch-{time.monotonic_ns()}", "args": ["query", "shop", "--watch", query]}
    watchers.callback(shop.pod.start(shop.pod.spec["containers"][0] | command).kill)


def test_a_program_may_do_what_its_entry_says_and_no_more(cluster: Cluster, shop: Shop) -> None:
    cluster.annals("db", "create", "stock")
    shop.expect_all()
    with pytest.raises(AssertionError, match="ROLE_MISSING"):
        shop.read("stock")
    report = client(cluster, "report")
    wait_for("it reads the order", lambda: str(shop.written[0]) in report.execute("query", "shop", NUMBERS))
    with pytest.raises(AssertionError, match="ROLE_MISSING"):
        transact(report, "shop", "[{:order/number 1}]")
    report.stop()


def test_a_peer_keeps_segments_on_its_disk(cluster: Cluster, shop: Shop) -> None:
    def is_cached() -> bool:
        work(shop)
        files = [file for pod in cluster.peers.values() for file in pod.volumes["cache"].rglob("*")]
        return any(file.is_file() and file.stat().st_size > 500 for file in files)

    wait_for("a segment is in the cache", is_cached)


def is_shown(panel: Object, target: Object, since: float) -> bool:
    lines = [{float(value) for _, value in line["values"]} for line in series(target["expr"], since)]
    counts = [len([value for value in line if math.isfinite(value)]) for line in lines]
    moves = panel["type"] == "timeseries" and (panel["title"], target["legendFormat"]) not in STILL
    return max(counts, default=0) > moves


@pytest.mark.skipif(not shutil.which("prometheus"), reason="install Prometheus")
def test_every_panel_has_data(cluster: Cluster, shop: Shop) -> None:
    panels = json.loads((CHART / "files/dashboard.json").read_text())["panels"]
    empty = [(panel, target) for panel in panels for target in panel["targets"]]
    began = time.time()
    with scraping(cluster), ExitStack() as watchers:
        while empty and time.time() < began + DEADLINE:
            if any("annals_live" in target["expr"] for _, target in empty):
                # A new result that changes, and one that exceeds live.rows.
                watch(shop, f"[:find (count ?e) :where [?e :order/number] [(!= ?e {time.time_ns()})]]", watchers)
                watch(shop, NUMBERS, watchers)
            work(shop)
            time.sleep(0.5)
            empty = [(panel, target) for panel, target in empty if not is_shown(panel, target, began)]
    assert not [f"{panel['title']}: {target['expr']}" for panel, target in empty]
