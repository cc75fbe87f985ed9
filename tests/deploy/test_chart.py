"""The chart renders complete, secure objects that are valid for each supported Kubernetes version."""

import json
import os
import re
import sys
import tarfile
import tomllib
from functools import cache, lru_cache
from pathlib import Path
from typing import Any
from urllib.request import urlopen
from xml.etree import ElementTree

import helm_python as helm
import kubernetes_validate
import pytest
import yaml

from chart import CHART, RELEASED, WORKLOADS, Object, Objects, containers, render, settings, template
from launcher import ROOT, command

# Otherwise the package parses a megabyte of definitions again for each object.
kubernetes_validate.utils.schema_contents = lru_cache(64)(kubernetes_validate.utils.schema_contents)

OLDEST, NEWEST = "1.28", "1.37"
CUSTOM = {"cert-manager.io", "monitoring.coreos.com", "gateway.networking.k8s.io"}
DIGEST = "sha256:" + 64 * "0"

CASES: dict[str, Object] = {
    "defaults": {},
    "single": {"transactor": {"replicas": 1}, "peer": {"replicas": 1}},
    "seven": {"transactor": {"replicas": 7, "spread": "hard"}, "peer": {"replicas": 9, "spread": "hard"}},
    "cert-manager": {
        "tls": {"mode": "certManager"},
        "clients": [{"name": "shop", "role": "writer", "databases": ["*"]}],
    },
    "own-issuer": {"tls": {"mode": "certManager", "certManager": {"issuerRef": {"name": "db", "kind": "Issuer"}}}},
    "own-certificates": {"tls": {"mode": "existing", "existing": {"transactor": "t", "peer": "p", "admin": "a"}}},
    "bucket": {
        "store": {"url": "s3://annals/db", "credentialsSecret": "bucket"},
        "backup": {"enabled": True, "destination": "s3://annals/backups"},
    },
    "own-bucket": {"store": {"url": "s3://annals/db", "endpoint": "https://minio:9000", "caConfigMap": "minio"}},
    "google": {"store": {"url": "gs://annals/db", "googleKeySecret": "google"}},
    "azure": {"store": {"url": "az://annals/db", "credentialsSecret": "azure"}},
    "shared-folder": {
        "store": {"url": "file:///shared"},
        "extraVolumes": [{"name": "shared", "persistentVolumeClaim": {"claimName": "shared"}}],
        "extraVolumeMounts": [{"name": "shared", "mountPath": "/shared"}],
    },
    "cache-volume": {
        part: {"cache": {"size": "5Gi", "volume": "ephemeral", "storageClass": "a"}} for part in WORKLOADS
    },
    "pod-monitor": {"monitoring": {"podMonitor": {"enabled": True}}},
    "gateway": {"peer": {"hostNames": ["db.example.com"], "route": {"parentRefs": [{"name": "edge"}]}}},
    "http-route": {"web": {"enabled": True, "hostNames": ["db.example.com"], "route": {"parentRefs": [{"name": "a"}]}}},
    "web-balancer": {"web": {"enabled": True, "tlsSecret": "public", "service": {"type": "LoadBalancer"}}},
    "restore": {"backup": {"enabled": True}, "job": {"args": ["restore", "/backups", "shop"], "member": "a-0"}},
    "recovery": {"job": {"args": ["clone", "/member", "/recovery/a"], "member": "a-0", "recovery": True}},
    "relocate": {"job": {"relocate": True}},
    "workload-identity": {
        "store": {"url": "gs://annals/db"},
        "serviceAccount": {"automount": True, "annotations": {"iam.gke.io/gcp-service-account": "a@b"}},
    },
    "backups": {"backup": {"enabled": True, "verify": False, "persistence": {"storageClass": "slow"}}},
    "autoscaled": {"peer": {"autoscaling": {"enabled": True, "maxReplicas": 20}}},
    "monitored": {
        "monitoring": {part: {"enabled": True} for part in ("serviceMonitor", "rules", "dashboard")},
    },
    "openshift": {"podSecurityContext": {"runAsUser": None, "runAsGroup": None, "fsGroup": None}},
    "dual-stack": {"listenHost": "[::]", "peer": {"service": {"trafficDistribution": "PreferClose"}}},
    "air-gapped": {
        "image": {"registry": "registry.local:5000", "digest": DIGEST},
        "imagePullSecrets": [{"name": "registry"}],
    },
    "everything": {
        "transactor": {
            "removeMembers": "always",
            "config": {"raft": {"heartbeat_ms": 400}},
            "nodeSelector": {"disk": "fast"},
            "tolerations": [{"key": "db", "operator": "Exists"}],
            "affinity": {"nodeAffinity": {}},
            "priorityClassName": "db",
            "podLabels": {"team": "data"},
            "podAnnotations": {"team": "data"},
            "persistence": {"storageClass": "fast", "annotations": {"team": "data"}},
        },
        "peer": {
            "hostNames": ["db.example.com"],
            "service": {"type": "LoadBalancer", "annotations": {"a": "b"}, "trafficDistribution": "PreferClose"},
            "cache": {"size": "5Gi"},
            "config": {"databases": ["shop"]},
        },
        "backup": {"enabled": True, "keep": 30},
        "auth": {"pairsSecret": "pairs", "staleAfterSeconds": 60},
        "jwt": {"issuer": "https://login.example/", "audience": "annals", "caConfigMap": "login"},
        "audit": {"level": "writes"},
        "web": {"enabled": True, "hostNames": ["db.example.com"], "ingress": {"enabled": True, "tlsSecret": "public"}},
        "http": {"corsOrigins": ["https://app.example.com"], "cacheMaxAgeSeconds": 60},
        "tracing": {"endpoint": "http://collector.monitoring:4318", "sampleRatio": 0.5},
        "networkPolicy": {"clients": [{"podSelector": {}}], "egress": [{"ports": [{"port": 443}]}]},
        "commonLabels": {"team": "data"},
        "commonAnnotations": {"team": "data"},
        "extraEnv": [{"name": "TZ", "value": "UTC"}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "extraObjects": [
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "more"}},
            "{apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ .Release.Name }}-text'}}",
        ],
    },
}


