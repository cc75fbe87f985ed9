"""The chart as a dependency of an application's chart, rendered by the Helm command."""

import json
import re
import shutil
from pathlib import Path

import pytest
import yaml

from chart import CHART, Object, Objects, UniqueKeyLoader, containers
from kubernetes import PROGRAMS
from launcher import command

pytestmark = pytest.mark.skipif(not (PROGRAMS / "helm").exists(), reason="install micromamba")


def render_parent(directory: Path, values: Object, condition: str = "annals.enabled") -> Objects:
    shutil.copytree(CHART, directory / "charts/annals", dirs_exist_ok=True)
    dependency = {"name": "annals", "version": "*", "condition": condition}
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (directory / "Chart.yaml").write_text(json.dumps(chart))
    (directory / "values.yaml").write_text(json.dumps(values))
    output = command(PROGRAMS / "helm", "template", "shop", directory)
    return Objects(item for item in yaml.load_all(output, UniqueKeyLoader) if item)


def test_enabled_is_the_condition_of_the_dependency(tmp_path: Path) -> None:
    assert render_parent(tmp_path, {"annals": {"enabled": True}}).has("StatefulSet", "shop-annals-transactor")
    assert not render_parent(tmp_path, {"annals": {"enabled": False}})
    with pytest.raises(AssertionError, match="enabled=false requires"):
        render_parent(tmp_path, {"annals": {"enabled": False}}, condition="")


def test_the_global_registry_and_pull_secrets_reach_every_pod(tmp_path: Path) -> None:
    shared = {"imageRegistry": "mirror.example", "imagePullSecrets": ["a", "b", {"name": "c"}], "unrelated": 1}
    own = {"imagePullSecrets": [{"name": "a"}], "backup": {"enabled": True}, "job": {"args": ["status"]}}
    pods = render_parent(tmp_path, {"global": shared, "annals": own}).pods()
    assert len(pods) == 7
    for pod in pods:
        assert pod["spec"]["imagePullSecrets"] == [{"name": name} for name in "abc"]
        assert all(container["image"].startswith("mirror.example/") for container in containers(pod))


@pytest.mark.parametrize("own", ["", "fast"])
def test_the_global_storage_class_is_the_default_of_every_claim(tmp_path: Path, own: str) -> None:
    values = {
        "transactor": {"persistence": {"storageClass": own}},
        "peer": {"cache": {"size": "1Gi", "volume": "ephemeral", "storageClass": own}},
        "backup": {"enabled": True, "persistence": {"storageClass": own}},
    }
    objects = render_parent(tmp_path, {"global": {"storageClass": "shared"}, "annals": values})
    assert re.findall(r'"storageClassName": "(.*?)"', json.dumps(objects)) == 3 * [own or "shared"]


def test_global_values_can_be_a_dash_and_a_single_secret(tmp_path: Path) -> None:
    objects = render_parent(tmp_path, {"global": {"storageClass": "-", "imagePullSecrets": "a"}})
    assert re.findall(r'"storageClassName": "(.*?)"', json.dumps(objects)) == [""]
    assert {json.dumps(pod["spec"]["imagePullSecrets"]) for pod in objects.pods()} == {'[{"name": "a"}]'}
