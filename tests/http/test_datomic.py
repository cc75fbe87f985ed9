"""Datomic's client protocol, on the wire. test_datomic_library.py runs the real client."""

import base64
import os
import random
import signal
import uuid
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from decimal import Decimal

import pytest

import transit
from cluster import PAIR_KEY, PAIR_SECRET, Response
from datomic_client import Anomaly, Client, decoded, keyed, named, signed_headers
from transit import BigInt, List, Symbol, Uri, kw

MESSAGE_PACK = "application/transit+msgpack"
ITEMS = 2300
NUMBERS = "[:find ?n :where [_ :item/n ?n]]"
SCHEMA = """[{:db/ident :item/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one
              :db/unique :db.unique/identity}
             {:db/ident :item/note :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]"""
BY_NUMBER = {"index": kw("avet"), "a": kw("item/n")}


def items(numbers):
    return "[" + " ".join(f"{{:item/n {n}}}" for n in numbers) + "]"


def item(n, note=None):
    return {kw("item/n"): n} | ({kw("item/note"): note} if note else {})


def values(datoms):
    assert all(datom.tag == "datom" for datom in datoms)
    return [datom.value[2] for datom in datoms]


def anomaly(call, *arguments, **options):
    with pytest.raises(Anomaly) as caught:
        call(*arguments, **options)
    return caught.value


def outcome(call, *arguments, **options):
    error = anomaly(call, *arguments, **options)
    return error.status, error.category, error.error


@pytest.fixture(scope="module")
def client(server):
    return Client(server.web.with_key(None))


@pytest.fixture(scope="module")
def filled(server, client):
    """A database value with ITEMS items, whose database no test changes."""
    return client.db(server.create_database(SCHEMA, items(range(ITEMS))))


@pytest.fixture
def empty(server, client):
    return client.db(server.create_database(SCHEMA))


def test_the_signer_reproduces_a_recorded_request():
    body = transit.dumps(keyed({"db-name": "shop", "op": kw("datomic.catalog/resolve-db")}), "msgpack")
    headers = signed_headers(body, MESSAGE_PACK, "127.0.0.1", "key", "secret", datetime(2026, 12, 25, 21, 37, 55))
    assert headers["authorization"].endswith("f7d0c9a962e7f3386ba7909ad0dfc7e035d07fd2a12ff408c6dbcd46db201c8b")


def test_a_signature_covers_the_body_the_host_and_the_date(server, client, filled):
    body = transit.dumps(keyed({"op": kw("datomic.catalog/list-dbs")}), "msgpack")

    def send(sent=body, key=PAIR_KEY, secret=PAIR_SECRET, minutes=0, change=lambda headers: headers):
        when = datetime.now(UTC) + timedelta(minutes=minutes)
        headers = change(signed_headers(body, MESSAGE_PACK, "db.example.com", key, secret, when))
        return decoded(client.endpoint.post("/", sent, headers=headers))

    def without(name):
        return lambda headers: {key: value for key, value in headers.items() if key != name}

    def through_gateway(headers):
        moved = {"x-cognitect-auth": headers.pop("authorization"), "x-cognitect-host": headers.pop("host")}
        return headers | moved

    for options in ({}, {"minutes": -14}, {"minutes": 14}, {"change": through_gateway}):
        assert filled["db-name"] in send(**options)["result"]
    other = transit.dumps(keyed({**filled, "op": kw("db-stats")}), "msgpack")
    for options, words in [
        ({"secret": "wrong"}, ""),
        ({"key": "unknown"}, ""),
        ({"sent": other}, "does not match its hash"),
        ({"minutes": -16}, "clock"),
        ({"minutes": 16}, "clock"),
        ({"change": without("host")}, ""),
        ({"change": without("x-amz-date")}, "x-amz-date"),
        ({"change": without("x-amz-content-sha256")}, "x-amz-content-sha256"),
        ({"change": without("authorization")}, ""),
        ({"change": lambda headers: headers | {"authorization": headers["authorization"][:-2]}}, ""),
        ({"change": lambda headers: headers | {"authorization": "AWS4-HMAC-SHA256 Credential=key"}}, "malformed"),
    ]:
        error = anomaly(send, **options)
        assert (error.status, error.category) == (401, "forbidden") and words in error.message, options
    # The headers that name an operation are not signed.
    assert "result" in send(change=lambda headers: headers | {"x-nano-op": "datomic.client.protocol/transact"})


