"""Each value for scheduling, networking, monitoring and naming has the expected effect on the objects."""

import re
import tomllib

import pytest

from chart import WORKLOADS, Object, Objects, containers, render, template, texts

OWN = {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "annals", "app.kubernetes.io/instance": "annals"}}}

# OpenShift's DNS pods listen on 5353.
DNS = [{"port": port, "protocol": protocol} for port in (53, 5353) for protocol in ("UDP", "TCP")]


def without_hooks(objects: Objects) -> Objects:
    """Pre-upgrade hooks only connect to the transactors, and mount nothing that may not exist yet."""
    hooks = objects.hooks("pre-upgrade")
    return Objects(item for item in objects if item not in hooks)


def named(items: list[Object]) -> dict[str, Object]:
    return {item["name"]: item for item in items}


def test_a_version_is_tried_on_one_member_and_peers_are_replaced_without_a_gap() -> None:
    objects = render({"transactor": {"updatePartition": 2}})
    assert objects.one("StatefulSet", "annals-transactor")["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 2
    strategy = objects.one("Deployment", "annals-peer")["spec"]["strategy"]
    assert strategy["rollingUpdate"] == {"maxUnavailable": 0, "maxSurge": 1}


def test_peers_are_scaled_by_further_metrics() -> None:
    target = {"type": "AverageValue", "averageValue": "8"}
    running = {"type": "Pods", "pods": {"metric": {"name": "annals_queries_running"}, "target": target}}
    objects = render({"peer": {"autoscaling": {"enabled": True, "metrics": [running]}}})
    processor, further = objects.one("HorizontalPodAutoscaler", "annals-peer")["spec"]["metrics"]
    assert processor["resource"]["name"] == "cpu" and further == running


def test_a_job_binds_the_backup_claim_and_is_replaced_when_it_changes() -> None:
    def jobs(values: Object) -> Objects:
        return without_hooks(render(values)).of("Job")

    backup = {"enabled": True}
    (job,) = jobs({"backup": backup})
    volumes = named(job["spec"]["template"]["spec"]["volumes"])
    assert volumes["backups"]["persistentVolumeClaim"] == {"claimName": "annals-backup"}
    assert jobs({"backup": backup}) == [job]
    assert jobs({"backup": backup, "image": {"tag": "next"}})[0]["metadata"]["name"] != job["metadata"]["name"]
    assert len(jobs({"backup": backup, "fullnameOverride": 50 * "a"})[0]["metadata"]["name"]) <= 63
    for elsewhere in ({"destination": "s3://a/b"}, {"persistence": {"existingClaim": "own"}}):
        assert not jobs({"backup": backup | elsewhere})


@pytest.mark.parametrize(("distribution", "version"), [("PreferClose", "1.31"), ("PreferSameZone", "1.34")])
def test_services_lead_to_named_ports_in_both_families(distribution: str, version: str) -> None:
    service = {"type": "LoadBalancer", "trafficDistribution": distribution}
    objects = render({"peer": {"service": service}, "kubeVersion": version})
    services = {item["metadata"]["name"]: item["spec"] for item in objects.of("Service")}
    headless = {name for name, spec in services.items() if spec.get("clusterIP") == "None"}
    assert headless == {"annals-transactor", "annals-peer-headless"}
    assert service.items() <= services["annals-peer"].items()
    for name, spec in services.items():
        pod = template(objects, name.split("-")[1])
        assert spec["ipFamilyPolicy"] == "PreferDualStack"
        # A StatefulSet adds this label to its pods.
        own_name = {"statefulset.kubernetes.io/pod-name": name.removesuffix("-stable")}
        assert spec["selector"].items() <= (pod["metadata"]["labels"] | own_name).items()
        for port in spec["ports"]:
            # An Azure load balancer takes `http` and `https` as the protocol of its health probe.
            assert port["appProtocol"] in (("http", "https") if name in headless else ("tcp",))
            assert named(containers(pod)[0]["ports"])[port["targetPort"]]["containerPort"] == port["port"]


def test_a_gateway_passes_tls_on_for_names_that_the_certificate_has() -> None:
    assert not render().of("TLSRoute")
    peer = {"hostNames": ["db.example.com"], "route": {"parentRefs": [{"name": "edge"}]}}
    objects = render({"peer": peer, "tls": {"mode": "certManager"}})
    route = objects.one("TLSRoute", "annals-peer")["spec"]
    assert (route["parentRefs"], route["hostnames"]) == ([{"name": "edge"}], ["db.example.com"])
    assert "db.example.com" in objects.one("Certificate", "annals-peer")["spec"]["dnsNames"]
    (backend,) = route["rules"][0]["backendRefs"]
    assert backend["port"] == objects.one("Service", backend["name"])["spec"]["ports"][0]["port"]


def test_pods_are_spread_and_placed() -> None:
    placed = {"nodeSelector": {"disk": "fast"}, "tolerations": [{"operator": "Exists"}], "priorityClassName": "db"}
    for part in WORKLOADS:
        own = {"matchLabels": OWN["podSelector"]["matchLabels"] | {"app.kubernetes.io/component": part}}
        soft = template(render(), part)["spec"]
        spread = {item["topologyKey"]: item["labelSelector"] for item in soft["topologySpreadConstraints"]}
        assert spread == {"topology.kubernetes.io/zone": own, "kubernetes.io/hostname": own}
        assert "affinity" not in soft
        rack = {"maxSkew": 2, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}
        custom = template(render({part: {"topologySpreadConstraints": [rack]}}), part)["spec"]
        assert custom["topologySpreadConstraints"] == [rack | {"labelSelector": own}]
        hard = template(render({part: placed | {"spread": "hard"}}), part)["spec"]
        apart = hard["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert apart == [{"topologyKey": "kubernetes.io/hostname", "labelSelector": own}]
        assert placed.items() <= hard.items()


def test_clients_and_readers_of_metrics_can_be_named() -> None:
    shop, watch = {"podSelector": {"matchLabels": {"app": "shop"}}}, {"namespaceSelector": {"matchLabels": {"a": "b"}}}
    objects = render({"networkPolicy": {"clients": [shop], "monitoring": [watch]}})
    for part, callers in (("peer", [OWN, shop]), ("transactor", [OWN])):
        rules = objects.one("NetworkPolicy", f"annals-{part}")["spec"]["ingress"]
        assert {rule["ports"][0]["port"]: rule["from"] for rule in rules} == {"grpc": callers, "health": [watch]}


def test_an_empty_monitoring_list_admits_no_source() -> None:
    """A rule with an empty `from` would admit every source."""
    objects = render({"networkPolicy": {"monitoring": []}})
    for part in WORKLOADS:
        rules = objects.one("NetworkPolicy", f"annals-{part}")["spec"]["ingress"]
        assert [rule["ports"] for rule in rules] == [[{"port": "grpc"}]]


def test_pods_reach_beyond_the_release_only_for_a_bucket() -> None:
    def beyond(values: Object) -> list[Object]:
        names, own, *others = render(values).one("NetworkPolicy", "annals-egress")["spec"]["egress"]
        assert names == {"ports": DNS} and own["to"] == [OWN]
        return list(others)

    assert beyond({}) == []
    # `annals store move` needs the way before `store.url` is set.
    for values in ({"store": {"region": "eu-west-1"}}, {"backup": {"destination": "s3://a/b"}}):
        assert beyond(values) == [{}]
    https = [{"ports": [{"port": 443}]}]
    assert beyond({"store": {"url": "s3://a/b"}, "networkPolicy": {"egress": https}}) == https


@pytest.mark.parametrize(
    ("endpoint", "port"), [("http://otel.ops:4317", 4317), ("https://otel.example/otlp", 443), ("http://[::1]", 80)]
)
def test_tracing_configures_both_servers_and_opens_the_port_of_the_collector(endpoint: str, port: int) -> None:
    collector = [{"podSelector": {"matchLabels": {"app": "otel"}}}]
    tracing = {"endpoint": endpoint, "protocol": "grpc", "sampleRatio": 0}
    objects = render({"tracing": tracing, "networkPolicy": {"collector": collector}})
    for part in WORKLOADS:
        (text,) = objects.one("ConfigMap", f"annals-{part}")["data"].values()
        expected = {"endpoint": endpoint, "protocol": "grpc", "sample_ratio": 0, "forced_per_second": 100}
        assert tomllib.loads(text)["tracing"] == expected
    rules = objects.one("NetworkPolicy", "annals-egress")["spec"]["egress"]
    assert rules[2:] == [{"ports": [{"port": port}], "to": collector}]


def test_tracing_does_not_close_the_way_to_a_bucket() -> None:
    objects = render({"tracing": {"endpoint": "http://otel:4318"}, "store": {"url": "s3://a/b"}})
    assert objects.one("NetworkPolicy", "annals-egress")["spec"]["egress"][2:] == [{"ports": [{"port": 4318}]}, {}]


def test_pods_are_replaced_for_their_configuration_and_not_for_certificates() -> None:
    # Different arguments, because equal ones are rendered only once.
    first, second, changed = render(), render({}), render({"store": {"url": "s3://a/b"}})
    assert first.one("Secret", "annals-peer-tls")["data"] != second.one("Secret", "annals-peer-tls")["data"]
    for part in WORKLOADS:
        assert template(first, part) == template(second, part)
        assert template(first, part)["metadata"]["annotations"] != template(changed, part)["metadata"]["annotations"]


def test_keys_outlive_the_release_and_those_of_others_are_only_mounted() -> None:
    kept = [secret["metadata"]["annotations"]["helm.sh/resource-policy"] for secret in render().of("Secret")]
    assert kept == 4 * ["keep"]
    objects = render({"tls": {"mode": "existing", "existing": {"transactor": "t", "peer": "p", "admin": "a"}}})
    assert not objects.of("Secret")
    mounted = [pod["spec"]["volumes"][0]["projected"]["sources"][0]["secret"]["name"] for pod in objects.pods()]
    assert mounted == ["t", "p", "a", "a"]


def test_every_pod_has_the_identity_for_a_bucket() -> None:
    role = {"eks.amazonaws.com/role-arn": "annals"}
    values = {"serviceAccount": {"annotations": role}, "store": {"googleKeySecret": "g"}, "backup": {"enabled": True}}
    objects = render(values)
    assert objects.one("ServiceAccount", "annals")["metadata"]["annotations"] == role
    for pod in without_hooks(objects).pods():
        assert pod["spec"]["serviceAccountName"] == "annals"
        (key,) = pod["spec"]["volumes"][0]["projected"]["sources"][-1]["secret"]["items"]
        for container in containers(pod):
            folder = named(container["volumeMounts"])["files"]["mountPath"]
            assert named(container["env"])["GOOGLE_APPLICATION_CREDENTIALS"]["value"] == f"{folder}/{key['path']}"


def test_monitors_are_made_on_request_and_read_each_pod_once() -> None:
    assert not [item for item in render() if "coreos" in item["apiVersion"] or "dashboard" in item["metadata"]["name"]]
    objects = render({"monitoring": {"serviceMonitor": {"enabled": True}}})
    (endpoint,) = objects.one("ServiceMonitor", "annals")["spec"]["endpoints"]
    read = [item["spec"] for item in objects.of("Service") if endpoint["port"] in named(item["spec"]["ports"])]
    assert sorted(spec["selector"]["app.kubernetes.io/component"] for spec in read) == sorted(WORKLOADS)
    objects = render({"monitoring": {"podMonitor": {"enabled": True}}})
    monitor = objects.one("PodMonitor", "annals")["spec"]
    assert monitor["podMetricsEndpoints"] == [endpoint]
    for part in WORKLOADS:
        assert monitor["selector"]["matchLabels"].items() <= template(objects, part)["metadata"]["labels"].items()
        assert endpoint["port"] in named(containers(template(objects, part))[0]["ports"])


def test_old_backups_go_only_on_request_and_after_the_new_one_is_verified() -> None:
    def steps(backup: Object) -> list[str]:
        job = render({"backup": {"enabled": True} | backup}).one("CronJob", "annals-backup")["spec"]
        assert job["concurrencyPolicy"] == "Forbid" and job["jobTemplate"]["spec"]["activeDeadlineSeconds"]
        return [" ".join(container["args"]) for container in containers(job["jobTemplate"]["spec"]["template"])]

    assert steps({}) == ["backup --all /backups", "verify /backups"]
    to = "s3://a/b"
    assert steps({"keep": 7, "destination": to}) == [
        f"backup --all {to}",
        f"verify {to}",
        f"backup prune {to} --keep 7",
    ]


def test_names_labels_and_registry_can_be_overridden_everywhere() -> None:
    team, digest = {"team": "data"}, "sha256:" + 64 * "0"
    values: Object = {
        "fullnameOverride": "ledger",
        "namespaceOverride": "books",
        "commonLabels": team,
        "commonAnnotations": team,
        "global": {"imageRegistry": "mirror.example"},
        "image": {"digest": digest},
        "imagePullSecrets": [{"name": "mirror"}],
        "extraEnv": [{"name": "TZ", "value": "UTC"}],
        "extraVolumes": [{"name": "more", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "more", "mountPath": "/more"}],
        "backup": {"enabled": True},
        "job": {"args": ["status"]},
        "transactor": {"removeMembers": "always"},
        "tls": {"mode": "certManager"},
        "monitoring": {part: {"enabled": True} for part in ("podMonitor", "rules")},
    }
    objects = render(values)
    for item in objects:
        about = item["metadata"]
        assert about["name"].startswith("ledger") and about["namespace"] == "books"
        assert team.items() <= about["labels"].items() and team.items() <= about["annotations"].items()
    assert not re.findall(r"annals-(?:transactor|peer|profile|admin|backup|ca)\b|\.db\.svc", str(objects))
    assert len(objects.pods()) == 8
    for pod in objects.pods():
        assert pod["spec"]["imagePullSecrets"] == [{"name": "mirror"}]
        assert {container["image"] for container in containers(pod)} == {f"mirror.example/annals@{digest}"}
    for pod in without_hooks(objects).pods():
        assert "more" in named(pod["spec"]["volumes"])
        for container in containers(pod):
            assert "TZ" in named(container["env"]) and "more" in named(container["volumeMounts"])


@pytest.mark.parametrize("tag", [0, 1234567, 20270103120000, "0123"])
def test_a_numeric_image_tag_keeps_its_digits(tag: int | str) -> None:
    pods = render({"image": {"tag": tag}}).pods()
    assert {container["image"] for pod in pods for container in containers(pod)} == {f"annals:{tag}"}


def test_further_objects_may_be_templates() -> None:
    text = "{apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ .Release.Name }}-more'}}"
    assert render({"extraObjects": [text]}).one("ConfigMap", "annals-more")


def test_the_notes_name_objects_that_are_there_and_say_how_to_restore() -> None:
    values = {"fullnameOverride": "ledger", "backup": {"enabled": True}, "clients": [{"name": "shop", "role": "admin"}]}
    notes = texts(values)["annals/templates/NOTES.txt"]
    said = set(re.findall(r"ledger-[a-z-]+", notes))
    assert len(said) == 4 and said <= {item["metadata"]["name"] for item in render(values)}
    (arguments,) = re.findall(r"job\.args=\{(restore,.*)\}", notes)
    job = render(values | {"job": {"args": arguments.split(",")}}).one("Job", "ledger-job")["spec"]["template"]
    assert named(job["spec"]["volumes"])["backups"]["persistentVolumeClaim"] == {"claimName": "ledger-backup"}
