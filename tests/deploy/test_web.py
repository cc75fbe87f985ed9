"""The values for the web listener, its Ingress or HTTPRoute, CORS and caching."""

import json
import re
from pathlib import Path
from urllib.request import ProxyHandler, Request, build_opener

import helm_python as helm
import pytest

from chart import Object, render, settings, template, texts
from pods import Cluster, needs_pods
from test_access import check_settings, files

ROUTED = {"enabled": True, "hostNames": ["db.example.com", "*.db.example.com"]}
HTTP = {
    "corsOrigins": ["https://app.example.com", "http://[::1]:5173"],
    "corsOriginPatterns": [r"https://[a-z]{1,9}\.example\.com"],
    "cacheMaxAgeSeconds": 31536000,
    "cachePublic": True,
    "cacheKeyHasAuthorization": True,
    "datahikeAtRoot": True,
}


def test_by_default_nothing_is_opened() -> None:
    objects = render()
    assert not settings(objects).keys() & {"web", "http"}
    assert not objects.has("Service", "annals-web") and "7090" not in json.dumps(objects.of("Deployment"))


def test_plain_http_has_its_own_service() -> None:
    objects = render({"web": {"enabled": True}, "peer": {"service": {"type": "LoadBalancer"}}, "listenHost": "[::]"})
    assert settings(objects)["web"] == {"listen": "[::]:7090", "allow_plaintext": True}
    assert [port["name"] for port in objects.one("Service", "annals-peer")["spec"]["ports"]] == ["grpc"]
    service, pod = objects.one("Service", "annals-web")["spec"], objects.one("Deployment", "annals-peer")["spec"]
    assert service["type"] == "ClusterIP" and service["selector"] == pod["selector"]["matchLabels"]
    assert service["ports"] == [{"name": "web", "port": 7090, "targetPort": "web", "appProtocol": "http"}]
    assert {"name": "web", "containerPort": 7090} in pod["template"]["spec"]["containers"][0]["ports"]


def test_only_peer_servers_mount_the_certificate() -> None:
    pairs = {"auth": {"pairsSecret": "pairs"}, "peer": {"config": {"databases": ["*"]}}}
    objects = render(pairs | {"web": {"enabled": True, "tlsSecret": "2026"}})
    peer = template(objects, "peer")
    assert settings(objects)["web"] == {"listen": "0.0.0.0:7090", "cert": "web.crt", "key": "web.key"}
    assert files(peer)["web.crt"] == files(peer)["web.key"] == ("secret", "2026") and "pairs" in files(peer)
    assert [pod for pod in objects.pods() if "web.key" in files(pod)] == [peer]


def test_an_ingress_without_a_secret_has_tls() -> None:
    found = render({"web": ROUTED | {"ingress": {"enabled": True}}}).one("Ingress", "annals-web")
    assert found["spec"]["tls"] == [{"hosts": ROUTED["hostNames"]}]


def test_an_ingress_routes_every_host_name() -> None:
    ingress = {"enabled": True, "className": "edge", "tlsSecret": "public", "annotations": {"a": "b"}}
    values = {"web": ROUTED | {"ingress": ingress}}
    found = render(values).one("Ingress", "annals-web")
    assert found["metadata"]["annotations"] == {"a": "b"} and found["spec"]["ingressClassName"] == "edge"
    assert found["spec"]["tls"] == [{"hosts": ROUTED["hostNames"], "secretName": "public"}]
    backend = {"service": {"name": "annals-web", "port": {"name": "web"}}}
    paths = {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}
    assert found["spec"]["rules"] == [{"host": host, "http": paths} for host in ("db.example.com", "*.db.example.com")]
    assert "curl https://db.example.com/v1/databases" in texts(values)["annals/templates/NOTES.txt"]