def test_other_credentials_have_their_own_rights(server, client, filled, empty):
    admin = Client(server.main.with_certificate(server.admin_certificate), pair=None)
    assert len(admin.transact(empty, [item(1)])["tx-data"]) == 2
    key = server.create_key("--role", "reader", "--database", empty["db-name"])
    reader = Client(server.web.with_key(key), "json", pair=None)
    assert reader.call("datomic.catalog/list-dbs")["result"] == [empty["db-name"]]
    assert reader.q(NUMBERS, reader.db(empty["db-name"])) == [[1]]
    assert len(reader.call("with", empty, tx_data=[item(2)])["tx-data"]) == 2
    denied = (403, "forbidden", "role-missing")
    assert outcome(reader.transact, empty, [item(2)]) == denied
    assert outcome(reader.db, filled["db-name"]) == denied
    assert outcome(reader.q, "[:find ?n :in $ $b :where [$b _ :item/n ?n]]", empty, keyed(filled)) == denied
    # A token grants nothing.
    issuer = replace(client, encoding="json")
    for op, arguments in [("datoms", BY_NUMBER), ("tx-range", {})]:
        assert outcome(reader.next, issuer.call(op, filled, chunk=1, **arguments))[0] in (400, 403)


def test_a_policy_restricts_every_operation(server, client):
    predicate = """[{:db/ident :item/even? :db/fn {:params [?e] :where [[?e :item/n ?n] [(even? ?n)]]}}]"""
    name = server.create_database(SCHEMA, predicate, *(items([n]) for n in range(7)))
    key = server.create_key("--role", "reader", "--database", name, "--read-policy", "(item/even? ?e)")
    reader = Client(server.main.with_key(key), pair=None)
    db = reader.db(name)
    first = reader.call("q", db, query=NUMBERS, args=[keyed(db)], chunk=3)
    assert (first["count"], sorted(first["data"] + reader.next(first)["data"])) == (4, [[0], [2], [4], [6]])
    assert list(map(values, reader.chunks("datoms", db, chunk=3, **BY_NUMBER))) == [[0, 2, 4], [6]]
    assert reader.call("pull", db, selector=[kw("item/n")], eid=[kw("item/n"), 1])["result"] is None
    chunks = reader.chunks("tx-range", db, start=3, chunk=2)
    logged = [value for chunk in chunks for tx in chunk for value in values(tx[kw("data")])]
    assert all(chunks) and [value for value in logged if isinstance(value, int)] == [0, 2, 4, 6]


@pytest.mark.parametrize("encoding", ["msgpack", "json"])
def test_every_value_type_round_trips(client, database, encoding):
    client = replace(client, encoding=encoding)
    samples = {
        "string": ["", "~x", "^ ", "`", "é😀"],
        "keyword": [kw("a"), kw("a.b/c?")],
        "symbol": [Symbol("a/b")],
        "boolean": [False, True],
        "long": [-(2**63), 0, 2**53 + 1, 2**63 - 1],
        "bigint": [BigInt(1), BigInt(-(10**30))],
        "bigdec": [Decimal("1.50"), Decimal("-1E+30")],
        "double": [2.0, 1e-300, float("inf")],
        "float": [1.5],
        "instant": [datetime(1969, 12, 31, 23, 59, 59, 125000, UTC)],
        "uuid": [uuid.UUID(int=2**127 + 5), uuid.UUID(int=2**64 - 1)],
        "uri": [Uri("https://example.com/a?b=c")],
        "bytes": [b"\x00\xff"],
        "tuple": [[1, None], [2, kw("x")]],
    }
    db = client.db(database)
    one = {kw("db/cardinality"): kw("db.cardinality/one")}
    schema = [{kw("db/ident"): kw(f"v/{name}"), kw("db/valueType"): kw(f"db.type/{name}"), **one} for name in samples]
    schema[-1][kw("db/tupleTypes")] = [kw("db.type/long"), kw("db.type/keyword")]
    client.transact(db, schema)
    facts = [(kw(f"v/{name}"), value) for name, given in samples.items() for value in given]
    forms = List([kw("db/add"), f"~{at}", *fact] for at, fact in enumerate(facts))
    for report in (client.call("with", client.db(database), tx_data=forms), client.transact(db, forms)):
        after, reported = named(report["db-after"]), {datom.value[0]: datom.value[2] for datom in report["tx-data"]}
        rows = client.q("[:find ?e ?v :in $ [?a ...] :where [?e ?a ?v]]", after, [kw(f"v/{name}") for name in samples])
        for at, (attribute, value) in enumerate(facts):
            entity = report["tempids"][f"~{at}"]
            assert repr(reported[entity]) == repr(dict(rows)[entity]) == repr(value), attribute
    for at, (attribute, value) in enumerate(facts):
        pulled = client.call("pull", after, selector=[attribute], eid=report["tempids"][f"~{at}"])
        assert repr(pulled["result"]) == repr({attribute: value})


