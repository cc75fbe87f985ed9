"""Oversized, deeply nested and malformed bodies get a 4xx from every protocol, while memory stays under a cap."""

import select
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest

from cluster import Server
from launcher import IS_LINUX, peak_memory_bytes

LIMIT = 16 << 20
# How far the peak of resident memory may rise above its value at the start.
CAP_BYTES = 768 << 20
JSON, EDN = "application/json", "application/edn"
TRANSIT, MESSAGE_PACK = "application/transit+json", "application/transit+msgpack"
NATIVE, DATOMIC, DATAHIKE = "/v1/databases/target/transact", "/", "/datahike/transact"
TARGETS = [
    (NATIVE, JSON),
    (NATIVE, EDN),
    (DATOMIC, TRANSIT),
    (DATOMIC, MESSAGE_PACK),
    (DATAHIKE, TRANSIT),
    (DATAHIKE, JSON),
    (DATAHIKE, EDN),
]
DEPTH = 100_000
KEYWORD = b"~:" + b"k" * 60_000
# Each is small, but would need gigabytes or an endless stack in a naive reader.
SMALL = {
    JSON: [b"[" * DEPTH, b'{"data":' * DEPTH, b"[" * DEPTH + b"]" * DEPTH, b'{"data":[1e999999999]}', b'["\\ud800"]'],
    EDN: [b"[" * DEPTH, b"{:data " * DEPTH, b"#a " * DEPTH, b"#_" * DEPTH, b"{:data [" + b"9" * DEPTH + b"N]}"],
    TRANSIT: [
        b"[" * DEPTH,
        b'["~#list",' * DEPTH,
        b'["' + KEYWORD + b'"' + b',"^0"' * DEPTH + b"]",
        b'["^ ","^Z",1]',
        b'["~f1e999999999999"]',
        b'["~n' + b"9" * DEPTH + b'"]',
    ],
    MESSAGE_PACK: [
        b"\x91" * DEPTH,
        b"\x81\x01" * DEPTH,
        b"\xdd\x00\x1e\x00\x00" * DEPTH,  # arrays that each declare two million elements
        *(marker + b"\xff\xff\xff\xff" for marker in (b"\xdd", b"\xdf", b"\xdb", b"\xc6", b"\xc9")),
        b"\xdd" + (DEPTH + 1).to_bytes(4) + b"\xda" + len(KEYWORD).to_bytes(2) + KEYWORD + b"\xa2^0" * DEPTH,
    ],
}
MALFORMED = [b"", b" ", b"\xff\xfe\x00", b"\xc1", b"}", b'["a', b"[1] [2]", b"null", b"\x00" * 1000]


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    """A server of its own, whose memory only these tests affect."""
    if not IS_LINUX:
        pytest.skip("only Linux reports the peak memory of a process")
    with Server.dev(tmp_path_factory.mktemp("hostile"), "--memory") as server:
        server.create_database(name="target")
        server.initial_bytes = peak_memory_bytes(server.peers[0].pid)
        yield server


@pytest.fixture(autouse=True)
def survives(target):
    yield
    assert peak_memory_bytes(target.peers[0].pid) - target.initial_bytes < CAP_BYTES
    assert target.web.get("/v1/databases/target").json["t"] == 0
    assert "panicked" not in target.log()


