"""A mistake in a query or a pull is a problem with a position, in every format."""

import pytest

from native import BOOK_SCHEMA, Database, ok, problem


@pytest.fixture(scope="module")
def books(server):
    return Database.create(server.web, BOOK_SCHEMA, [{"book/isbn": isbn, "book/year": 1998} for isbn in ("b1", "b2")])


def test_a_sum_counts_equal_values_of_different_entities(books):
    assert ok(books.get("query", query="[:find (sum ?year) . :where [?b :book/year ?year]]"))["result"] == 3996


@pytest.mark.parametrize("name", ["json", "csv"])
def test_an_ambiguous_count_has_a_position_and_a_correction(books, name):
    response = books.get("query", query="[:find (count ?year) . :where [?b :book/year ?year]]", format=name)
    error = problem(response, 400, "AMBIGUOUS_AGGREGATE")
    assert (error["place"]["field"], error["place"]["column"]) == ("query", 8)
    assert ":with ?b" in error["hint"]


@pytest.mark.parametrize(
    ("operation", "read"),
    [("pull", {"entity": ["book/isbn", "b1"]}), ("index-pull", {"index": "avet", "start": [":book/isbn"]})],
)
def test_an_unknown_attribute_has_its_position_in_the_pattern(books, operation, read):
    error = problem(books.get(operation, pattern="[:book/yaer]", **read), 400, "NOT_AN_ENTITY")
    assert (error["place"]["field"], error["place"]["column"]) == ("pattern", 2)
