"""The values for key pairs, JWTs and the audit log."""

import base64
import os
import re
from pathlib import Path

import helm_python as helm
import pytest

from chart import WORKLOADS, Object, Objects, render, settings, template, texts
from launcher import ANNALS, command, wait_for
from pods import Cluster, Pod, needs_pods

JWT = {"issuer": "https://login.example/", "audience": "annals"}


def check_settings(objects: Objects, directory: Path) -> None:
    (directory / "peer.toml").write_text(objects.one("ConfigMap", "annals-peer")["data"]["peer.toml"])
    command(ANNALS, "config", "check", directory / "peer.toml")


def files(pod: Object) -> dict[str, tuple[str, str]]:
    """The kind and name of the object behind each file that is selected by its key."""
    return {
        item["path"]: (kind, source["name"])
        for each in pod["spec"]["volumes"][0]["projected"]["sources"]
        for kind, source in each.items()
        for item in source.get("items", [])
    }


def test_defaults_are_left_to_the_server() -> None:
    for part in ("peer", "transactor"):
        assert not settings(render(), part).keys() & {"auth", "jwt", "audit"}


@pytest.mark.parametrize(("value", "kind"), [("jwksConfigMap", "configMap"), ("jwksSecret", "secret")])
def test_only_peer_servers_mount_pairs_and_keys(value: str, kind: str) -> None:
    jwt = JWT | {value: "keys", "caConfigMap": "login"}
    pairs = {"auth": {"pairsSecret": "2026"}, "peer": {"config": {"databases": ["*"]}}}
    objects = render(pairs | {"jwt": jwt, "backup": {"enabled": True}})
    peer, config = template(objects, "peer"), settings(objects)
    paths = [config["auth"]["pairs_file"], config["jwt"]["jwks_file"], config["jwt"]["ca"]]
    assert [files(peer)[path] for path in paths] == [("secret", "2026"), (kind, "keys"), ("configMap", "login")]
    assert [pod for pod in objects.pods() if files(pod).keys() & paths] == [peer]
    assert objects.one("NetworkPolicy", "annals-egress")["spec"]["egress"][2:] == []


def test_each_issuer_has_its_own_files_and_port_on_both_servers() -> None:
    pool = {"name": "pool", "issuer": "pool", "audiences": ["a", "b"], "audienceClaim": "azp", "jwksSecret": "pool"}
    staff = {"name": "staff", "issuer": "https://sso.example:8443", "audience": "a"}
    objects = render({"jwt": JWT | {"jwksSecret": "keys", "issuers": [pool, staff], "onTransactors": True}})
    jwt = settings(objects)["jwt"]
    assert settings(objects, "transactor")["jwt"] == jwt
    expected = {"name": "pool", "issuer": "pool", "audiences": ["a", "b"], "audience_claim": "azp"}
    assert jwt["issuers"] == [expected | {"jwks_file": "jwks-pool.json"}, staff]
    for part in WORKLOADS:
        mounted = files(template(objects, part))
        assert [mounted["jwks.json"], mounted["jwks-pool.json"]] == [("secret", "keys"), ("secret", "pool")]
    assert objects.one("NetworkPolicy", "annals-egress")["spec"]["egress"][2:] == [{"ports": [{"port": 8443}]}]


@pytest.mark.parametrize("text", ["12345", "true", 'a"\n[auth]\ndisabled = true', "é \\ # <{{ .Values }}>"])
def test_text_stays_text(text: str) -> None:
    jwt = {"issuer": text, "audience": text, "subjectClaim": text, "jwksSecret": "keys", "algorithms": ["ES256"]}
    config = settings(render({"jwt": jwt, "auth": {"staleAfterSeconds": 86400}}))
    expected = {"issuer": text, "audience": text, "subject_claim": text, "algorithms": ["ES256"]}
    assert config["jwt"] == expected | {"jwks_file": "jwks.json"}
    assert repr(config["auth"]) == "{'stale_after_ms': 86400000}"


@pytest.mark.parametrize(("given", "level"), [("all", "all"), ("off", "off"), (False, "off")])
def test_the_audit_level_applies_to_both_servers(given: str | bool, level: str) -> None:
    objects = render({"audit": {"level": given}})
    assert settings(objects)["audit"] == settings(objects, "transactor")["audit"] == {"level": level}