@pytest.fixture(scope="module")
def rendered() -> dict[str, Objects]:
    return {name: render(values, upgrade=True) for name, values in CASES.items()}


def validate(objects: Objects, version: str) -> None:
    for item in objects:
        if item["apiVersion"].split("/")[0] not in CUSTOM:
            validate_once(json.dumps(item), version)


@cache
def validate_once(item: str, version: str) -> None:
    """Most objects are the same in every case."""
    kubernetes_validate.validate(json.loads(item), version, strict=True)


@pytest.mark.parametrize("name", CASES)
def test_every_case_is_sound_for_the_newest_kubernetes(rendered: dict[str, Objects], name: str) -> None:
    report = helm.lint(CHART, CASES[name], strict=True)
    assert not report["errors"] and not report["messages"]
    validate(rendered[name], NEWEST)


def test_everything_is_valid_for_each_kubernetes_since_the_oldest() -> None:
    for minor in range(int(OLDEST.split(".")[1]), int(NEWEST.split(".")[1])):
        version = f"1.{minor}"
        validate(render(CASES["everything"] | {"kubeVersion": version}, upgrade=True), version)


@pytest.mark.parametrize(
    "values",
    [
        {"replicas": 3},
        {"transactor": {"replicas": 2}},
        {"transactor": {"replica": 3}},
        {"transactor": {"persistence": {"size": 20}}},
        {"peer": {"service": {"type": "External"}}},
        {"tls": {"mode": "none"}},
        {"clusterId": "Über"},
        {"clients": [{"name": "shop", "role": "root"}]},
        {"image": {"digest": "sha256:1"}},
        {"image": {"tag": 1.10}},
        {"image": {"tag": 10**20}},
        {"peer": {"cache": {"size": "5 GB"}}},
        {"backup": {"keep": -1}},
        {"tls": {"mode": "certManager"}, "clients": [{"name": "shop", "role": "reader", "databases": []}]},
        {
            "tls": {"mode": "certManager"},
            "clients": [{"name": "shop", "role": "reader", "databases": ["shop&roles=admin"]}],
        },
    ],
)
def test_mistakes_in_values_are_refused(values: Object) -> None:
    with pytest.raises(helm.HelmError):
        render(values)


