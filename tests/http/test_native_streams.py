"""Pages, broken streams, ETags and the change feed of the native API."""

import http.client
import json
import uuid
from contextlib import ExitStack, contextmanager

import pytest

from launcher import run, wait_for
from native import BOOK_SCHEMA, OF_TENANT, TENANT_POLICY, Database, blocks, ok, problem
from plugin import program

ISBNS = "[:find [?isbn ...] :where [_ :book/isbn ?isbn] :order-by ?isbn]"


def book(isbn, **more):
    return [{"book/isbn": isbn} | {f"book/{name}": value for name, value in more.items()}]


@contextmanager
def feed(database, headers=None, **parameters):
    """Yields the first block of a feed, and an iterator over the others."""
    with database.endpoint.stream("GET", f"{database.path}/changes", params=parameters, headers=headers) as response:
        rest = blocks(response)
        yield next(rest), rest


def t_of(event):
    """The t in the position that is the id of an event."""
    return int(event["id"].split(".")[1])


def isbns(event):
    return [datom[2] for datom in json.loads(event["data"])["datoms"] if datom[1] == "book/isbn"]


def test_the_other_peer_server_sees_every_change_at_once(cluster):
    first, second = (peer.web for peer in cluster.peers)
    for _ in range(3):
        books = Database.create(first)
        assert books.name in [found["name"] for found in ok(second.get("/v1/databases"))["databases"]]
        key = {"idempotency-key": str(uuid.uuid4())}
        report = ok(books.post("transact", key, data=BOOK_SCHEMA))
        assert ok(second.get(books.path))["t"] == 1
        assert ok(books.at(second).post("transact", key, data=BOOK_SCHEMA)) == report | {"replayed": True}
        books.recreate(BOOK_SCHEMA, book("new"))
        assert books.at(second).read("query", query=ISBNS) == ["new"]


def test_pages_resume_on_either_peer_server(cluster):
    books = Database.create(cluster.web, BOOK_SCHEMA, [book(f"b{n}")[0] for n in range(9)])
    peers = [books.at(peer.web) for peer in cluster.peers]
    for operation, parameters in [
        ("query", {"query": ISBNS}),
        ("query", {"query": ISBNS, "offset": 1, "limit": 7}),
        ("datoms", {"index": "avet", "components": ["book/isbn"]}),
        ("index-pull", {"index": "avet", "start": ["book/isbn"], "pattern": "[:book/isbn]"}),
    ]:
        whole, rows, token = ok(books.get(operation, **parameters)), [], ""
        for number in range(100):
            send = peers[number % 2].get if number % 3 else peers[number % 2].post
            response = send(operation, **parameters, page_rows=3, resume=token)
            page = ok(response)
            rows, token = rows + page["result"], page["next"]
            assert page["t"] == whole["t"] and response.headers["annals-next"] == token
            assert len(page["result"]) == 3 if token else page["result"]
            if token is None:
                break
            if number == 0:
                books.transact(book(f"a{whole['t']}"))
        assert rows == whole["result"]
    first = books.get("query", query=ISBNS, page_rows=2, format="csv")
    token = first.headers["annals-next"]
    rest = ok(peers[1].get("query", query=ISBNS, resume=token))["result"]
    assert first.text.split()[1:] + rest == books.read("query", query=ISBNS)
    problem(books.get("query", query=ISBNS, limit=5, resume=token), 400, "CURSOR_MISMATCH")
    problem(books.get("query", query=ISBNS, resume="not a token"), 400, "CURSOR_INVALID")
    problem(books.get("query", query=ISBNS, resume="AAAA"), 400, "CURSOR_INVALID")


def test_a_large_page_ends_early(server):
    query = "[:find ?n ?text :in ?text :where [(range 200) [?n ...]]]"
    request = {"query": query, "inputs": ["x" * 60_000], "page_rows": 1000}
    sample = Database(server.web, "sample")
    first = ok(sample.post("query", **request))
    second = ok(sample.post("query", **request, resume=first["next"]))
    assert second["next"] is None and sorted(row[0] for row in first["result"] + second["result"]) == list(range(200))


