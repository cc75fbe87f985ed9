"""A Prometheus server on loopback that scrapes the pods, with the labels that the chart's monitors set."""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from urllib.parse import urlencode

from chart import Object
from launcher import Process
from pods import Cluster, fetch

ADDRESS = "127.0.0.1:9090"
VARIABLES = {"$namespace": "db", "$annals": "annals", "$__rate_interval": "5s"}


@contextmanager
def scraping(cluster: Cluster) -> Iterator[None]:
    targets = [
        {"targets": [f"{pod.address}:7080"], "labels": {"namespace": "db", "annals": "annals", "pod": name}}
        for name, pod in (cluster.members | cluster.peers).items()
    ]
    job = {"job_name": "annals", "scrape_interval": "1s", "static_configs": targets}
    (cluster.folder / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    words = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=series", "--log.level=error"]
    with Process([*words, f"--web.listen-address={ADDRESS}"], cluster.folder / "prometheus.log", cwd=cluster.folder):
        yield


def series(expression: str, since: float) -> list[Object]:
    """What a panel would show, a point a second; nothing while Prometheus starts."""
    for variable, value in VARIABLES.items():
        expression = expression.replace(variable, value)
    asked = urlencode({"query": expression, "start": since, "end": time.time(), "step": 1})
    status, text = fetch(ADDRESS, f"/api/v1/query_range?{asked}")
    return list(json.loads(text)["data"]["result"]) if status == 200 else []