@pytest.mark.parametrize(
    ("values", "why"),
    [
        ({"clients": [{"name": "shop"}]}, "needs a role"),
        ({"clients": [{"name": "shop", "role": "reader"}]}, "needs databases"),
        ({"clients": [{"name": "dba", "role": "admin", "databases": ["*"]}]}, "would also manage the cluster"),
        ({"clients": [{"name": "shop", "role": "reader", "databases": ["shop"]}]}, "requires tls.mode=certManager"),
        ({"peer": {"route": {"parentRefs": [{"name": "edge"}]}}}, "requires peer.hostNames"),
        ({"monitoring": {"podMonitor": {"enabled": True}, "serviceMonitor": {"enabled": True}}}, "counted twice"),
        ({"tls": {"mode": "existing"}}, "must name a Secret"),
    ],
)
def test_values_that_do_not_go_together_are_refused_with_the_reason(values: Object, why: str) -> None:
    with pytest.raises(helm.HelmError, match=why):
        render(values)


def test_the_chart_says_what_it_is_and_what_it_needs() -> None:
    about = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert about["apiVersion"] == "v2" and about["kubeVersion"] == f">={OLDEST}.0-0"
    assert about["maintainers"] and ElementTree.fromstring(urlopen(about["icon"]).read()).tag.endswith("svg")
    assert about["appVersion"] == tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def test_the_objects_are_those_of_the_snapshot() -> None:
    """Shows in a commit what a change of templates does. ANNALS_REGENERATE=1 writes it anew."""
    snapshot = Path(__file__).with_name("snapshot.yaml")
    objects = render(CASES["cert-manager"] | {"backup": {"enabled": True}})
    if "ANNALS_REGENERATE" in os.environ:
        snapshot.write_text(yaml.safe_dump_all(objects, default_flow_style=None, width=120))
    assert objects == list(yaml.safe_load_all(snapshot.read_text()))


def test_the_readme_and_the_schema_are_those_of_the_values() -> None:
    command(sys.executable, ROOT / "deploy/helm/document", "--check")


def test_members_found_themselves_on_volumes_of_their_own() -> None:
    for replicas in (1, 3, 5, 7):
        group = render({"transactor": {"replicas": replicas}}).one("StatefulSet", "annals-transactor")["spec"]
        assert group["replicas"] == replicas
        assert group["podManagementPolicy"] == "Parallel" and group["minReadySeconds"] == 10
        assert group["persistentVolumeClaimRetentionPolicy"] == {"whenDeleted": "Retain", "whenScaled": "Retain"}
        assert group["volumeClaimTemplates"][0]["spec"]["accessModes"] == ["ReadWriteOnce"]
    service = render().one("Service", "annals-transactor")["spec"]
    assert service["clusterIP"] == "None" and service["publishNotReadyAddresses"]


@pytest.mark.parametrize("replicas", [1, 5])
def test_each_member_has_an_address_that_outlives_its_pod(replicas: int) -> None:
    services = render({"transactor": {"replicas": replicas}}).of("Service")
    stable = {item["metadata"]["name"]: item["spec"] for item in services if "-stable" in item["metadata"]["name"]}
    assert sorted(stable) == [f"annals-transactor-{ordinal}-stable" for ordinal in range(replicas)]
    for name, spec in stable.items():
        assert spec["selector"]["statefulset.kubernetes.io/pod-name"] == name.removesuffix("-stable")
        assert "clusterIP" not in spec and spec["publishNotReadyAddresses"]


def test_an_installation_needs_no_job() -> None:
    objects = render()
    assert objects.of("Job") == objects.hooks("pre-upgrade").of("Job")
    assert settings(objects, "transactor")["bootstrap"]


def test_growing_changes_no_pod() -> None:
    three, seven = (render({"transactor": {"replicas": replicas}}) for replicas in (3, 7))
    for part in WORKLOADS:
        assert template(three, part) == template(seven, part)


IMMUTABLE = {
    "StatefulSet": ("selector", "serviceName", "volumeClaimTemplates", "podManagementPolicy"),
    "Deployment": ("selector",),
    "Service": ("clusterIP",),
    "PersistentVolumeClaim": ("accessModes", "storageClassName"),
}


