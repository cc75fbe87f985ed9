"""The web listener: its configuration, TLS and plain text, what it serves, and how it drains."""

import json
import os
import signal
import socket
import ssl
import stat
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path

import pytest

from cluster import Endpoint, Server
from launcher import ANNALS, ENVIRONMENT, IS_LINUX, TIMEOUT_SECONDS, command, run, wait_for
from plugin import program

Start = Callable[..., Server]
MINIMAL = "cluster_id='c'\nlisten='127.0.0.1:0'\ntransactors=['127.0.0.1:1']\ntls={ca='a',cert='b',key='c'}\n"
NO_PROXY = ENVIRONMENT | {"no_proxy": "*"}


def command_lines() -> Iterator[str]:
    """Of all processes. A minimal Linux has no ps."""
    if not IS_LINUX:
        yield from command("ps", "-xww", "-o", "args=").splitlines()
    for file in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            yield file.read_text(errors="replace").replace("\0", " ")


def paste(server: Server) -> dict:
    """Runs the banner's curl line in a shell."""
    program("curl")
    (line,) = [line for line in server.banner.splitlines() if line.lstrip().startswith("curl ")]
    return json.loads(command("sh", "-c", line, env=NO_PROXY))


def issue(directory: Path, name: str, issuer: str | None, *extensions: str) -> None:
    """Writes NAME.pem and NAME.key, as a public CA would: without an Annals identity."""
    words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "60"]
    words += ["-subj", f"/CN={name}", "-out", f"{name}.pem", "-keyout", f"{name}.key"]
    words += ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"] if issuer else []
    words += [word for extension in extensions for word in ("-addext", extension)]
    command(program("openssl"), *words, cwd=directory)


def install(pki: Path, name: str) -> None:
    """Makes NAME the served certificate, saved as a Windows editor would."""
    chain = (pki / f"{name}.pem").read_text() + (pki / "intermediate.pem").read_text()
    (pki / "fullchain.pem").write_text(chain, encoding="utf-8-sig", newline="\r\n")
    (pki / "privkey.pem").write_text((pki / f"{name}.key").read_text(), encoding="utf-8-sig", newline="\r\n")