def zeros(media):
    """The longest array of zeros that is within the size limit."""
    if media == MESSAGE_PACK:
        return b"\xdd" + (LIMIT - 5).to_bytes(4) + bytes(LIMIT - 5)
    return b"[" + b"0," * (LIMIT // 2 - 2) + b"0]"


def status(server, path, media, body):
    response = server.web.post(path, body, headers={"content-type": media, "accept": media})
    assert len(response.body) < 10_000, "an error does not echo its request"
    return response.status


def begin(endpoint, path, media, framing):
    """A connection on which the head of a request has been sent."""
    connection = endpoint.connect()
    headers = {"authorization": f"Bearer {endpoint.key}", "content-type": media}
    connection.request("POST", path, headers=headers | framing)
    return closing(connection)


@pytest.mark.parametrize(("path", "media"), TARGETS)
def test_a_small_hostile_body_is_rejected(target, path, media):
    for body in SMALL[media] + MALFORMED:
        assert status(target, path, media, body) in (400, 413), body[:40]


@pytest.mark.parametrize(("path", "media"), TARGETS)
def test_a_declared_length_over_the_limit_is_rejected_before_the_body(target, path, media):
    for endpoint, length in [(target.web, LIMIT + 1), (target.main, 2**62)]:
        with begin(endpoint, path, media, {"content-length": str(length)}) as connection:
            assert connection.getresponse().status == 413


@pytest.mark.parametrize(("path", "media"), TARGETS[::3])
def test_a_body_without_a_length_is_rejected_at_the_limit(target, path, media):
    with begin(target.web, path, media, {"transfer-encoding": "chunked"}) as connection:
        with suppress(ConnectionError):
            for _ in range(4 * LIMIT >> 16):
                if select.select([connection.sock], [], [], 0)[0]:
                    break
                connection.send(b"10000\r\n" + b" " * 0x10000 + b"\r\n")
        assert connection.getresponse().status == 413


def test_a_caller_without_a_credential_is_rejected_before_the_body(target):
    for path, media in TARGETS:
        with begin(target.web.with_key("wrong"), path, media, {"content-length": str(LIMIT)}) as connection:
            assert connection.getresponse().status == 401


@pytest.mark.parametrize(
    ("path", "media"),
    [pytest.param(*pair, marks=[] if pair == (DATOMIC, MESSAGE_PACK) else [pytest.mark.full]) for pair in TARGETS],
)
def test_millions_of_tiny_values_are_rejected(target, path, media):
    assert status(target, path, media, zeros(media)) in (400, 413)


@pytest.mark.full
@pytest.mark.parametrize(
    ("path", "media", "template"),
    [
        ("/v1/databases/target/query", JSON, b'{"query":"ZEROS","inputs":[1]}'),
        ("/v1/databases/target/speculate", JSON, b'{"data":"ZEROS"}'),
        (DATOMIC, TRANSIT, b'["^ ","~:op","~:q","~:args",[],"~:query","[:timeout ZEROS]"]'),
        ("/datahike/q", JSON, b'["ZEROS"]'),
    ],
)
def test_millions_of_values_within_a_string_are_rejected(target, path, media, template):
    assert status(target, path, media, template.replace(b"ZEROS", b"[" + b"0," * 8_000_000 + b"]")) in (400, 413)


@pytest.mark.full
@pytest.mark.parametrize(("media", "template"), [(JSON, b'{"data":[[ZEROS0]]}'), (EDN, b"{:data [[ZEROS0]]}")])
def test_the_most_values_that_are_parsed_stay_under_the_cap(target, media, template):
    assert status(target, NATIVE, media, template.replace(b"ZEROS", b"0," * 1_999_990)) in (400, 413)


def all_at_once(server, requests, threads):
    def send(request):
        # A server that is short of buffers may close the connection before it has read the body.
        with suppress(ConnectionError):
            return status(server, *request)

    with ThreadPoolExecutor(threads) as pool:
        return list(pool.map(send, requests))


def test_many_small_hostile_bodies_at_once(target):
    requests = [(path, media, body) for path, media in TARGETS for body in SMALL[media]]
    assert set(all_at_once(target, requests, len(requests))) <= {400, 413}


@pytest.mark.full
def test_many_large_hostile_bodies_at_once(target):
    bodies = {media: zeros(media) for media in SMALL}
    statuses = all_at_once(target, [(path, media, bodies[media]) for path, media in TARGETS] * 2, 14)
    assert {413} <= set(statuses) <= {400, 413, 429, None}
