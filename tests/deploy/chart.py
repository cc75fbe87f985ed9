"""The Helm chart, rendered without a cluster."""

import json
import tomllib
from functools import cache
from pathlib import Path
from typing import Any

import helm_python as helm
import yaml

from launcher import ROOT

CHART = ROOT / "deploy/helm/annals"
APP_VERSION: str = yaml.safe_load((CHART / "Chart.yaml").read_text())["appVersion"]
# The chart of the latest release, as `helm package` made it. A release replaces it.
(RELEASED,) = Path(__file__).with_name("released").glob("annals-*.tgz")
WORKLOADS = {"transactor": "StatefulSet", "peer": "Deployment"}

Object = dict[str, Any]


class Objects(list[Object]):
    """What a release consists of."""

    def of(self, kind: str) -> Objects:
        return Objects(item for item in self if item["kind"] == kind)

    def one(self, kind: str, name: str) -> Object:
        found = [item for item in self.of(kind) if item["metadata"]["name"] == name]
        assert len(found) == 1, f"{len(found)} objects {kind}/{name}"
        return found[0]

    def has(self, kind: str, name: str) -> bool:
        return any(item["metadata"]["name"] == name for item in self.of(kind))

    def hooks(self, event: str) -> Objects:
        """The Helm hooks of an event, in the order in which they run."""
        found = [item for item in self if annotations(item).get("helm.sh/hook") == event]
        return Objects(sorted(found, key=lambda item: int(annotations(item).get("helm.sh/hook-weight", 0))))

    def pods(self) -> list[Object]:
        """The template, with metadata and spec, of everything that starts pods."""
        found = [item["spec"]["template"] for kind in ("StatefulSet", "Deployment", "Job") for item in self.of(kind)]
        found += [item["spec"]["jobTemplate"]["spec"]["template"] for item in self.of("CronJob")]
        return found + self.of("Pod")


class UniqueKeyLoader(yaml.CSafeLoader):
    """Rejects duplicate keys, as Kustomize does."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        mapping = super().construct_mapping(node, deep)
        assert len(mapping) == len(node.value), f"duplicate key in {[key.value for key, _ in node.value]}"
        return mapping


def annotations(item: Object) -> dict[str, str]:
    found: dict[str, str] = item["metadata"].get("annotations", {})
    return found


def texts(values: Object | None = None, *, upgrade: bool = False, chart: Path = CHART) -> dict[str, str]:
    """What each template becomes. Equal arguments give equal certificates, because generating them takes long."""
    return _texts(json.dumps(values), upgrade, chart)


@cache
def _texts(values: str, upgrade: bool, chart: Path) -> dict[str, str]:
    with helm.Chart.load(chart) as loaded:
        return loaded.render(
            json.loads(values), name="annals", namespace="db", is_upgrade=upgrade, is_install=not upgrade
        )


def render(values: Object | None = None, *, upgrade: bool = False, chart: Path = CHART) -> Objects:
    """The objects of release `annals` in the namespace `db`."""
    files = texts(values, upgrade=upgrade, chart=chart)
    manifests = [text for name, text in sorted(files.items()) if name.endswith(".yaml")]
    return Objects(item for text in manifests for item in yaml.load_all(text, UniqueKeyLoader) if item)


def template(objects: Objects, part: str) -> Object:
    found: Object = objects.one(WORKLOADS[part], f"annals-{part}")["spec"]["template"]
    return found


def settings(objects: Objects, part: str = "peer") -> Object:
    return tomllib.loads(objects.one("ConfigMap", f"annals-{part}")["data"][f"{part}.toml"])


def containers(pod: Object) -> list[Object]:
    return [*pod["spec"].get("initContainers", []), *pod["spec"]["containers"]]