def immutable(objects: Objects) -> dict[tuple[str, str, str], Any]:
    return {
        (kind, item["metadata"]["name"], field): item["spec"].get(field)
        for kind, fields in IMMUTABLE.items()
        for item in objects.of(kind)
        for field in fields
    }


def test_values_of_the_released_chart_work_and_change_nothing_that_kubernetes_keeps() -> None:
    changed = {"transactor": CASES["everything"]["transactor"], "backup": {"enabled": True}, "commonLabels": {"a": "b"}}
    for values in ({}, changed):
        assert immutable(render(values, chart=RELEASED)).items() <= immutable(render(values)).items()
    with tarfile.open(RELEASED) as archive:
        text = archive.extractfile("annals/values.yaml")
        assert text and immutable(render(yaml.safe_load(text))) == immutable(render())


def test_pods_are_confined(rendered: dict[str, Objects]) -> None:
    for name, objects in rendered.items():
        for pod in objects.pods():
            spec = pod["spec"]
            assert spec["securityContext"]["runAsNonRoot"] is True
            assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
            assert spec["automountServiceAccountToken"] is (name == "workload-identity")
            assert spec["enableServiceLinks"] is False
            assert not {"hostNetwork", "hostPID", "hostIPC"} & spec.keys()
            assert not [volume for volume in spec["volumes"] if "hostPath" in volume]
            for container in containers(pod):
                context = container["securityContext"]
                assert context["allowPrivilegeEscalation"] is False and context["readOnlyRootFilesystem"] is True
                assert context["capabilities"] == {"drop": ["ALL"]}
                assert container["resources"]["requests"] and container["resources"]["limits"]["memory"]
                assert container["command"] == ["/usr/bin/annals"], "the image has no shell"


def test_secrets_are_files_and_not_in_config_maps(rendered: dict[str, Objects]) -> None:
    for objects in rendered.values():
        assert "PRIVATE KEY" not in str(objects.of("ConfigMap"))
        for pod in objects.pods():
            for container in containers(pod):
                assert not [item for item in container.get("env", []) if "valueFrom" in item]


def test_probes_ask_the_plain_port_and_life_depends_on_nobody() -> None:
    for part in WORKLOADS:
        container = template(render(), part)["spec"]["containers"][0]
        paths = {kind: container[kind]["httpGet"] for kind in ("startupProbe", "livenessProbe", "readinessProbe")}
        assert [probe["path"] for probe in paths.values()] == ["/livez", "/livez", "/readyz"]
        assert {probe["port"] for probe in paths.values()} == {"health"}
        startup = container["startupProbe"]
        assert startup["periodSeconds"] * startup["failureThreshold"] >= 300, "a long log is read at the start"


def test_probes_can_be_changed_field_by_field() -> None:
    for part in WORKLOADS:
        custom = {"readinessProbe": {"failureThreshold": 9}, "livenessProbe": {"tcpSocket": {"port": "health"}}}
        default, changed = (template(render(values), part)["spec"]["containers"][0] for values in ({}, {part: custom}))
        assert changed["readinessProbe"] == default["readinessProbe"] | {"failureThreshold": 9}
        assert "tcpSocket" in changed["livenessProbe"] and "httpGet" not in changed["livenessProbe"]
        assert changed["startupProbe"] == default["startupProbe"]


def seconds(path: str, name: str) -> int:
    """A limit of the program, from its source."""
    found = re.search(rf"const {name}: Duration = Duration::from_secs\((\d+)\)", (ROOT / path).read_text())
    assert found, f"{path} has no {name}"
    return int(found[1])


def test_draining_is_shorter_than_grace() -> None:
    objects = render()
    peer = template(objects, "peer")["spec"]
    delay = peer["containers"][0]["lifecycle"]["preStop"]["sleep"]["seconds"]
    drain = seconds("peer-server/src/server.rs", "DRAIN_LIMIT")
    assert delay + drain + 5 < peer["terminationGracePeriodSeconds"]
    group = template(objects, "transactor")["spec"]
    limits = [seconds("transactor/src/node.rs", name) for name in ("DRAIN_LIMIT", "HAND_OVER_LIMIT")]
    assert sum(limits) + 5 < group["terminationGracePeriodSeconds"]
    old = template(render({"kubeVersion": "1.29"}), "peer")["spec"]
    assert "lifecycle" not in old["containers"][0], "Kubernetes before 1.30 cannot sleep"


