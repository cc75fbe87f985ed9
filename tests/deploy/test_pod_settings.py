"""Every pod takes its placement, metadata and resources from its section of the values."""

import pytest

from chart import RELEASED, Object, annotations, containers, render

PLACEMENT = ("nodeSelector", "tolerations", "affinity", "priorityClassName")
ALL_PODS: Object = {
    "transactor": {"removeMembers": "always"},
    "peer": {},
    "backup": {"enabled": True},
    "job": {"args": ["status"]},
}


def pod_values(name: str) -> Object:
    term = {"matchExpressions": [{"key": name, "operator": "Exists"}]}
    return {
        "nodeSelector": {name: "pool"},
        "tolerations": [{"key": name, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 8640000}],
        "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}},
        "priorityClassName": name,
        "podLabels": {name: "true", "empty": ""},
        "podAnnotations": {name: "false", "empty": ""},
        "resources": {"limits": {"memory": f"{len(name)}Gi"}},
    }


def configure(*sections: str) -> Object:
    return {name: values | (pod_values(name) if name in sections else {}) for name, values in ALL_PODS.items()}


@pytest.mark.parametrize("operations", ["job", "backup"])
def test_every_pod_has_the_values_of_its_section(operations: str) -> None:
    pods = render(configure("transactor", "peer", "backup", operations)).pods()
    assert len(pods) == 8
    for pod in pods:
        section = pod["metadata"]["labels"]["app.kubernetes.io/component"].replace("operation", operations)
        expected = pod_values(section)
        if section in ("backup", "job"):
            expected["tolerations"] += pod_values("transactor")["tolerations"]
        for key in PLACEMENT:
            assert pod["spec"][key] == expected[key]
        assert expected["podLabels"].items() <= pod["metadata"]["labels"].items()
        assert expected["podAnnotations"].items() <= annotations(pod).items()
        for container in containers(pod):
            assert container["resources"]["limits"] == expected["resources"]["limits"]


@pytest.mark.parametrize("member", ["", "annals-transactor-0"])
def test_earlier_values_keep_their_placement_and_backups_tolerate_the_taints(member: str) -> None:
    values = configure("transactor", "peer")
    values["job"]["member"] = member
    for old, new in zip(render(values, chart=RELEASED).pods(), render(values).pods(), strict=True):
        expected = {"tolerations": values["transactor"]["tolerations"]} | old["spec"]
        for key in PLACEMENT:
            assert new["spec"].get(key) == expected.get(key)


def test_job_placement_does_not_exclude_the_node_of_a_member() -> None:
    values = configure("job")
    values["job"]["member"] = "annals-transactor-0"
    spec = render(values).one("Job", "annals-job")["spec"]["template"]["spec"]
    assert "nodeSelector" not in spec and list(spec["affinity"]) == ["podAffinity"]


def test_labels_override_the_defaults_but_not_the_selectors() -> None:
    part_of, instance = "app.kubernetes.io/part-of", "app.kubernetes.io/instance"
    values = {name: own | {"podLabels": {"team": "pod", instance: "pod"}} for name, own in ALL_PODS.items()}
    values["commonLabels"] = {part_of: "shop", instance: "shop", "team": "all"}
    values["monitoring"] = {"rules": {"enabled": True, "labels": {"team": "rules"}}}
    objects = render(values)
    for item in objects + objects.pods():
        assert {part_of: "shop", instance: "annals"}.items() <= item["metadata"]["labels"].items()
    assert {pod["metadata"]["labels"]["team"] for pod in objects.pods()} == {"pod"}
    assert objects.one("PrometheusRule", "annals")["metadata"]["labels"]["team"] == "rules"
