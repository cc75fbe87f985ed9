"""`annals server`, which starts from the config.edn of Datahike's server."""

import re
import socket
from contextlib import contextmanager

import pytest

from cluster import Endpoint
from datahike import Client, edn, to_edn
from launcher import ANNALS, Process, run

TOKEN = "any string, even: annals_x"
NAMES = edn("[:find ?name :where [_ :name ?name]]")


@contextmanager
def serve(directory, config, *flags):
    """Yields the endpoint and the banner of a server. Its log is `directory / "log"`."""
    (directory / "config.edn").write_bytes(config)
    with Process(
        [ANNALS, "server", "config.edn", "--data", "data", *flags], directory / "log", cwd=directory
    ) as process:
        banner = process.await_line("Press Ctrl-C")
        yield Endpoint.of(re.search(r"url +(\S+)", banner)[1], directory / "data/pki/ca.pem"), banner
        process.stop()


def is_allowed(endpoint, origin):
    headers = {"origin": origin, "access-control-request-method": "POST", "access-control-request-headers": "token"}
    return endpoint.request("OPTIONS", "/q", headers=headers).headers["access-control-allow-origin"] == origin


def test_a_server_with_a_token(tmp_path):
    config = f"""\ufeff;; The shop's server\r
        {{:port 0 :level :debug :token "{TOKEN}" ; secret\r
         :join? false :cach 1 :cache {{:get {{:max-age 3600}}}}\r
         :access-control-allow-origin [#"https://\\w{{1,8}}\\.example" #"http://localhost:8080"]}}\r\n"""
    with serve(tmp_path, config.encode()) as (endpoint, _):
        client = Client(endpoint.with_key(TOKEN), prefix="")
        conn = client.create('{:schema-flexibility :read :initial-tx [{:name "Ann"}]}')
        db = client.call("db", conn)
        client.run('[(is (at (d/metrics current) :count) 2) (d/transact conn [{:name "Bob"}])]')
        headers = {"content-type": "application/edn", "token": TOKEN}
        assert endpoint.post("/db", to_edn([conn]), headers=headers).status == 200
        for token in (None, "wrong", TOKEN[:-1]):
            response = Client(endpoint.with_key(token), prefix="").send("db", conn)
            assert response.status == 401 and "the token is missing or not valid" in response.text

        for in_url in (False, True):
            response = Client(client.endpoint, prefix="", in_url=in_url).send("q", NAMES, db)
            assert response.headers["cache-control"] == "private, max-age=3600"
            assert "Authorization" in response.headers["vary"] and "Token" in response.headers["vary"]
        uncached = [
            client.send("q", NAMES, conn),
            client.send("q", NAMES, [[1, edn(":name"), "Cid"]]),
            client.send("q", NAMES, db, headers={"no-return-value": "true"}),
            endpoint.request("GET", "/q", to_edn([NAMES, db]), headers=headers),
            endpoint.post("/q?args-id=1", to_edn([NAMES, db]), headers=headers),
        ]
        assert [(r.status, "max-age" in r.headers["cache-control"]) for r in uncached] == [(200, False)] * 5

        origins = ["https://app.example", "https://app.example.evil", "http://localhost"]
        assert [is_allowed(endpoint, origin) for origin in origins] == [True, False, False]
        assert endpoint.get("/swagger.json").json["basePath"] == "/"
        for page in ("/", "/swagger"):
            for file in re.findall(r'(?:src|href)="(/[^"]+)"', endpoint.get(page).text) or ["/missing"]:
                assert endpoint.get(file).status == 200, file
    log = (tmp_path / "log").read_text()
    assert "line 3, column 10: the key :join? is not supported" in log and "did you mean :cache?" in log
    assert "DEBUG" in log and TOKEN not in log

    # The same data with another token, over TLS.
    (tmp_path / "log").unlink()
    tls = ["--cert", str(tmp_path / "data/pki/peer-1.pem"), "--key", str(tmp_path / "data/pki/peer-1.key")]
    with serve(tmp_path, '{:port 0 :token "new" :level :warn}'.encode("utf-16"), *tls) as (endpoint, _):
        client = Client(endpoint.with_key("new"), prefix="")
        assert endpoint.url.startswith("https://")
        assert (client.call("q", NAMES, db), client.call("q", NAMES, conn)) == ({("Ann",)}, {("Ann",), ("Bob",)})
        assert "max-age" not in client.send("q", NAMES, db).headers["cache-control"]
        assert Client(endpoint.with_key(TOKEN), prefix="").send("db", conn).status == 401
    assert "INFO" not in (tmp_path / "log").read_text()


def test_dev_mode_accepts_any_token_and_warns(tmp_path):
    with serve(tmp_path, b'{:port 0 :host "localhost" :dev-mode true :token "right"}') as (endpoint, banner):
        for token in ("right", "wrong", None):
            Client(endpoint.with_key(token), prefix="").create()
        origins = ["http://localhost", "http://localhost:8080", "http://localhost:3000"]
        assert [is_allowed(endpoint, origin) for origin in origins] == [True, True, False]
    assert "WARNING" in banner and "AUTHENTICATION IS DISABLED" in (tmp_path / "log").read_text()


def test_without_authentication_a_token_is_checked_only_if_it_names_a_pair(tmp_path):
    pair = ["--set", "peer-server.auth.pairs=datahike,a-long-enough-secret"]
    with serve(tmp_path, b"{:port 0 :dev-mode true}", *pair) as (endpoint, _):
        conn = Client(endpoint.with_key("any:thing"), prefix="").create()
        for token in ("datahike:a-long-enough-secret", "datahike:wrong"):
            client = Client(endpoint.with_key(None), prefix="")
            sent = [client.send("db", conn, headers={"authorization": f"{s} {token}"}) for s in ("token", "Bearer")]
            assert [response.status for response in sent] == [401 if "wrong" in token else 200] * 2


@pytest.mark.parametrize(
    ("config", "words"),
    [
        ("{:port 0}", "neither :token nor :dev-mode"),
        ('{:port 0 :token " "}', ":token must be a string that is not blank"),
        ("{:port 0 :token hunter2}", "line 1, column 17: :token must be"),
        ("{:port 0\n :token 2hunter2}", "line 2, column 9: invalid EDN"),
        ('{:port "4444" :token "hunter2"}', ":port must be a number"),
        ('{:port 0 :token "hunter2" :level :loud}', ":level must be :trace"),
        ('{:port 0 :token "hunter2" :cache {:max-age 1}}', "{:get {:max-age SECONDS}}"),
        ('{:port 0 :token "hunter2" :access-control-allow-origin [#"("]}', "cors_origin_patterns"),
        ('{:port 0 :token "hunter2" :host "0.0.0.0"}', "--allow-plaintext"),
        ('{:port 0 :dev-mode true :host "0.0.0.0"}', "--allow-remote"),
        ('{:port TAKEN :token "hunter2"}', "change :port"),
        ("[]", "expected one map"),
        ("", "the file is empty"),
    ],
)
def test_an_invalid_file_is_explained_without_its_token(tmp_path, config, words):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        (tmp_path / "config.edn").write_text(config.replace("TAKEN", str(taken.getsockname()[1])))
        done = run(ANNALS, "server", "config.edn", cwd=tmp_path)
    assert done.returncode != 0 and words in done.stderr.decode() and b"hunter2" not in done.stderr, done.stderr