@pytest.mark.parametrize(("given", "timeouts"), [({}, {"timeouts": {"request": "0s"}}), ({"timeout": ""}, {})])
def test_a_route_does_not_end_long_responses(given: Object, timeouts: Object) -> None:
    objects = render({"web": ROUTED | {"route": {"parentRefs": [{"name": "edge"}]} | given}})
    assert objects.one("HTTPRoute", "annals-web")["spec"] == {
        "parentRefs": [{"name": "edge"}],
        "hostnames": ROUTED["hostNames"],
        "rules": [{"backendRefs": [{"name": "annals-web", "port": 7090}]} | timeouts],
    }


def test_the_network_policy_admits_the_proxy_only_to_the_web_listener() -> None:
    def rules(policy: Object) -> Object:
        objects = render({"web": {"enabled": True}, "networkPolicy": policy})
        ingress = objects.one("NetworkPolicy", "annals-peer")["spec"]["ingress"]
        return {rule["ports"][0]["port"]: rule.get("from") for rule in ingress}

    proxy, clients = ({"podSelector": {"matchLabels": {"app": name}}} for name in ("proxy", "shop"))
    assert rules({"clients": [clients]})["web"] is None
    restricted = rules({"clients": [clients], "web": [proxy]})
    assert restricted["web"] == [proxy] and proxy not in restricted["grpc"]


def test_the_server_accepts_the_settings(tmp_path: Path) -> None:
    web = {"enabled": True, "idleTimeoutSeconds": 620, "anonymousIdleTimeoutSeconds": 610, "console": True}
    objects = render({"web": web, "http": HTTP})
    assert settings(objects)["web"]["console"] is True
    assert [settings(objects)["web"][f"{kind}idle_timeout_seconds"] for kind in ("", "anonymous_")] == [620, 610]
    names = ["cors_origins", "cors_origin_patterns", "cache_max_age_seconds", "cache_public"]
    names += ["cache_key_has_authorization", "datahike_at_root"]
    assert settings(objects)["http"] == dict(zip(names, HTTP.values(), strict=True))
    check_settings(objects, tmp_path)


@pytest.mark.parametrize(
    ("values", "why"),
    [
        ({"web": {"console": True}}, "web.console requires"),
        ({"web": {"enabled": True, "ingress": {"enabled": True}}}, "web.hostNames"),
        ({"web": {"hostNames": ["a.example"], "route": {"parentRefs": [{"name": "edge"}]}}}, "web.enabled=true"),
        ({"web": {"enabled": True, "service": {"type": "LoadBalancer"}}}, "requires web.tlsSecret"),
        ({"web": {"enabled": True, "service": {"type": "NodePort"}}}, "requires web.tlsSecret"),
        ({"web": {"hostNames": ["https://a.example"]}}, "hostNames"),
        ({"http": {"corsOrigins": ["https://app.example.com/"]}}, "corsOrigins"),
        ({"peer": {"config": {"auth": {"admin_pairs": ["a,b"]}}}}, "secrets in a ConfigMap"),
    ],
)
def test_invalid_values_are_rejected_with_the_reason(values: Object, why: str) -> None:
    with pytest.raises(helm.HelmError, match=why):
        render(values)


@needs_pods
def test_a_pod_serves_the_http_api(tmp_path: Path) -> None:
    values = {"transactor": {"replicas": 1}, "peer": {"replicas": 1}, "web": {"enabled": True}, "http": HTTP}
    with Cluster(tmp_path) as cluster:
        cluster.apply(render(values))
        (peer,) = cluster.peers.values()
        (key,) = re.findall(r"annals_\w{81}", peer.execute("access", "key", "create", "me", "--role", "admin"))
        headers = {"authorization": f"Bearer {key}", "origin": "https://shop.example.com"}
        request = Request(f"http://{peer.address}:7090/v1/databases/shop", headers=headers, method="PUT")
        with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
            assert json.load(response)["name"] == "shop"
            assert response.headers["access-control-allow-origin"] == "https://shop.example.com"