def test_a_failure_after_the_status_breaks_the_transfer(start):
    server = start("--memory", "--set", "peer-server.quotas.result_bytes=1500000")
    empty = Database.create(server.web)
    query = "[:find ?text :in ?prefix :where [(range 4000) [?n ...]] [(str ?prefix ?n) ?text]]"
    request = {"query": query, "inputs": ["x" * 1000]}
    for name in ["json", "edn", "csv", "ndjson"]:
        with pytest.raises(http.client.IncompleteRead) as broken:
            empty.post("query", **request, format=name)
    *rows, last = [json.loads(line) for line in broken.value.partial.splitlines()]
    assert len(rows) > 256 and last["#error"]["code"] == "ROWS_BUDGET_EXCEEDED"
    for version, exit_code in [("--http1.1", 18), ("--http2", 92)]:
        url, key = f"{server.main.url}{empty.path}/query", f"Authorization: Bearer {server.key}"
        options = ["-s", "-o", "/dev/null", "-w", "%{http_code}", "--cacert", server.ca, "--json", json.dumps(request)]
        done = run(program("curl"), version, url, "-H", key, *options)
        assert done.stdout == b"200" and done.returncode in (exit_code, 56)
    problem(empty.post("query", **request, page_rows=4000), 429, "ROWS_BUDGET_EXCEEDED")


def test_an_etag_changes_with_everything_that_the_response_depends_on(server):
    data = [BOOK_SCHEMA, OF_TENANT, book("b1", tenant="acme") + book("b2", tenant="globex")]
    books = Database.create(server.web, *data)

    def fetch(database, etag=None, **parameters):
        response = database.get("query", etag and {"if-none-match": etag}, query=ISBNS, **parameters)
        return response.headers["etag"], ok(response)["result"] if response.status != 304 else "unchanged"

    latest, pinned = fetch(books)[0], fetch(books, t=3)[0]
    assert fetch(books, latest) == (latest, "unchanged")
    assert books.get("query", query=ISBNS).headers["cache-control"] == "private, no-cache"
    assert books.get("query", {"if-none-match": latest, "accept": "text/csv"}, query=ISBNS).status == 200
    posted = books.post("query", {"if-none-match": latest}, query=ISBNS)
    assert (posted.status, posted.headers["etag"], posted.headers["cache-control"]) == (200, None, "no-store")
    assert books.get("query", query=ISBNS, **{"with": [[]]}).headers["etag"] is None
    for operation, parameters in [("pull", {"pattern": "[*]", "entity": "book/isbn"}), ("log", {}), ("stats", {})]:
        etag = books.get(operation, **parameters).headers["etag"]
        assert books.get(operation, {"if-none-match": etag}, **parameters).status == 304

    key = server.create_key("--role", "reader", "--database", "*", "--claim", "tenant=acme", *TENANT_POLICY)
    acme = books.at(server.web.with_key(key))
    restricted, rows = fetch(acme, pinned, t=3)
    assert rows == ["b1"] and fetch(acme, restricted, t=3)[1] == "unchanged"
    books.transact(book("b2", tenant="acme"))
    assert fetch(acme, restricted, t=3)[1] == ["b1", "b2"]
    assert fetch(books, latest)[1] == ["b1", "b2"] and fetch(books, pinned, t=3)[1] == "unchanged"
    books.transact([{"db/excise": ["book/isbn", "b1"]}])
    assert books.get("query", {"if-none-match": pinned}, query=ISBNS, t=3).status != 304
    books.recreate(*data)
    assert fetch(books, latest)[1] == ["b1", "b2"]


def test_the_feed_has_one_event_for_each_transaction(server):
    books = Database.create(server.web, BOOK_SCHEMA, book("b2"), book("b3"))
    with feed(books) as (first, events):
        assert first == {"": "connected", "retry": "1000", "id": first["id"]} and t_of(first) == 3
        report = books.transact(book("line\nbreak"))
        event = next(events)
        assert t_of(event) == 4 and json.loads(event["data"]) == {key: report[key] for key in ["t", "tx", "datoms"]}
    with feed(books, after=1) as (first, events):
        assert t_of(first) == 1 and [t_of(next(events)) for _ in range(3)] == [2, 3, 4]
    anonymous = books.at(server.web.with_key(None))
    with feed(anonymous, {"last-event-id": "3"}, after=1, typed=True, access_token=server.key) as (_, events):
        event = next(events)
        assert (t_of(event), json.loads(event["data"])["datoms"][1][1]) == (4, {"#keyword": "book/isbn"})
    problem(anonymous.get("changes", access_token="wrong"), 401, "UNAUTHENTICATED")
    assert server.key not in server.log()
    assert problem(books.get("changes", after=5), 400, "INVALID_ARGUMENT")["details"] == {"basis": "4"}
    problem(books.get("changes", {"last-event-id": "x"}), 400, "INVALID_ARGUMENT")
    problem(books.get("changes", incarnation=str(uuid.uuid4())), 404, "DB_NOT_FOUND")
    problem(Database(server.web, "missing").get("changes"), 404, "DB_NOT_FOUND")
    assert books.get("changes", filters=["(no/such? ?e)"]).json["place"]["field"] == "filters[0]"