@pytest.mark.parametrize(
    ("jwt", "port"),
    [({}, 443), ({"issuer": "https://idp.auth:8443/realms/a"}, 8443), ({"jwksUrl": "https://[::1]:9443/keys"}, 9443)],
)
def test_the_port_of_the_identity_provider_is_open(jwt: Object, port: int) -> None:
    provider = [{"ipBlock": {"cidr": "192.0.2.0/24"}}]
    values = {"jwt": JWT | jwt, "tracing": {"endpoint": "http://otel:4318"}}
    objects = render(values | {"networkPolicy": {"identityProvider": provider}})
    rules = objects.one("NetworkPolicy", "annals-egress")["spec"]["egress"]
    assert rules[2:] == [{"ports": [{"port": 4318}]}, {"ports": [{"port": port}], "to": provider}]


@pytest.mark.parametrize(
    ("values", "why"),
    [
        ({"jwt": {"issuer": "https://login.example"}}, "both jwt.issuer and jwt.audience"),
        ({"jwt": {"jwksSecret": "keys"}}, "both jwt.issuer and jwt.audience"),
        ({"jwt": JWT | {"jwksSecret": "keys", "jwksUrl": "https://a"}}, "only one of"),
        ({"jwt": {"issuers": [{"name": "a", "issuer": "https://a"}]}}, r"jwt.issuers\[a\].audience"),
        ({"jwt": JWT | {"issuer": "login"}}, "https URL"),
        ({"jwt": JWT | {"jwksUrl": "http://a"}}, "jwksUrl"),
        ({"jwt": JWT | {"algorithms": ["HS256"]}}, "algorithms"),
        ({"peer": {"config": {"auth": {"pairs": ["a,b"]}}}}, "use auth.pairsSecret"),
        ({"peer": {"config": {"auth.pairs": ["a,b"]}}}, "use auth.pairsSecret"),
        ({"auth": {"pairsSecret": "pairs"}}, "requires peer.config.databases"),
    ],
)
def test_invalid_values_are_rejected_with_the_reason(values: Object, why: str) -> None:
    with pytest.raises(helm.HelmError, match=why):
        render(values)


def test_only_the_notes_of_an_upgrade_ask_to_finalize() -> None:
    installed, upgraded = (texts(upgrade=upgrade)["annals/templates/NOTES.txt"] for upgrade in (False, True))
    assert "access key create" in installed and "finalize" not in installed and "cluster finalize" in upgraded


def whoami(cluster: Cluster, key: str) -> str:
    """What `annals access whoami` prints in a pod that has only the profile, the CA certificate and this key."""
    spec = render().one("Pod", "annals-test")["spec"]
    ca = {"secret": {"name": "annals-peer-tls", "items": [{"key": "ca.crt", "path": "ca.crt"}]}}
    spec["volumes"][0]["projected"]["sources"] = [ca, {"configMap": {"name": "annals-profile"}}]
    spec["containers"][0]["env"].append({"name": "ANNALS_ACCESS_KEY", "value": key})
    pod = Pod(cluster, f"keyed-{os.urandom(3).hex()}", {"spec": spec | {"terminationGracePeriodSeconds": 1}}, {})
    try:
        return pod.execute("access", "whoami")
    except AssertionError as error:
        return str(error)
    finally:
        pod.stop()


@needs_pods
def test_keys_and_pairs_work_in_pods(tmp_path: Path) -> None:
    data = {"pairs": base64.b64encode(b"shop,first\n").decode()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "pairs"}, "data": data}
    # The issuer is a closed port of the pod itself: a provider that is down must not stop the peer servers.
    values: Object = {
        "transactor": {"replicas": 1},
        "peer": {"replicas": 1, "config": {"databases": ["*"]}},
        "auth": {"pairsSecret": "pairs", "staleAfterSeconds": 60},
        "jwt": JWT | {"issuer": "https://127.0.0.1:1", "algorithms": ["ES256"], "subjectClaim": "email"},
        "audit": {"level": "all"},
    }
    with Cluster(tmp_path) as cluster:
        cluster.apply(Objects([*render(values), secret]))
        (peer,) = cluster.peers.values()
        printed = peer.execute("access", "key", "create", "shop", "--role", "writer", "--database", "shop")
        (key,) = re.findall(r"annals_\w{81}", printed)  # It includes standard error.
        assert "key:shop" in whoami(cluster, key)
        assert "pair:shop" in whoami(cluster, "shop:first")
        data["pairs"] = base64.b64encode(b"shop,second\n").decode()
        peer.project(peer.spec["volumes"][0], peer.volumes["files"])
        wait_for("the new pair is loaded", lambda: "pair:shop" in whoami(cluster, "shop:second"))
        assert "UNAUTHENTICATED" in whoami(cluster, "shop:first")
