"""Checked references, the state that an error reports, and the conflicts of a page, in the native API."""

from typing import Any

import pytest

from cluster import Server
from native import BOOK_SCHEMA, Database, attribute, ok, problem

B1 = ["book/isbn", "b1"]
PAGE = "[:find ?book ?year :where [?book :book/year ?year] :order-by ?year :limit 3]"


@pytest.fixture
def books(server: Server) -> Database:
    return Database.create(server.web, BOOK_SCHEMA, [{"book/isbn": "b1", "book/year": 0}])


def declare_reviews(books: Database, on_delete: str) -> str:
    """Returns the id of a review of `B1`."""
    reference = attribute("review/book", "ref") | {"db.ref/target": "book/isbn", "db.ref/onDelete": on_delete}
    books.transact([reference, attribute("review/stars", "long")])
    return str(books.transact([{"db/id": "r", "review/book": B1, "review/stars": 5}])["tempids"]["r"])


def test_a_reference_needs_a_target_of_its_kind(books: Database) -> None:
    review = declare_reviews(books, "remove")
    problem(books.post("transact", data=[{"review/book": {"db/id": int(review)}}]), 409, "REFERENCE_NOT_FOUND")
    problem(books.post("transact", data=[["db/retract", B1, "book/isbn"]]), 409, "ENTITY_REFERENCED")


@pytest.mark.parametrize(("on_delete", "left"), [("remove", {"review/stars": 5}), ("cascade", None)])
def test_deleting_a_target_removes_the_reference_or_its_entity(books: Database, on_delete: str, left: Any) -> None:
    review = declare_reviews(books, on_delete)
    books.transact([["db/retractEntity", B1]])
    assert books.read("pull", pattern="[:review/book :review/stars]", entity=int(review)) == left


def test_a_reference_can_reject_the_deletion_of_its_target(books: Database) -> None:
    declare_reviews(books, "reject")
    error = problem(books.post("transact", data=[["db/retractEntity", B1]]), 409, "ENTITY_REFERENCED")
    assert "review/book" in error["details"]["attribute"]


@pytest.mark.parametrize(
    ("operation", "parameters", "status", "code"),
    [
        ("transact", {"data": [["db/cas", B1, "book/year", 1, 2]]}, 409, "CAS_FAILED"),
        ("transact", {"transaction": "new", "data": [["db/cas", B1, "book/year", 1, 2]]}, 409, "CAS_FAILED"),
        ("speculate", {"data": [["db/cas", B1, "book/year", 1, 2]]}, 409, "CAS_FAILED"),
        ("query", {"query": "[:find ?x :where [_ :book/year ?y] [(quot 1 ?y) ?x]]"}, 400, "DIVISION_BY_ZERO"),
    ],
)
def test_an_error_has_the_read_token_of_its_state(
    books: Database, operation: str, parameters: dict[str, Any], status: int, code: str
) -> None:
    incarnation, t = problem(books.post(operation, **parameters), status, code)["details"]["read_token"].split(".")
    assert t == "2"
    assert books.read("pull", pattern="[:book/year]", entity=B1, min_t=2, incarnation=incarnation) == {"book/year": 0}


def test_a_page_conflicts_only_with_changes_up_to_its_last_row(books: Database) -> None:
    books.transact([{"book/year": year} for year in range(1, 5000)])
    token = ok(books.post("query", query=PAGE, transaction="new"))["transaction"]
    books.transact([{"book/year": 5000}])
    ok(books.post("transact", transaction=token, data=[{"book/isbn": "b2"}]))
    ts = [books.transact([{"book/year": year}])["t"] for year in (-1, 5001, 1)]
    error = problem(books.post("transact", transaction=token, data=[{"book/isbn": "b3"}]), 409, "TX_CONFLICT")
    assert sorted(map(int, error["details"]["conflicts"].split())) == [ts[0], ts[2]]