def test_a_feed_continues_only_from_a_position_of_its_history(server):
    books = Database.create(server.web, BOOK_SCHEMA, book("b2"))
    position = books.get("query", query=ISBNS).headers["annals-position"]
    books.transact(book("b3"))
    books.transact(book("b4"))
    with feed(books, after=position) as (first, events):
        event = next(events)
        assert "id" not in first and isbns(event) == ["b3"]
    with feed(books, {"last-event-id": event["id"]}, after=position) as (_, events):
        assert isbns(next(events)) == ["b4"]
    incarnation, t, mark = event["id"].split(".")
    for lost in [f"{incarnation}.9.{mark}", f"{incarnation}.{t}.{'1' * 16}", f"{'1' * 32}.{t}.{mark}"]:
        with feed(books, after=lost) as (first, events):
            assert (first["event"], json.loads(first["data"])["code"], list(events)) == ("problem", "DIVERGED", [])
    problem(books.get("changes", after=f"{incarnation}.x"), 400, "INVALID_ARGUMENT")


def test_a_transaction_of_many_chunks_is_one_event(server):
    names = [f"{n:04}{'x' * 200}" for n in range(5000)]
    books = Database.create(server.web, BOOK_SCHEMA)
    assert len(books.transact([book(name)[0] for name in names])["datoms"]) == 5001
    books.transact(book("last"))
    with feed(books, after=1) as (_, events):
        assert (isbns(next(events)), isbns(next(events))) == (names, ["last"])


def test_a_feed_applies_the_policy_and_ends_with_the_key(server):
    books = Database.create(server.web, BOOK_SCHEMA, OF_TENANT)
    key = server.create_key(
        "--role", "reader", "--database", "*", "--claim", "tenant=acme", *TENANT_POLICY, name="feed"
    )
    with feed(books.at(server.web.with_key(key))) as (_, events):
        books.transact(book("hidden", tenant="globex"))
        books.transact(book("b1", tenant="acme") + book("b2", tenant="globex"))
        assert [datom[1] for datom in json.loads(next(events)["data"])["datoms"]] == ["db/txInstant"]
        assert isbns(next(events)) == ["b1"]
        server.annals("access", "key", "revoke", "feed")
        with pytest.raises(http.client.IncompleteRead):
            next(events)


def test_a_feed_ends_with_its_database(server):
    deleted, recreated = (Database.create(server.web, BOOK_SCHEMA) for _ in range(2))
    with feed(deleted) as (_, first), feed(recreated) as (_, second):
        ok(server.web.request("DELETE", deleted.path))
        recreated.recreate(BOOK_SCHEMA, book("b1"))
        for events in [first, second]:
            event = next(events)
            assert (event["event"], json.loads(event["data"])["code"]) == ("problem", "DB_NOT_FOUND")
            with pytest.raises(http.client.IncompleteRead):
                next(events)


def test_idle_feeds_hold_no_worker_and_end_on_drain(cluster):
    books = Database.create(cluster.web, BOOK_SCHEMA)
    peer = cluster.peers[1]
    with ExitStack() as stack:
        feeds = [stack.enter_context(feed(books.at(peer.web)))[1] for _ in range(20)]
        wait_for("no read is running", lambda: f'"{books.name}"' not in cluster.annals("top", "--format", "json"))
        books.transact(book("b1"))
        assert [t_of(next(events)) for events in feeds] == [2] * 20
        peer.stop()
        assert [next(events, "ended") for events in feeds] == ["ended"] * 20


@pytest.mark.full
def test_a_feed_sends_a_long_backlog_and_then_heartbeats(server):
    books = Database.create(server.web, BOOK_SCHEMA)
    server.transact(books.name, "\n".join(f'[{{:book/isbn "{n}"}}]' for n in range(2100)))
    with feed(books, after=1) as (_, events):
        assert [isbns(next(events)) for _ in range(2100)] == [[str(n)] for n in range(2100)]
        assert next(events) == {"": "heartbeat"}