@pytest.fixture(scope="module")
def pki(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("public-ca")
    issue(directory, "root", None, "keyUsage=critical,keyCertSign")
    issue(directory, "intermediate", "root", "keyUsage=critical,keyCertSign")
    for name in ("first", "second"):
        issue(directory, name, "intermediate", "basicConstraints=CA:FALSE", "subjectAltName=IP:127.0.0.1")
    install(directory, "first")
    return directory


def tls_flags(cert: Path, key: Path) -> list[str]:
    return ["--set", f"web.cert={cert}", "--set", f"web.key={key}"]


@pytest.fixture(scope="module")
def secure(pki: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    flags = tls_flags(pki / "fullchain.pem", pki / "privkey.pem")
    with Server.dev(tmp_path_factory.mktemp("secure"), "--memory", *flags) as server:
        server.web = Endpoint.of(server.web.url, pki / "root.pem").with_key(server.key)
        yield server


def test_the_curl_line_queries_the_sample(server: Server) -> None:
    assert ["Rua Nova", 1989] in paste(server)["result"]
    assert f"{server.web.url}/v1/docs" in server.banner and server.web.with_key(None).get("/v1/docs").status == 200
    assert server.web.with_key(None).get("/v1/databases").status == 401
    assert '"CreateDatabase"' in (server.directory / "audit.log").read_text()
    assert '"CreateDatabase"' not in (server.directory / "dev.log").read_text()


def test_the_key_is_a_private_admin_that_survives_restarts(tmp_path: Path) -> None:
    def key_of(server: Server) -> str:
        return json.loads((server.directory / "web.json").read_text())["key"]

    with Server.dev(tmp_path) as server:
        key = key_of(server)
        assert paste(server) == {"databases": []}
        assert server.web.with_key(key).request("PUT", "/v1/databases/notes").status == 201
        assert "admin-pair" not in server.annals("access", "export")
        assert {stat.S_IMODE((server.directory / name).stat().st_mode) for name in ("web.json", "admin-pair")} == {
            0o600
        }
        assert key.split(":")[1] not in server.log()
    assert not (server.directory / "web.json").exists()
    with Server.dev(tmp_path) as server:
        assert key_of(server) == key and [each["name"] for each in paste(server)["databases"]] == ["notes"]
    (server.directory / "admin-pair").write_text("damaged")
    with Server.dev(tmp_path) as server:
        assert server.web.with_key(key).get("/v1/databases").status == 401
        assert server.web.with_key(key_of(server)).request("DELETE", "/v1/databases/notes").status == 200


def test_every_peer_server_accepts_the_key(start: Start) -> None:
    cluster = start("--peers", "2")
    key = json.loads((cluster.directory / "web.json").read_text())["key"]
    for number, peer in enumerate(cluster.peers):
        assert peer.web.with_key(key).request("PUT", f"/v1/databases/web-{number}").status == 201
    # Other pairs remain writers.
    assert cluster.web.with_key("key:secret").request("PUT", "/v1/databases/web-denied").status == 403
    # Other users can read the arguments of a process.
    is_peer = f"peer-server --config {cluster.directory}"
    lines = [line for line in command_lines() if is_peer in line]
    assert len(lines) == 2 and key.split(":")[1] not in "".join(lines)


def test_without_authentication_only_loopback_names_are_served(start: Start) -> None:
    server = start("--memory", "--no-auth")
    assert "Bearer" not in server.banner and paste(server) == {"databases": []}
    anonymous = server.web.with_key(None)
    assert anonymous.get("/v1/databases", headers={"host": "localhost:1"}).status == 200
    assert anonymous.get("/v1/databases", headers={"host": "rebound.example"}).status in range(400, 500)


def test_it_serves_health_checks_but_neither_metrics_nor_grpc(server: Server, secure: Server) -> None:
    for web in (server.web, secure.web):
        assert [web.with_key(None).get(path).text for path in ("/health", "/livez", "/readyz")] == ["ok"] * 3
        assert web.get("/metrics").status == 404
        grpc = {"content-type": "application/grpc"}
        for path in ("/annals.v1.DatabaseService/ListDatabases", "/grpc.health.v1.Health/Check"):
            assert web.post(path, bytes(5), headers=grpc).status in range(400, 500)


def test_tls_has_its_own_chain_and_asks_for_no_certificate(secure: Server, pki: Path) -> None:
    def handshake(endpoint: Endpoint) -> str:
        return run("openssl", "s_client", "-connect", endpoint.address, "-msg", "-alpn", "h2,http/1.1").stdout.decode()

    assert secure.web.get("/v1/databases").json == {"databases": []}
    assert "CertificateRequest" in handshake(secure.main)
    assert "CertificateRequest" not in (web := handshake(secure.web)) and "ALPN protocol: h2" in web
    assert secure.web.with_certificate(secure.admin_certificate).get("/v1/databases").status == 401
    options = ["--cacert", pki / "root.pem", "--write-out", " %{http_version}", "--oauth2-bearer", secure.key]
    assert command(program("curl"), *options, f"{secure.web.url}/v1/databases", env=NO_PROXY).split()[-1] == "2"
    with closing(secure.web.connect()) as connection:
        expiry = ssl.cert_time_to_seconds(connection.sock.getpeercert()["notAfter"])
    assert secure.peers[0].metric("annals_certificate_end_seconds", certificate="web") == expiry


@pytest.mark.full
def test_a_new_certificate_is_loaded_and_a_broken_one_is_not(secure: Server, pki: Path) -> None:
    def served() -> str:
        with closing(secure.web.connect()) as connection:
            return connection.sock.getpeercert()["subject"][0][0][1]

    (pki / "privkey.pem").write_text((pki / "second.key").read_text())
    wait_for("the reload fails", lambda: secure.peers[0].metric("annals_certificate_reloads_failed_total"))
    assert served() == "first"
    install(pki, "second")
    wait_for("the new certificate is served", lambda: served() == "second")
    assert "does not match the key" in secure.log()


def test_the_wrong_scheme_fails_with_a_reason(server: Server, secure: Server) -> None:
    for endpoint in (secure.web, secure.main):
        response = Endpoint(endpoint.host, endpoint.port).post("/v1/databases/a/query", "x" * 10_000)
        assert (response.status, response.text) == (400, "this port requires TLS; use https://\n")
    with pytest.raises(ssl.SSLError, match=r"WRONG_VERSION_NUMBER|RECORD_LAYER_FAILURE"):
        Endpoint(server.web.host, server.web.port, server.ca).connect()


@pytest.mark.full
def test_only_an_authenticated_connection_may_stay_idle(server: Server) -> None:
    def count() -> float:
        return server.peers[0].metric("annals_clients_cut_off_total", reason="handshake_timeout")

    def status(connection: HTTPConnection, key: str) -> int:
        connection.request("GET", "/v1/databases", headers={"authorization": f"Bearer {key}"})
        response = connection.getresponse()
        response.read()
        return response.status

    before = count()
    with closing(server.web.connect()) as known, closing(server.web.connect()) as anonymous:
        assert status(known, server.key) == 200 and status(anonymous, "a:b") == 401
        with socket.create_connection((server.web.host, server.web.port), TIMEOUT_SECONDS) as silent:
            assert silent.recv(1) == anonymous.sock.recv(1) == b""
        assert status(known, server.key) == 200
    wait_for("it is counted", lambda: count() > before)


def test_http_10_can_tell_a_broken_result_from_a_complete_one(start: Start) -> None:
    server = start("--memory", "--set", "quotas.result_bytes=512KiB")
    database = server.create_database()

    def fetch(limit: int) -> bytes:
        body = json.dumps({"query": f"[:find ?n :where [(range {limit}) [?n ...]]]", "format": "csv"})
        head = f"POST /v1/databases/{database}/query HTTP/1.0\r\nauthorization: Bearer {server.key}\r\n"
        head += f"content-type: application/json\r\ncontent-length: {len(body)}\r\n\r\n"
        with socket.create_connection((server.web.host, server.web.port), TIMEOUT_SECONDS) as connection:
            connection.sendall((head + body).encode())
            return b"".join(iter(lambda: connection.recv(1 << 20), b""))

    complete = fetch(60_000)
    assert b"content-length" not in complete and len(complete.split(b"\r\n\r\n", 1)[1].splitlines()) == 60_001
    with pytest.raises(ConnectionResetError):
        fetch(250_000)


def test_a_drain_finishes_running_requests(cluster: Server) -> None:
    peer, database = cluster.peers[1], cluster.create_database()
    body = json.dumps({"query": "[:find ?i . :where [?e :db/ident ?i] [(= ?i :db/doc)]]"}).encode()
    with ExitStack() as stack:
        running = stack.enter_context(closing(peer.web.connect()))
        headers = {"authorization": f"Bearer {cluster.key}", "content-type": "application/json"}
        headers |= {"content-length": str(len(body)), "expect": "100-continue"}
        running.request("POST", f"/v1/databases/{database}/query", headers=headers)
        # The server asks for the body once the request is running.
        assert running.sock.recv(25, socket.MSG_WAITALL) == b"HTTP/1.1 100 Continue\r\n\r\n"
        stack.callback(peer.stop)
        os.kill(peer.pid, signal.SIGTERM)
        wait_for("it drains", lambda: peer.web.get("/readyz").status == 503)
        assert peer.web.get("/v1/databases").status == 503
        running.send(body)
        response = running.getresponse()
        assert (response.status, json.load(response)["result"]) == (200, "db/doc")
    with pytest.raises(ConnectionRefusedError):
        peer.web.connect()


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ("web.listen='0.0.0.0:1'", "web.allow_plaintext"),
        ("web.listen='[::]:1'", "plain HTTP is not allowed on ::"),
        ("web.listen='7090'", "write HOST:PORT"),
        ("web.listen='http://localhost:7090'", "write HOST:PORT"),
        ("web={listen='0.0.0.0:1', allow_plaintext=true}\nauth.disabled=true", "auth.allow_remote"),
        ("web={listen='0.0.0.0:1', cert='a'}", "web.cert is set, but web.key is not"),
        ("web={cert='a', key='b'}", "web.listen is not"),
        ("http.cors_origins=['https://a.example/']", "ends with a slash"),
        ("http.cors_origins=['https://a.example/app']", "has a path"),
        ("http.cors_origins=['https://A.example:443']", "write https://a.example"),
        ("http.cors_origins=['localhost:5173']", "is not an origin"),
        ("http.cors_origins=['null']", "is not an origin"),
        ("http.cors_origins=['https://*.example']", "http.cors_origin_patterns"),
        ("http.cors_origin_patterns=['(']", "cors_origin_patterns"),
        ("web={listen='0.0.0.0:1', allow_plaintext=true}\nhttp.cors_origins=['http://[::1]:5173', '*']", None),
        ("web={listen='0.0.0.0:1', cert='a', key='b'}\nauth={disabled=true, allow_remote=true}", None),
    ],
)
def test_settings_are_checked(tmp_path: Path, settings: str, message: str | None) -> None:
    (tmp_path / "peer.toml").write_text(MINIMAL + settings)
    done = run(ANNALS, "config", "check", tmp_path / "peer.toml")
    assert done.returncode == (12 if message else 0) and (message or "") in done.stderr.decode(), done.stderr


