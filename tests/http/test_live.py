"""The WebSocket of live queries, with an independent client: directly, with TLS, and through the manual's nginx."""

import re
import ssl

import pytest

from launcher import ROOT, TIMEOUT_SECONDS
from test_caching_proxy import nginx

pytestmark = pytest.mark.full

QUERY = "[:find ?doc :where [?e :db/ident :test/note] [?e :db/doc ?doc]]"


def field(number: int, payload: str | bytes) -> bytes:
    """A length-delimited protobuf field."""
    data = payload.encode() if isinstance(payload, str) else payload
    length = [len(data)] if len(data) < 128 else [len(data) % 128 + 128, len(data) // 128]
    return bytes([number << 3 | 2, *length]) + data


def check_updates(server, url, token, **options):
    client = pytest.importorskip("websockets.sync.client")
    database = server.create_database()
    with client.connect(f"{url.replace('http', 'ws', 1)}/v1/live", proxy=None, **options) as socket:
        socket.send(field(1, token) if token else b"")
        socket.send(field(2, field(1, field(1, database))) + field(4, field(2, field(1, QUERY))))
        server.transact(database, '[{:db/ident :test/note :db/doc "pushed"}]')
        while b"pushed" not in socket.recv(TIMEOUT_SECONDS):
            pass
        socket.close()
        assert socket.close_code == 1000


def test_a_server_without_authentication_takes_an_empty_token(start):
    server = start("--memory", "--no-auth")
    check_updates(server, server.web.url, None)


def test_the_web_listener_with_tls(start, tmp_path):
    owner = start("--memory")
    owner.annals("cert", "node", "web", "--host", "127.0.0.1", "--dir", owner.directory / "pki")
    files = [f"web.cert={owner.directory}/pki/node-web.pem", f"web.key={owner.directory}/pki/node-web.key"]
    server = start("--memory", *(word for setting in files for word in ("--set", setting)))
    check_updates(server, server.web.url, server.key, ssl=ssl.create_default_context(cafile=owner.ca))


def test_the_nginx_configuration_of_the_manual(server, tmp_path):
    (location,) = re.findall(r"location = /v1/live \{.*?\}", (ROOT / "docs/http.md").read_text(), re.DOTALL)
    with nginx(tmp_path, server.web.url, location.replace("http://annals", server.web.url)) as proxy:
        check_updates(server, proxy.url, server.key, origin=proxy.url)