def test_a_report_describes_its_transaction_and_a_replay_repeats_it(client, empty):
    request = {"tx_id": uuid.uuid4(), "tx_data": [{kw("db/id"): "new", **item(7)}]}
    report = client.call("transact", empty, **request)
    assert client.call("transact", empty, **request) == report
    before, after = named(report["db-before"]), named(report["db-after"])
    assert (before, after["t"], after["next-t"]) == (empty, empty["t"] + 1, empty["t"] + 2)
    assert [named(db) for db in report["dbs"]] == [after] == [client.db(empty["db-name"])]
    attribute = client.call("pull", after, selector="[:db/id]", eid=kw("item/n"))["result"][kw("db/id")]
    instant, datom = (datom.value for datom in report["tx-data"])
    assert datom == [report["tempids"]["new"], attribute, 7, instant[0], True]
    assert (client.q(NUMBERS, before), client.q(NUMBERS, after)) == ([], [[7]])
    assert client.chunks("tx-range", empty, start=after["t"]) == [[keyed({"t": after["t"], "data": report["tx-data"]})]]


def test_offset_limit_and_chunk_select_the_same_rows_in_every_operation(client, filled):
    reads = [
        ("q", {"query": NUMBERS[:-1] + " :order-by ?n]", "args": [keyed(filled)]}, lambda row: row[0]),
        ("datoms", BY_NUMBER, lambda datom: datom.value[2]),
        ("index-range", {"attrid": kw("item/n"), "start": None}, lambda datom: datom.value[2]),
        (
            "index-pull",
            {"index": kw("avet"), "selector": "[:item/n]", "start": [kw("item/n")]},
            lambda m: m[kw("item/n")],
        ),
    ]
    draw = random.Random(37)
    windows = [{}, {"limit": -1}, {"limit": 0}, {"offset": ITEMS}, {"offset": 300, "limit": -1}, {"chunk": 2**62}]
    windows += [
        {"offset": draw.randrange(ITEMS), "limit": draw.randrange(900), "chunk": draw.randrange(200, 600)}
        for _ in range(2)
    ]
    for op, arguments, number in reads:
        for window in windows:
            limit, size = window.get("limit", 1000), window.get("chunk", 1000)
            rows = list(range(ITEMS))[window.get("offset", 0) :][: None if limit < 0 else limit]
            chunks = client.chunks(op, filled, **arguments, **window)
            expected = [rows[at : at + size] for at in range(0, len(rows), size)] or [[]]
            assert [list(map(number, chunk)) for chunk in chunks] == expected, (op, window)
    first = client.call("q", filled, **reads[0][1], offset=100, limit=-1)
    assert (first["count"], first["next-offset"]) == (ITEMS - 100, 1100)


def test_the_log_is_counted_in_transactions(server, client):
    # The large transaction spans several chunks of the underlying read.
    sizes = [1, 3, 900, 1, 2, 1]
    name = server.create_database(SCHEMA, *(items(range(at * 1000, at * 1000 + n)) for at, n in enumerate(sizes)))
    old = client.db(name) | {"t": 1}

    def read(**arguments):
        chunks = client.chunks("tx-range", old, **arguments)
        return [[(tx[kw("t")], len(tx[kw("data")]) - 1) for tx in chunk] for chunk in chunks]

    assert read(start=2, chunk=2) == [[(2, 1), (3, 3)], [(4, 900), (5, 1)], [(6, 2), (7, 1)]]
    assert read(offset=4, limit=2, chunk=1) == [[(5, 1)], [(6, 2)]]
    assert read(start=3, end=5) == [[(3, 3), (4, 900)]]
    assert read(start=99) == read(end=datetime(2000, 1, 1, tzinfo=UTC)) == read(limit=0) == [[]]


def test_a_chunk_is_bounded_in_bytes_and_grows_with_its_request(client, filled):
    # The rows repeat one string, which the read stores once per chunk.
    query = "[:find ?n ?text :in $ ?text :where [_ :item/n ?n]]"
    first = client.call("q", filled, query=query, args=[keyed(filled), "x" * 20_000], chunk=10**9, limit=-1)
    assert first["count"] == ITEMS and 0 < len(first["data"]) * 20_000 < 11 << 20
    assert client.next(first)["data"][0][0] not in [n for n, _ in first["data"]]
    arguments = [keyed(filled), list(range(ITEMS)), "x" * 70_000]
    query = "[:find ?n :in $ [?n ...] ?unused :where [_ :item/n ?n]]"
    assert list(map(len, client.chunks("q", filled, query=query, args=arguments, limit=-1))) == [2000, ITEMS - 2000]