def test_dev_rejects_an_unusable_listener(tmp_path: Path, pki: Path, server: Server) -> None:
    for flags, message in [
        (["--web", server.web.address], "--web HOST:PORT"),
        (["--web", "0.0.0.0:0"], "web.allow_plaintext"),
        # A name is checked once it is resolved. This one means 0.0.0.0.
        (["--web", "0:0"], "web.allow_plaintext"),
        (tls_flags(pki / "first.pem", pki / "second.key"), "does not match the key"),
        (tls_flags(pki / "first.key", pki / "first.pem"), "contains no certificate"),
    ]:
        done = run(ANNALS, "dev", "--memory", "--listen", "127.0.0.1:0", *flags, cwd=tmp_path)
        assert done.returncode == 12 and message in done.stderr.decode(), done.stderr


@pytest.mark.parametrize(("is_declared", "audience"), [("false", "private"), ("true", "public")])
def test_a_response_is_public_only_if_the_cache_key_has_the_credential(
    start: Start, is_declared: str, audience: str
) -> None:
    keys = ["cache_public=true", "cache_max_age_seconds=60", f"cache_key_has_authorization={is_declared}"]
    server = start("--memory", *(f"--set=http.{key}" for key in keys))
    path = f"/v1/databases/{server.create_database()}"
    database = server.web.get(path).json
    params = {"index": "eavt", "limit": 1, "t": database["t"], "incarnation": database["incarnation"]}
    assert server.web.get(f"{path}/datoms", params=params).headers["cache-control"] == f"{audience}, max-age=60"


def test_the_idle_timeouts_of_the_web_listener_can_be_set(start: Start) -> None:
    server = start("--memory", "--set=web.idle_timeout_seconds=2", "--set=web.anonymous_idle_timeout_seconds=1")
    for headers, seconds in [({}, 1), ({"authorization": f"Bearer {server.key}"}, 2)]:
        with closing(server.web.connect()) as connection:
            began = time.monotonic()
            connection.request("GET", "/v1/databases", headers=headers)
            connection.getresponse().read()
            assert connection.sock.recv(1) == b""
            assert seconds <= time.monotonic() - began < 5
