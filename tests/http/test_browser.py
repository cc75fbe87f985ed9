"""CORS, the change feed and the documentation page in Chromium."""

import base64
import json
import re
import time
from contextlib import ExitStack

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from cluster import Server
from launcher import ROOT, TIMEOUT_SECONDS, Handler, serve
from plugin import program
from test_caching_proxy import nginx

pytestmark = pytest.mark.full

SCHEMA = "[{:db/ident :note/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]"
NUMBERS = "[:find [?n ...] :where [_ :note/number ?n]]"
FETCH = """async ([url, options]) => {
    try {
        const response = await fetch(url, options);
        return {status: response.status, headers: Object.fromEntries(response.headers), json: await response.json()};
    } catch (error) {
        return error.name;
    }
}"""
FOLLOW = """url => new Promise((opened, failed) => {
    const source = new EventSource(url);
    window.received = [];
    source.onmessage = event =>
        received.push([event.lastEventId.split(".")[1], JSON.parse(event.data).datoms.at(-1)[2]]);
    source.onopen = () => opened();
    source.onerror = () => failed(new Error("the feed did not open"));
})"""

FOLLOW_AS_DOCUMENTED = """url => {
    EXAMPLE
    window.received = [];
    follow(url, getToken, ({t, datoms}) => received.push([t, datoms.at(-1)[2]]), () => received.push("resync"));
}"""
# A page on the origin of the API, which can therefore see the proxy's own error responses.
FEED_LOCATIONS = """
location = /page { default_type text/html; return 200 "<!doctype html>"; }
location /v1/ { proxy_pass UPSTREAM; proxy_http_version 1.1; proxy_buffering off; proxy_read_timeout 1h; }
"""
# A server accepts a JWT for this long after its expiry.
JWT_LEEWAY_SECONDS = 30


class Issuer:
    """Signs JWTs for the subject `page`. `settings` make a server accept them."""

    def __init__(self, directory):
        self._key = Ed25519PrivateKey.generate()
        public = self._key.public_key().public_bytes_raw()
        key = {"kty": "OKP", "crv": "Ed25519", "kid": "test", "x": base64url(public)}
        (directory / "jwks.json").write_text(json.dumps({"keys": [key]}))
        self.settings = (
            f'jwt = {{ issuer = "https://id.test", audience = "annals", jwks_file = "{directory}/jwks.json" }}'
        )

    def token(self, accepted_seconds):
        expiry = int(time.time()) + accepted_seconds - JWT_LEEWAY_SECONDS
        claims = {"iss": "https://id.test", "aud": "annals", "sub": "page", "exp": expiry}
        signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": "test"}, claims))
        return f"{signed}.{base64url(self._key.sign(signed.encode()))}"


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class BlankPage(Handler):
    def do_GET(self):
        self.respond(200, b"<!doctype html><title>An application</title>", {"content-type": "text/html"})


@pytest.fixture
def origins():
    """Two origins that serve a blank page."""
    with serve(BlankPage) as first, serve(BlankPage) as second:
        yield first, second


@pytest.fixture
def start_cluster(tmp_path):
    with ExitStack() as stack:
        yield lambda settings: stack.enter_context(Server.cluster(tmp_path / "cluster", settings))


@pytest.fixture(scope="module")
def browser():
    with pytest.importorskip("playwright.sync_api").sync_playwright() as playwright:
        loopback_only = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        yield playwright.chromium.launch(executable_path=program("chromium"), args=loopback_only)


@pytest.fixture
def page(browser):
    with browser.new_context() as context:
        context.set_default_timeout(TIMEOUT_SECONDS * 1000)
        yield context.new_page()


def post(page, url, key, body, **headers):
    headers |= {"authorization": f"Bearer {key}", "content-type": "application/json"}
    return page.evaluate(FETCH, [url, {"method": "POST", "headers": headers, "body": json.dumps(body)}])


def test_only_a_listed_origin_can_use_the_api(start, origins, page):
    server = start("--memory", "--set", f"http.cors_origins={origins[0]}")
    url = f"{server.web.url}/v1/databases/{server.create_database(SCHEMA)}"
    large, key = {"#long": str(2**53 + 1)}, {"idempotency-key": "6f1b0c52-7d0e-4c3a-9a54-2f8e5b1d7c90"}
    page.goto(origins[0])
    assert post(page, f"{url}/transact", server.key, {"data": [{"note/number": large}]}, **key)["json"]["t"] == 2
    read = post(page, f"{url}/query", server.key, {"query": NUMBERS})
    assert (read["json"]["result"], read["headers"]["annals-t"]) == ([large], "2")
    # A script can read errors too.
    assert post(page, f"{url}/query", "wrong", {"query": NUMBERS})["json"]["code"] == "UNAUTHENTICATED"

    page.goto(origins[1])
    assert post(page, f"{url}/transact", server.key, {"data": [{"note/number": 2}]}) == "TypeError"
    assert page.evaluate(FETCH, [f"{server.web.url}/v1/openapi.json", {}]) == "TypeError"
    assert server.web.get(url.removeprefix(server.web.url)).json["t"] == 2


