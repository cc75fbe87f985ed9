"""nginx as a shared cache in front of the web listener, with callers that may see different facts."""

import json
from collections import Counter
from contextlib import closing, contextmanager
from urllib.parse import urlencode

import pytest

from cluster import Endpoint
from launcher import Process, reserve_address
from plugin import program

pytestmark = pytest.mark.full

SCHEMA = """[{:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
             {:db/ident :doc/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
             {:db/ident :doc/of-tenant? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}]"""
DOCUMENTS = '[{:doc/tenant "acme" :doc/title "Anvils"} {:doc/tenant "globex" :doc/title "Globes"}]'
TITLES = "[:find [?title ...] :where [_ :doc/title ?title]]"
PATH = "/v1/databases/docs/query"
CACHEABLE = ["--set", "http.cache_max_age_seconds=3600"]
UNDECLARED = [*CACHEABLE, "--set", "http.cache_public=true"]
PUBLIC = [*UNDECLARED, "--set", "http.cache_key_has_authorization=true"]
# The default cache key is the URL alone, so only the server's headers keep callers apart.
CONFIGURATION = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    proxy_cache_path cache keys_zone=cache:1m;
    server {
        listen LISTEN;
        keepalive_requests 100000;
        LOCATIONS
        location / {
            proxy_pass UPSTREAM;
            proxy_http_version 1.1;
            proxy_cache cache;
            proxy_cache_revalidate on;
            add_header x-cache $upstream_cache_status always;
        }
    }
}
"""


@contextmanager
def nginx(directory, upstream, locations=""):
    proxy = Endpoint.of(f"http://{reserve_address()}")
    text = CONFIGURATION.replace("LISTEN", proxy.address).replace("UPSTREAM", upstream)
    (directory / "nginx.conf").write_text(text.replace("LOCATIONS", locations))
    with Process(
        [program("nginx"), "-p", directory, "-c", "nginx.conf", "-e", "stderr"], directory / "nginx.log"
    ) as process:
        process.await_port(proxy.address)
        yield proxy


@pytest.fixture
def proxied(request, start, tmp_path):
    """A server with the flags of the parameter, and its proxy as seen by the tenants acme and globex."""
    server = start("--memory", *getattr(request, "param", PUBLIC))
    server.create_database(SCHEMA, DOCUMENTS, name="docs")
    policy = ["--role", "reader", "--database", "docs", "--read-policy", "(doc/of-tenant? ?e ?claim/tenant)"]
    keys = [server.create_key(*policy, "--claim", f"tenant={name}", name=name) for name in ("acme", "globex")]
    with nginx(tmp_path, server.web.url) as proxy:
        yield server, *map(proxy.with_key, keys)


def pinned(server):
    database = server.web.get("/v1/databases/docs").json
    return {"t": database["t"], "incarnation": database["incarnation"]}


def titles(caller, **params):
    response = caller.get(PATH, params={"query": TITLES, **params})
    assert response.status == 200, response
    return sorted(response.json["result"]), response.headers["x-cache"]


@pytest.mark.parametrize(
    ("proxied", "repeated"),
    [([], "MISS"), (CACHEABLE, "MISS"), (UNDECLARED, "MISS"), (PUBLIC, "HIT")],
    indirect=["proxied"],
)
def test_callers_never_share_a_response(proxied, repeated):
    server, acme, globex = proxied
    basis = pinned(server)
    for outcome in ("MISS", repeated):
        assert titles(acme, **basis) == (["Anvils"], outcome)
        assert titles(globex, **basis) == (["Globes"], outcome)
        assert titles(acme.with_key(server.key), **basis) == (["Anvils", "Globes"], outcome)
        for stranger in (None, "wrong"):
            assert acme.with_key(stranger).get(PATH, params={"query": TITLES, **basis}).status == 401
    as_csv = acme.get(PATH, params={"query": TITLES, **basis}, headers={"accept": "text/csv"})
    assert as_csv.text.splitlines() == ["?title", "Anvils"]


def test_the_etag_of_one_caller_does_not_validate_for_another(proxied):
    server, acme, globex = proxied
    for params in ({"query": TITLES}, {"query": TITLES, **pinned(server)}):
        headers = {"if-none-match": acme.get(PATH, params=params).headers["etag"]}
        assert globex.get(PATH, params=params, headers=headers).json["result"] == ["Globes"]


def test_nothing_is_stale_after_a_transaction_or_a_recreated_database(proxied):
    server, acme, _ = proxied
    before = pinned(server)
    unpinned = [{}, {"min_t": 2}, {"t": 2}, {"as_of": 2}]
    for params in [before, *unpinned] * 2:
        assert titles(acme, **params)[0] == ["Anvils"]

    server.transact("docs", '[{:doc/tenant "acme" :doc/title "Rockets"}]')
    assert titles(acme)[0] == titles(acme, **pinned(server))[0] == ["Anvils", "Rockets"]
    assert titles(acme, **before) == (["Anvils"], "HIT")

    assert server.web.request("DELETE", "/v1/databases/docs").status == 200
    server.create_database(SCHEMA, DOCUMENTS.replace("Anvils", "Magnets"), name="docs")
    assert pinned(server)["t"] == before["t"]
    for params in [pinned(server), *unpinned]:
        assert titles(acme, **params)[0] == ["Magnets"]


def test_ten_thousand_repeated_reads_reach_the_server_once_each(proxied):
    server, acme, globex = proxied
    basis, outcomes = pinned(server), Counter()
    paths = [f"{PATH}?{urlencode({'query': TITLES, 'limit': limit, **basis})}" for limit in range(1, 11)]
    with closing(acme.connect()) as connection:
        for path in paths * 500:
            for caller, title in [(acme, "Anvils"), (globex, "Globes")]:
                connection.request("GET", path, headers={"authorization": f"Bearer {caller.key}"})
                response = connection.getresponse()
                assert json.load(response)["result"] == [title]
                outcomes[response.headers["x-cache"]] += 1
    assert outcomes == {"MISS": 20, "HIT": 9980}
    assert server.peers[0].metric("annals_calls_total", method="v1/query") == 20
