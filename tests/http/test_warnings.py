"""Warnings in the body and the header of a response, and their parameters."""

import pytest

from native import BOOK_SCHEMA, Database, ok, problem

TOTAL = "[:find (sum ?year) . :where [?b :book/year ?year]]"
TRUNCATING_CALL = [["list/count", 1]]


@pytest.fixture(scope="module")
def books(server):
    return Database.create(server.web, BOOK_SCHEMA, [{"book/isbn": "b1", "book/year": 1998}])


def test_a_warning_has_a_code_a_position_and_a_correction(books):
    response = books.get("query", query=TOTAL)
    body = ok(response)
    (warning,) = body["warning_details"]
    assert (warning["code"], warning["hint"], body["result"]) == ("COLLAPSED_DUPLICATES", "add :with ?b", 1998)
    assert warning["place"] == {"field": "query", "line": 1, "column": 8, "start_byte": 7, "end_byte": 18}
    assert body["warnings"] == [f"{warning['message']}; {warning['hint']}"]
    csv = books.get("query", query=TOTAL, format="csv")
    assert response.headers["annals-warnings"] == csv.headers["annals-warnings"] == "COLLAPSED_DUPLICATES"


def test_strict_mode_fails_unless_the_code_is_ignored(books):
    pull = {"pattern": "[:book/yaer]", "entity": ["book/isbn", "b1"], "strict_warnings": True}
    error = problem(books.get("pull", **pull), 400, "STRICT_WARNING")
    assert (error["details"]["warning"], error["place"]["field"]) == ("UNKNOWN_ATTRIBUTE", "pattern")
    response = books.get("query", query=TOTAL, strict_warnings=True, ignore_warnings=["COLLAPSED_DUPLICATES"])
    assert not {"warnings", "warning_details"} & set(ok(response))
    assert "annals-warnings" not in response.headers


@pytest.fixture(scope="module")
def readers(server):
    schema = """[{:db/ident :list/readers :db/valueType :db.type/long :db/cardinality :db.cardinality/many}]"""
    lists = Database.create(server.web, schema, [{"db/id": 1, "list/readers": list(range(1001))}])
    body = '{:params [?e] :where [[(pull $ [:list/readers] ?e) ?list]] :tx [[:db/add ?e :db/doc "counted"]]}'
    ok(lists.post("transact", data=f"[{{:db/ident :list/count :db/fn {body}}}]"))
    return lists


def test_a_report_has_the_warnings_about_its_transaction(readers):
    for operation in ("speculate", "transact"):
        report = ok(readers.post(operation, data=TRUNCATING_CALL))
        assert [warning["code"] for warning in report["warning_details"]] == ["PULL_TRUNCATED"]


def test_a_transaction_can_ignore_a_code_and_a_preview_can_be_strict(readers):
    problem(readers.post("speculate", data=TRUNCATING_CALL, strict_warnings=True), 400, "STRICT_WARNING")
    assert readers.post("transact", data=TRUNCATING_CALL, strict_warnings=True).status == 400
    for operation in ("speculate", "transact"):
        report = ok(readers.post(operation, data=TRUNCATING_CALL, ignore_warnings=["PULL_TRUNCATED"]))
        assert "warning_details" not in report


def test_each_page_has_the_warnings_about_its_own_rows(server):
    schema = """[{:db/ident :list/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one
                  :db/unique :db.unique/identity}
                 {:db/ident :list/readers :db/valueType :db.type/long :db/cardinality :db.cardinality/many}]"""
    sizes = [1, 1001, 1, 1001]
    rows = [{"list/number": number, "list/readers": list(range(size))} for number, size in enumerate(sizes)]
    lists = Database.create(server.web, schema, rows)
    for operation, read in [
        ("query", {"query": "[:find ?n (pull ?l [*]) :where [?l :list/number ?n] :order-by ?n]"}),
        ("index-pull", {"index": "avet", "pattern": "[*]", "start": [":list/number"]}),
    ]:
        resume = None
        for size in sizes:
            page = ok(lists.post(operation, page_rows=1, resume=resume, **read))
            codes, resume = [warning["code"] for warning in page.get("warning_details", [])], page["next"]
            assert codes == ["PULL_TRUNCATED"] * (size > 1000)