def test_another_origin_cannot_write_to_a_server_without_authentication(start, origins, page):
    server = start("--memory", "--no-auth")
    path = f"/v1/databases/{server.create_database(SCHEMA)}"
    body = json.dumps({"data": [{"note/number": 1}]})
    page.goto(origins[0])
    # A browser sends these types without a preflight, and replaces any other type.
    for media in ("text/plain", "application/x-www-form-urlencoded", "multipart/form-data", "application/json"):
        options = {"method": "POST", "mode": "no-cors", "headers": {"content-type": media}, "body": body}
        page.evaluate(FETCH, [f"{server.web.url}{path}/transact", options])
    assert server.web.get(path).json["t"] == 1


def test_an_event_source_resumes_after_a_restart(start_cluster, origins, page):
    cluster = start_cluster(f'http.cors_origins = ["{origins[0]}"]')
    database, peer = cluster.create_database(SCHEMA), cluster.peers[0]
    page.goto(origins[0])
    page.evaluate(FOLLOW, f"{peer.web.url}/v1/databases/{database}/changes?access_token={cluster.key}")
    cluster.transact(database, "[{:note/number 10}]")
    page.wait_for_function("received.length >= 1")
    peer.kill()
    cluster.transact(database, "[{:note/number 20}] [{:note/number 30}]")
    peer.restart()
    page.wait_for_function("received.length >= 3")
    assert page.evaluate("received") == [["2", 10], ["3", 20], ["4", 30]]


def test_the_manuals_feed_survives_a_restart_behind_nginx_and_an_expired_token(start_cluster, page, tmp_path):
    blocks = re.findall(r"```js\n(.*?)```", (ROOT / "docs/http.md").read_text(), re.DOTALL)
    [example] = [block for block in blocks if "function follow(" in block]
    issuer = Issuer(tmp_path)
    cluster = start_cluster(issuer.settings)
    database, peer = cluster.create_database(SCHEMA), cluster.peers[0]
    cluster.annals(
        "access", "grant", "create", "page", "--principal", "jwt:page", "--role", "reader", "--database", "*"
    )
    lifetime_seconds = 3600

    def commit(number):
        cluster.transact(database, f"[{{:note/number {number}}}]")

    def await_feed_status(status):
        page.wait_for_event("response", lambda response: "/changes" in response.url and response.status == status)

    with nginx(tmp_path, peer.web.url, FEED_LOCATIONS.replace("UPSTREAM", peer.web.url)) as proxy:
        page.expose_function("getToken", lambda: issuer.token(lifetime_seconds))
        page.goto(f"{proxy.url}/page")
        page.evaluate(FOLLOW_AS_DOCUMENTED.replace("EXAMPLE", example), f"/v1/databases/{database}/changes?after=1")
        commit(10)
        page.wait_for_function("received.length >= 1")

        lifetime_seconds = 5
        peer.kill()
        await_feed_status(502)
        commit(20)
        peer.restart()
        page.wait_for_function("received.length >= 2")

        await_feed_status(401)
        commit(30)
        lifetime_seconds = 3600
        page.wait_for_function("received.length >= 3")
        assert page.evaluate("received") == [[2, 10], [3, 20], [4, 30]]


def test_the_examples_work_on_the_documentation_page(start, page):
    server = start("--memory", "--sample")
    requested, errors = [], []
    page.on("request", lambda request: requested.append(request.url))
    page.on("console", lambda message: message.type == "error" and errors.append(message.text))
    page.on("pageerror", errors.append)
    page.goto(f"{server.web.url}/v1/docs")
    page.click(".scheme-container button.authorize")
    page.fill(".auth-container input", server.key)
    page.click(".auth-btn-wrapper button.authorize")
    page.click(".auth-btn-wrapper button.btn-done")
    for name in ("query", "queryByUrl", "pullByUrl", "datomsByUrl", "logByUrl", "transact", "getDatabase"):
        operation = page.locator(f".opblock[id$='-{name}']")
        operation.locator(".opblock-summary-control").click()
        operation.locator(".try-out__btn").click()
        with page.expect_response(lambda response: "/v1/databases/" in response.url) as sent:
            operation.locator("button.execute").click()
        assert sent.value.status == 200, (sent.value.url, sent.value.text())
    assert "Tide Tables" in page.locator(".opblock[id$='-query'] .live-responses-table").inner_text()
    assert ([url for url in requested if not url.startswith(server.web.url)], errors) == ([], [])
