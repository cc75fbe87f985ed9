"""CORS, the change feed and the documentation page in Chromium."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from cluster import TIMEOUT_SECONDS, program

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
    source.onmessage = event => received.push([event.lastEventId, JSON.parse(event.data).datoms.at(-1)[2]]);
    source.onopen = () => opened();
    source.onerror = () => failed(new Error("the feed did not open"));
})"""


class BlankPage(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("content-type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>An application</title>")

    def log_message(self, *_):
        pass


@pytest.fixture
def origins():
    """Two origins that serve a blank page."""
    servers = [ThreadingHTTPServer(("127.0.0.1", 0), BlankPage) for _ in range(2)]
    for server in servers:
        threading.Thread(target=server.serve_forever).start()
    yield [f"http://127.0.0.1:{server.server_port}" for server in servers]
    for server in servers:
        server.shutdown()
        server.server_close()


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


def test_an_event_source_resumes_after_a_restart(start, origins, page):
    cluster = start("--peers", "2", "--set", f"http.cors_origins={origins[0]}")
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
