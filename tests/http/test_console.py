"""The files of the console, and the routes that inspect the cluster. client/console tests the console in a browser."""

import gzip
import re
from concurrent.futures import ThreadPoolExecutor

from cluster import Server
from launcher import wait_for

ENDLESS = """[:find (count ?c) :with ?a ?b
              :where [(range 9000) [?a ...]] [(range 9000) [?b ...]] [(range 9000) [?c ...]]
                     [(+ ?a ?b ?c) ?sum] [(< ?sum 0)]]"""


def listed(response, field):
    assert response.status == 200, response
    assert [server["error"] for server in response.json["servers"] if server["error"]] == []
    return [item | {"server": server["id"]} for server in response.json["servers"] for item in server[field]]


def test_the_link_of_the_banner_has_the_key(server):
    (key,) = re.findall(rf"console +{server.web.url}/console/#key=(\S+)", server.banner)
    assert server.web.with_key(key).get("/v1/whoami").status == 200


def test_the_banner_has_no_link_to_a_console_that_is_off(start):
    for mode in ("--memory", "--peers=2"):
        banner = start(mode, "--set=web.console=false").banner
        assert "/v1/docs" in banner and "/console/" not in banner


def test_the_files_need_no_credential_and_are_compressed_and_cached(server):
    web = server.web.with_key(None)
    assert web.get("/console").headers["location"] == "console/"
    page = web.get("/console/")
    assert page.headers["cache-control"] == "no-cache"
    policy = page.headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self'; style-src 'self';")
    names = re.findall(r'(?:src|href)="([^"]*)"', page.text)
    assert len(names) >= 3 and all(name.startswith("./") for name in names)
    for path in (f"/console{name[1:]}" for name in names):
        plain, packed = (web.get(path, headers={"accept-encoding": coding}) for coding in ("gzip;q=0", "br, GZIP"))
        assert (plain.headers["content-encoding"], packed.headers["content-encoding"]) == (None, "gzip")
        assert gzip.decompress(packed.body) == plain.body and "immutable" in packed.headers["cache-control"]
        assert "Accept-Encoding" in packed.headers.get_all("vary")
        assert web.get(path, headers={"if-none-match": packed.headers["etag"]}).status == 304
    assert "MIT" in web.get("/console/licenses.txt").text
    assert {web.get(f"/console/{name}").status for name in ("files.rs", "../v1/whoami", "%2e%2e", "a/")} == {404}


def test_only_the_web_listener_serves_it_and_only_on_request(server, cluster, start):
    for endpoint in (server.main, cluster.web, start("--memory", "--set=web.console=false").web):
        response = endpoint.with_key(None).get("/console/")
        assert response.status == 404 and "web.console" in response.text


def test_a_query_on_another_server_is_shown_and_cancelled_by_those_who_may(cluster):
    name = cluster.create_database()
    owner, stranger = (cluster.create_key("--role", "reader", "--database", name) for _ in range(2))
    first, second = (peer.web for peer in cluster.peers)
    with ThreadPoolExecutor() as pool:
        result = pool.submit(second.with_key(owner).post, f"/v1/databases/{name}/query", json={"query": ENDLESS})
        (query,) = wait_for("the query runs", lambda: listed(first.with_key(owner).get("/v1/queries"), "queries"))
        path = f"/v1/queries/{query['id']}"
        try:
            assert (query["text"], query["server"], query["plan"]) == (ENDLESS, "peer-2", None)
            for method, target in (("GET", "/v1/queries"), ("GET", path), ("DELETE", path)):
                assert listed(first.with_key(stranger).request(method, target), "queries") == []
            wait_for("the plan", lambda: listed(first.get(path), "queries")[0]["plan"])
        finally:
            assert len(listed(first.request("DELETE", path), "queries")) == 1
        assert result.result().json["code"] == "CANCELLED"
    (shape,) = wait_for("its statistics", lambda: listed(first.with_key(owner).get("/v1/query-stats"), "shapes"))
    assert (shape["database"], shape["calls"], shape["errors"]) == (name, 1, 1)
    assert listed(first.with_key(stranger).get("/v1/query-stats"), "shapes") == []
    assert first.get("/v1/queries/xyz").json["code"] == "INVALID_ARGUMENT"


def test_the_status_covers_the_callers_databases_and_survives_the_transactors(tmp_path):
    with Server.cluster(tmp_path) as cluster:
        cluster.create_database(name="visible")
        status = cluster.web.get("/v1/status").json
        (leader,) = status["transactors"]
        assert (status["leader"], status["error"], leader["role"], leader["lag"]) == ("1", None, "leader", 0)
        assert leader["voter"] is True
        assert [peer["id"] for peer in status["peers"]] == ["peer-1", "peer-2"]
        scoped = cluster.web.with_key(cluster.create_key("--role", "reader", "--database", "other"))
        assert [member["lag"] for member in scoped.get("/v1/status").json["transactors"]] == [None]

        cluster.kill("node-1")
        status = cluster.web.get("/v1/status").json
        assert status["leader"] is None and "no transactor" in status["error"]
        assert [(member["endpoint"], member["reachable"], member["voter"]) for member in status["transactors"]] == [
            (leader["endpoint"], False, None)
        ]
        assert [peer["id"] for peer in status["peers"]] == ["peer-1"]