def test_queries_take_every_form(client, filled):
    n, find, where = Symbol("?n"), kw("find"), kw("where")
    clauses = [[Symbol("_"), kw("item/n"), n], [List([Symbol("<"), n, 3])]]
    for query in [
        [find, n, where, *clauses, kw("order-by"), n, kw("desc"), kw("timeout"), 60_000],
        {where: clauses, find: [n], kw("order-by"): [[n, kw("desc")]], kw("timeout"): [60_000], kw("with"): None},
        # The client converts a vector with :keys to this map.
        {find: List([n]), where: List([*clauses, kw("order-by"), n, kw("desc")])},
        "[:find ?n :where [_ :item/n ?n] [(< ?n 3)] :order-by ?n :desc :timeout 60000]",
    ]:
        assert client.q(query, filled) == [[2], [1], [0]], query
    query = "[:find ?n :in ?n $old $new :where [$new _ :item/n ?n] (not [$old _ :item/n ?n])]"
    assert client.chunks("q", filled, query=query, args=[5, keyed(filled | {"t": 1}), keyed(filled)]) == [[[5]]]
    assert client.chunks("q", filled, query="[:find ?x :in [?x ...]]", args=[frozenset([4])]) == [[[4]]]


def test_views_and_speculations_are_values(client, empty):
    notes = "[:find ?note ?added :where [_ :item/note ?note _ ?added]]"
    first = client.transact(empty, [item(1, "a")])
    db = named(client.transact(empty, [item(1, "b")])["db-after"])
    t, tx = first["db-after"][kw("t")], first["tx-data"][0].value[0]
    assert client.q(notes, db | {"as-of": t}) == client.q(notes, db | {"as-of": tx}) == [["a", True]]
    assert client.q(notes, db | {"as-of": 10**6}) == client.q(notes, db | {"since": t}) == [["b", True]]
    assert sorted(client.q(notes, db | {"history": True})) == [["a", False], ["a", True], ["b", True]]
    trial = client.call("with-db", empty)
    assert trial["t"] == db["t"]
    client.transact(empty, [item(1, "committed later")])
    for note in "cde":
        report = client.call("with", trial, tx_data=[item(1, note)])
        assert "dbs" not in report and report["db-before"][kw("t")] == trial["t"]
        trial = named(report["db-after"])
    assert (trial["t"], client.q(notes, trial)) == (db["t"] + 3, [["e", True]])
    assert client.q(notes, named(report["db-before"])) == client.q(notes, trial | {"as-of": trial["t"] - 1})
    history = client.chunks("datoms", trial | {"history": True}, index=kw("aevt"), a=kw("item/note"), chunk=5)
    assert list(map(values, history)) == [list("aabbc"), list("cdde")]
    instants = client.chunks("datoms", trial, index=kw("eavt"), e=report["tx-data"][0].value[0])
    assert instants == [report["tx-data"][:1]]


def test_a_value_stays_readable_after_an_excision(client, empty):
    db = named(client.transact(empty, [item(n) for n in range(4)])["db-after"])
    client.transact(empty, [{kw("db/excise"): [kw("item/n"), 0]}, item(9)])
    assert sorted(client.q(NUMBERS, db)) == [[1], [2], [3]]
    assert list(map(values, client.chunks("datoms", db, chunk=2, **BY_NUMBER))) == [[1, 2], [3]]
    assert client.call("pull", db, selector="[:item/n]", eid=[kw("item/n"), 3])["result"] == item(3)
    assert client.call("db-stats", db)["result"][kw("attrs")][kw("item/n")] == {kw("count"): 3}