def test_budgets_are_for_those_that_are_several() -> None:
    names = [item["metadata"]["name"] for item in render().of("PodDisruptionBudget")]
    assert names == ["annals-peer", "annals-transactor"]
    assert not render(CASES["single"]).of("PodDisruptionBudget")
    for budget in render().of("PodDisruptionBudget"):
        assert (budget["spec"]["maxUnavailable"], budget["spec"]["unhealthyPodEvictionPolicy"]) == (1, "AlwaysAllow")


def test_an_autoscaler_and_the_deployment_do_not_fight() -> None:
    objects = render(CASES["autoscaled"])
    assert "replicas" not in objects.one("Deployment", "annals-peer")["spec"]
    assert objects.one("HorizontalPodAutoscaler", "annals-peer")["spec"]["maxReplicas"] == 20


def test_only_the_release_reaches_the_transactors() -> None:
    policy = render().one("NetworkPolicy", "annals-transactor")["spec"]
    (raft,) = [rule for rule in policy["ingress"] if rule["ports"] == [{"port": "grpc"}]]
    assert raft["from"] == [{"podSelector": {"matchLabels": policy_labels()}}]


def policy_labels() -> dict[str, str]:
    return {"app.kubernetes.io/name": "annals", "app.kubernetes.io/instance": "annals"}


def test_every_object_is_labelled_and_named_for_its_release(rendered: dict[str, Objects]) -> None:
    for item in rendered["defaults"]:
        labels: dict[str, Any] = item["metadata"]["labels"]
        assert policy_labels().items() <= labels.items() and "helm.sh/chart" in labels
        assert item["metadata"]["namespace"] == "db" and item["metadata"]["name"].startswith("annals")


def test_members_leave_before_their_pods_only_where_a_group_shrinks() -> None:
    assert not render(upgrade=True).has("Job", "annals-shrink"), "the cluster knows of no more members"
    job = render({"transactor": {"replicas": 3, "removeMembers": "always"}}).one("Job", "annals-shrink")
    assert job["metadata"]["annotations"]["helm.sh/hook"] == "pre-upgrade"
    assert containers(job["spec"]["template"])[0]["args"] == ["$(MEMBER_4)", "cluster", "shrink", "3"]


def test_hooks_require_no_object_of_the_release(rendered: dict[str, Objects]) -> None:
    """Argo CD runs them before the first sync."""
    for objects in rendered.values():
        hooks = objects.hooks("pre-upgrade")
        assert hooks[0]["metadata"]["name"] == "annals-hook-defaults" and hooks.pods()
        for pod in hooks.pods():
            assert pod["spec"]["serviceAccountName"] == "default" and "priorityClassName" not in pod["spec"]
            (volume,) = pod["spec"]["volumes"]
            sources = volume["projected"]["sources"] + [item for each in containers(pod) for item in each["envFrom"]]
            required = {ref["name"] for source in sources for ref in source.values() if not ref.get("optional")}
            assert required == {"annals-hook-defaults"}


def test_the_upgrade_check_is_on_unless_it_is_disabled() -> None:
    assert render().has("Job", "annals-upgrade-check")
    assert not render({"transactor": {"upgradeCheck": False}}).hooks("pre-upgrade")


def test_cert_manager_gives_each_its_identity() -> None:
    objects = render(CASES["cert-manager"])
    uris = {item["metadata"]["name"]: item["spec"].get("uris") for item in objects.of("Certificate")}
    assert uris["annals-transactor"] == [f"annals://annals/node/node-{number}" for number in range(1, 8)]
    assert uris["annals-client-shop"] == ["annals://annals/client/shop?roles=writer"]
    assert objects.one("Certificate", "annals-peer")["spec"]["privateKey"]["rotationPolicy"] == "Always"
    mounted = {
        source["secret"]["name"]
        for pod in objects.pods()
        for volume in pod["spec"]["volumes"]
        for source in volume.get("projected", {}).get("sources", [])
        if "secret" in source
    }
    assert mounted <= {item["spec"]["secretName"] for item in objects.of("Certificate")}
