"""Serializable transactions and patches in the native API."""

import uuid

import pytest

from native import BOOK_SCHEMA, Database, ok, problem

YEARS = "[:find [?year ...] :where [_ :book/year ?year]]"
B1 = ["book/isbn", "b1"]
B2 = [{"book/isbn": "b2", "book/year": 2001}]
READS = {
    "query": {"query": YEARS},
    "pull": {"pattern": "[*]", "entity": B1},
    "entity": {"entity": B1},
    "datoms": {"index": "avet", "components": ["book/year"], "limit": 1},
    "index-pull": {"index": "avet", "start": ["book/year"], "pattern": "[:book/isbn]", "reverse": True},
    "log": {},
    "speculate": {"data": [["db/cas", B1, "book/year", 1998, 1]]},
}


@pytest.fixture
def books(server):
    return Database.create(server.web, BOOK_SCHEMA, [{"book/isbn": "b1", "book/year": 1998}])


@pytest.mark.parametrize("operation", READS)
def test_every_read_is_checked_at_the_commit(books, operation):
    response = books.post(operation, transaction="new", **READS[operation])
    assert "etag" not in response.headers
    books.transact([["db/patch", B1, {"book/year": None}]])
    error = problem(books.post("transact", transaction=ok(response)["transaction"], data=B2), 409, "TX_CONFLICT")
    assert (error["details"]["cause"], error["details"]["t"]) == ("data", "3")
    assert books.read("query", query=YEARS) == []


def test_reads_see_the_writes_and_a_resent_commit_is_replayed(books):
    both = "[:find ?year . :in $ $past :where [?b :book/year ?year] ($past not [?b :book/year])]"
    read = ok(
        books.post("query", query=both, inputs=[{"name": books.name, "as_of": 2}], transaction="new", writes=[B2])
    )
    assert read["result"] == 2001
    last, key = [["db/patch", ["book/isbn", "b2"], {"book/year": 2002}]], {"idempotency-key": str(uuid.uuid4())}
    for replayed in (False, True):
        report = ok(books.post("transact", key, transaction=read["transaction"], writes=[B2], data=last))
        assert (report["t"], report["replayed"]) == (3, replayed)
    assert books.read("query", query=YEARS, history=True) == [1998, 2002]


@pytest.mark.parametrize(
    "parameters",
    [
        {"transaction": ""},
        {"transaction": "AAAA"},
        {"transaction": None, "writes": [B2]},
        {"t": 1},
        {"with": [B2]},
        {"page_rows": 1},
        {"format": "csv"},
        {"query": "[:find ?e :in $ $other :where [$other ?e]]", "inputs": [{"name": "sample"}]},
    ],
)
def test_a_read_that_could_not_be_checked_is_rejected(books, parameters):
    problem(books.post("query", **{"query": YEARS, "transaction": "new"} | parameters), 400, "INVALID_ARGUMENT")


def test_an_error_names_its_write(books):
    missing = [["db/patch", ["book/isbn", "none"], {"book/year": 1}]]
    for field, writes, data in (("writes[0]", [missing], B2), ("data[0]", [B2], missing)):
        error = problem(books.post("transact", transaction="new", writes=writes, data=data), 404, "ENTITY_NOT_FOUND")
        assert error["place"]["field"] == field