def test_errors_have_a_status_a_category_and_datomics_keys(server, client, empty):
    db = named(client.transact(empty, [item(1, "a")])["db-after"])
    swap = [item(5), [kw("db/cas"), [kw("item/n"), 1], kw("item/note"), "z", "b"]]
    for error in (anomaly(client.transact, db, swap), anomaly(client.call, "with", db, tx_data=swap)):
        assert (error.status, error.category, error.error) == (409, "conflict", "cas-failed")
        assert [error.data[key] for key in ("e", "a", "v-old", "v")] == [*swap[1][1:4], "a"]
    assert anomaly(client.transact, db, [{kw("no/such"): 1}]).data["entity"] == kw("no/such")
    error = anomaly(client.q, [kw("find"), Symbol("?n"), kw("where"), [List([Symbol("f"), 1]), Symbol("?n")]], db)
    assert (error.error, error.data["annals/details"]["source"]) == ("unknown-function", "f")
    assert outcome(client.q, "[:find ?n . :where [_ :item/n ?n]]", db) == (400, "incorrect", "invalid-query")
    assert outcome(client.transact, db, item(1)) == (400, "incorrect", "not-transaction-data")
    for arguments in ({"chunk": 0}, {"limit": -2}, {"offset": "1"}, {"timeout": -1}, {"as-of": "now"}, {"t": None}):
        error = anomaly(client.call, "datoms", db | arguments, **BY_NUMBER)
        assert error.status == 400 and f":{next(iter(arguments))}" in error.message
    for op in ("datomic.catalog/create-db", "datomic.catalog/delete-db", "datomic.catalog/administer-system"):
        error = anomaly(client.call, op, db_name="other")
        assert (error.status, error.category) == (501, "unsupported") and op in error.message
    assert outcome(decoded, server.main.post("/", json={}))[:2] == (415, "incorrect")
    assert outcome(decoded, server.main.post("/", b"\xc1", headers={"content-type": MESSAGE_PACK}))[0] == 400
    server.annals("db", "delete", db["db-name"])
    assert outcome(client.db, db["db-name"]) == (404, "not-found", "db-not-found")
    server.create_database(SCHEMA, "[]", name=db["db-name"])
    for call in (lambda: client.call("status", db), lambda: client.q(NUMBERS, db), lambda: client.transact(db, [])):
        assert outcome(call) == (404, "not-found", "db-not-found")


def test_a_changed_token_is_rejected_or_is_another_valid_request(client, filled, empty):
    chunk = client.call("datoms", filled, chunk=1, **BY_NUMBER)
    token, trial = chunk["next-token"], client.call("with-db", filled)
    position = token[: 12 + int.from_bytes(token[10:12], "big")]
    write = keyed({**empty, "op": kw("transact"), "tx-id": uuid.uuid4(), "tx-data": [item(1)]})
    nested = keyed({"op": kw("next"), "next-token": token})
    invalid = [b"", 7, "text", token[:11], token[:-1], trial["next-token"]]
    for given in [*invalid, *(position + transit.dumps(request, "msgpack") for request in (write, nested))]:
        assert outcome(client.next, chunk | {"next-token": given}) == (400, "incorrect", "cursor-invalid")
    assert client.db(empty["db-name"]) == empty
    assert outcome(client.q, NUMBERS, trial | {"next-token": token})[2] == "cursor-invalid"
    assert values(client.next(chunk | {"next-token": base64.b64encode(token).decode()})["data"]) == [1]
    draw = random.Random(37)
    for _ in range(25):
        changed = bytearray(token)
        changed[draw.randrange(len(token))] ^= 1 << draw.randrange(8)
        try:
            assert values(client.next(chunk | {"next-token": bytes(changed)})["data"])[0] == 1
        except Anomaly as error:
            assert error.status in (400, 404), error


def test_any_peer_server_continues_a_result(cluster):
    name = cluster.create_database(SCHEMA, items(range(10)), "[]", "[]")
    clients = [Client(peer.main.with_key(None)) for peer in cluster.peers]
    db = clients[1].db(name)
    trial = named(clients[0].call("with", db, tx_data=[item(10)])["db-after"])
    reads = [("q", db, {"query": NUMBERS, "args": [keyed(trial)]}), ("datoms", trial, BY_NUMBER), ("tx-range", db, {})]
    expected = [clients[0].chunks(op, context, chunk=2, **arguments) for op, context, arguments in reads]
    chunks = [clients[1].call(op, context, chunk=2, **arguments) for op, context, arguments in reads]
    clients[0].transact(db, [item(-1)])
    cluster.peers[1].kill()
    for chunk, data in zip(chunks, expected, strict=True):
        found = [chunk["data"]]
        while "next-offset" in chunk:
            chunk = clients[0].next(chunk)
            found.append(chunk["data"])
        assert found == data and len(found) > 1


@pytest.mark.full
def test_a_draining_server_tells_a_busy_connection_to_retry_elsewhere(cluster):
    peer, body = cluster.peers[1], transit.dumps(keyed({"op": kw("datomic.catalog/list-dbs")}), "msgpack")
    with closing(peer.main.connect()) as connection:

        def send():
            connection.request("POST", "/", body, signed_headers(body, MESSAGE_PACK, "db", PAIR_KEY, PAIR_SECRET))
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())

        response = send()
        os.kill(peer.pid, signal.SIGTERM)
        # A close that no response announces would raise an exception.
        while response.headers["connection"] != "close":
            response = send()
    peer.stop()
    assert response.status == 200 or outcome(decoded, response) == (503, "busy", "draining")
