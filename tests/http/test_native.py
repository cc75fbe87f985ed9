"""The operations, formats, parameters and errors of the native API."""

import json
import uuid

import pytest

from native import BOOK_SCHEMA, EDN, OF_TENANT, Database, ok, problem

YEARS = "[:find ?isbn ?year :where [?b :book/isbn ?isbn] [?b :book/year ?year] :order-by ?isbn]"
ROWS = [["b1", 1998], ["b2", 2001], ["b3", 2005]]
B1 = ["book/isbn", "b1"]


@pytest.fixture(scope="module")
def books(server):
    """b1 and b2 are added at t 3, and b3 at t 4."""
    first = [
        {"book/isbn": "b1", "book/year": 1998, "book/sequel": "second", "book/tenant": "acme"},
        {"db/id": "second", "book/isbn": "b2", "book/year": 2001},
    ]
    return Database.create(server.web, BOOK_SCHEMA, OF_TENANT, first, [{"book/isbn": "b3", "book/year": 2005}])


def test_the_envelope_and_the_headers_describe_the_result(books, server):
    response = books.at(server.main).get("query", query=YEARS)
    incarnation = ok(server.web.get(books.path))["incarnation"]
    columns = [{"name": "?isbn", "type": "string"}, {"name": "?year", "type": "long"}]
    assert ok(response) == {"t": 4, "incarnation": incarnation, "columns": columns, "result": ROWS}
    assert (response.headers["annals-t"], response.headers["annals-incarnation"]) == ("4", incarnation)
    assert ok(books.get("query", query="[:find ?x . :in ?x]", inputs=[7])) == {
        "t": None,
        "incarnation": None,
        "columns": [{"name": "?x", "type": None}],
        "result": 7,
    }


@pytest.mark.parametrize(
    ("find", "result", "empty", "edn", "csv"),
    [
        ("?i ?y", [["b1", 1998]], [], '#{["b1" 1998]}', "?i,?y\r\nb1,1998\r\n"),
        ("?i .", "b1", None, '"b1"', "?i\r\nb1\r\n"),
        ("[?i ?y]", ["b1", 1998], None, '["b1" 1998]', "?i,?y\r\nb1,1998\r\n"),
        ("[?i ...]", ["b1"], [], '["b1"]', "?i\r\nb1\r\n"),
        ("?i ?y :keys a b/c", [{"a": "b1", "b/c": 1998}], [], '#{{:a "b1" :b/c 1998}}', "a,b/c\r\nb1,1998\r\n"),
        ("?i ?y :strs a b", [{"a": "b1", "b": 1998}], [], '#{{"a" "b1" "b" 1998}}', "a,b\r\nb1,1998\r\n"),
    ],
)
def test_every_shape_in_every_format(books, find, result, empty, edn, csv):
    query = f"[:find {find} :in $ ?y :where [?b :book/year ?y] [?b :book/isbn ?i]]"
    assert books.read("query", query=query, inputs=[1998]) == result
    assert books.read("query", query=query, inputs=[1]) == empty
    rows = result if empty == [] else [result]
    for name, media_type, check in [
        ("edn", "application/edn", lambda text: text.endswith(f" :result {edn}}}\n")),
        ("ndjson", "application/x-ndjson", lambda text: [json.loads(line) for line in text.splitlines()] == rows),
        ("csv", "text/csv; charset=utf-8", lambda text: text == csv),
    ]:
        response = books.get("query", {"accept": "application/json"}, query=query, inputs=[1998], format=name)
        assert response.headers["content-type"] == media_type and check(response.text), response
        accept = {"accept": f"application/json;q=0.5, {media_type.partition(';')[0]}"}
        assert books.post("query", accept, query=query, inputs=[1998]).body == response.body
    assert books.get("query", query=query, inputs=[1], format="csv").text == csv.splitlines(True)[0]


def test_the_position_of_an_input_determines_what_it_is(books):
    rules = "[[(year ?b ?y) [?b :book/year ?y]]]"
    query = "[:find (pull ?b pattern) . :in % $ pattern ?y :where (year ?b ?y)]"
    assert books.read("query", query=query, inputs=[rules, "[:book/isbn]", 2001]) == {"book/isbn": "b2"}
    assert books.read("query", query="[:find ?x . :in $ ?x]", inputs=[rules]) == rules
    added = "[:find [?i ...] :in $ $old :where [?b :book/isbn ?i] ($old not [?b :book/isbn])]"
    earlier = {"name": books.name, "as_of": 3}
    assert books.read("query", query=added, inputs=[earlier]) == ["b3"]
    assert books.read("query", query="[:find ?x . :in $ ?x]", inputs=[earlier]) == earlier
    assert books.read("query", query="[:find ?y . :in $rows :where [$rows 1 ?y]]", inputs=[[[1, 2], [3, 4]]]) == 2
    for tag in ["", "#annals/db "]:
        body = f'{{:query {added} :inputs [{tag}{{:name "{books.name}" :as-of 3}}]}}'
        assert ok(books.post_edn("query", body))["result"] == ["b3"]
    body = f"{{:query {query} :inputs [{rules} [:book/isbn] 2001]}}"
    assert ok(books.post_edn("query", body))["result"] == {"book/isbn": "b2"}


def test_views_levels_and_windows(books):
    instant = books.read("log", start=4)[0]["datoms"][0][2]
    for parameters, rows in [
        ({"t": 3}, ROWS[:2]),
        ({"min_t": 4}, ROWS),
        ({"max_staleness_ms": 0}, ROWS),
        ({"as_of": 3}, ROWS[:2]),
        ({"as_of": instant}, ROWS),
        ({"as_of": {"#inst": instant}}, ROWS),
        ({"since": 3}, ROWS[2:]),
        ({"history": True, "offset": 1, "limit": 1}, ROWS[1:2]),
        ({"filters": ['(book/of? ?e "acme")']}, ROWS[:1]),
        ({"with": [[["db/retractEntity", B1]], '[[:db/retractEntity [:book/isbn "b2"]]]']}, ROWS[2:]),
        ({"timeout-ms": 30000, "as-of": 3}, ROWS[:2]),
    ]:
        assert books.read("query", query=YEARS, **parameters) == rows, parameters
    combined = books.endpoint.post(f"{books.path}/query?limit=1&history", json={"query": YEARS, "since": None})
    assert ok(combined)["result"] == ROWS[:1]
    assert ok(books.post_edn("query", f"\ufeff; saved\r\n{YEARS}\r\n"))["result"] == ROWS
    problem(books.get("query", query=YEARS, incarnation=str(uuid.uuid4())), 404, "DB_NOT_FOUND")


def test_pull_and_entity(books):
    pulled = books.read("pull", pattern="[:db/id :book/isbn {:book/sequel [:book/year]}]", entity=B1)
    assert pulled == {"db/id": pulled["db/id"], "book/isbn": "b1", "book/sequel": {"book/year": 2001}}
    entities = [pulled["db/id"], {"#lookup": ["book/isbn", "b2"]}, ["book/isbn", "none"]]
    assert books.read("pull", pattern="[:book/year]", entities=entities) == [
        {"book/year": 1998},
        {"book/year": 2001},
        None,
    ]
    assert books.read("pull", pattern="[:db/ident]", entity="book/year") == {"db/ident": "book/year"}
    assert books.read("pull", pattern="[*]", entities=[]) == []
    assert books.read("entity", entity=pulled["db/id"], keys=["book/year"])["book/year"] == 1998
    assert books.read("entity", entities=[B1])[0]["book/tenant"] == "acme"
    assert books.get("pull", pattern="[:book/year]", entities=[B1], format="ndjson").text == '{"book/year":1998}\n'
    body = '{:pattern [:book/year] :entity [:book/isbn "b1"] :format :edn}'
    assert books.post_edn("pull", body).text.endswith(" :result {:book/year 1998}}\n")
    assert ok(books.post_edn("entity", '{:entities [[:book/isbn "b1"]] :keys [:book/year]}'))["result"][0]["book/year"]


def test_indexes(books):
    def values(**parameters):
        return [datom[2] for datom in books.read("datoms", **parameters)]

    [[e, a, v, tx, added]] = books.read("datoms", index="eavt", components=[B1, "book/year"])
    assert (a, v, added) == ("book/year", 1998, True)
    assert values(index="aevt", components=["book/year", e, 1998, tx]) == [1998]
    assert values(index="avet", components=["book/year", 2001]) == [2001]
    assert [datom[0] for datom in books.read("datoms", index="vaet", components=[["book/isbn", "b2"]])] == [e]
    assert values(index="avet", components=["book/year", 2000], mode="seek", limit=2) == [2001, 2005]
    assert values(index="avet", components=["book/year", 2001], mode="reverse-seek", limit=2) == [2001, 1998]
    assert values(index="avet", components=["book/year", None, 2005], mode="range") == [1998, 2001]
    assert values(index="avet", components=["book/year", 2001], mode="range") == [2001, 2005]
    assert ok(books.post_edn("datoms", "{:index :avet :components [:book/year 1998]}"))["result"] == [
        [e, a, v, tx, True]
    ]
    csv = books.get("datoms", index="avet", components=["book/year", 1998], format="csv")
    assert csv.text == f"e,a,v,tx,added\r\n{e},book/year,1998,{tx},true\r\n"
    walk = {"index": "avet", "pattern": "[:book/isbn]", "start": ["book/year", 2001]}
    assert books.read("index-pull", **walk) == [{"book/isbn": "b2"}, {"book/isbn": "b3"}]
    assert books.read("index-pull", **walk, reverse=True) == [{"book/isbn": "b2"}, {"book/isbn": "b1"}]


def test_the_log_is_grouped_by_transaction(books):
    log = books.read("log", start=3)
    assert [(entry["t"], len(entry["datoms"])) for entry in log] == [(3, 7), (4, 3)]
    assert all(datom[3] == entry["tx"] for entry in log for datom in entry["datoms"])
    assert books.read("log", start=log[0]["tx"], end=4) == log[:1]
    assert books.read("log", start=5) == []
    assert [json.loads(line) for line in books.get("log", start=3, format="ndjson").text.splitlines()] == log
    assert f":result [{{:t 4 :tx {log[1]['tx']} :datoms [[" in books.get("log", start=4, format="edn").text
    assert books.get("log", start=4, format="csv").text.startswith("t,e,a,v,tx,added\r\n4,")


def test_explain_and_stats(books):
    explained = ok(books.post("explain", query=YEARS, analyze=True))["result"]
    assert ":book/year" in explained["text"] and isinstance(explained["plan"], dict)
    text = books.get("explain", query=YEARS, format="text")
    assert text.headers["content-type"] == "text/plain; charset=utf-8" and ":book/year" in text.text
    counts = {"ident": "book/isbn", "datoms": 3, "current": 3, "entities": 3, "values": 3}
    assert counts in books.read("stats")["attributes"]
    assert ":ident :book/isbn" in books.get("stats", format="edn").text


def test_databases_are_created_listed_and_deleted(server):
    web, path = server.web, "/v1/databases/native%2Dcatalog"
    options = {"schema_flexibility": "read", "keep_history": False}
    created = ok(web.request("PUT", path, json=options), 201)
    described = {"name": "native-catalog", "t": 0, "incarnation": created["incarnation"], **options}
    assert created == described | {"created": True}
    assert ok(web.request("PUT", path, params=options)) == described | {"created": False}
    problem(web.request("PUT", path), 409, "DB_EXISTS")
    assert ok(web.get(path)) == described and described in ok(web.get("/v1/databases/"))["databases"]
    assert ":schema-flexibility :read" in web.get(path, params={"format": "edn"}).text
    reader = web.with_key(server.create_key("--role", "reader", "--database", "native-catalog", "--claim", "a=b"))
    assert ok(reader.get("/v1/databases")) == {"databases": [described]}
    caller = ok(reader.get("/v1/whoami"))
    grant = {"name": caller["principal"], "role": "reader", "databases": ["native-catalog"], "policy": None}
    assert (caller["claims"], caller["grants"], caller["expires"]) == ({"a": "b"}, [grant], None)
    problem(reader.request("DELETE", path), 403, "ROLE_MISSING")
    other = {"query": "[:find ?e :in $x :where [$x ?e]]", "inputs": [{"name": "sample"}]}
    problem(reader.post(f"{path}/query", json=other), 403, "ROLE_MISSING")
    assert ok(web.request("DELETE", path)) == {"name": "native-catalog", "incarnation": created["incarnation"]}
    problem(web.request("DELETE", path), 404, "DB_NOT_FOUND")
    problem(web.get(path), 404, "DB_NOT_FOUND")
    problem(web.request("PUT", "/v1/databases/a%20b"), 400, "DB_NAME")


def test_a_transaction_is_committed_once_for_each_id(server):
    books, key = Database.create(server.web, BOOK_SCHEMA), str(uuid.uuid4())
    data = [{"db/id": "#new", "book/isbn": "b1", "book/year": 1998}]
    status = ok(books.get(f"transactions/{key}"))
    assert (status["committed"], status["t"], status["tx_id"]) == (False, None, key)
    preview = ok(books.post("speculate", data=data))
    report = ok(books.post("transact", {"idempotency-key": key}, data=data))
    assert (report["t"], report["tx_id"], report["replayed"], report["datom_count"]) == (2, key, False, 3)
    assert report["datoms"][0] == [report["tx"], "db/txInstant", report["instant"], report["tx"], True]
    assert report["datoms"][1] == [report["tempids"]["#new"], "book/isbn", "b1", report["tx"], True]
    assert (preview["t"], preview["tempids"], preview["datoms"][1:]) == (2, report["tempids"], report["datoms"][1:])
    headers = {"idempotency-key": f'"{key.upper()}"', "content-type": "Application/JSON; charset=utf-8"}
    again = server.web.post(f"{books.path}/transact", json.dumps({"data": data}, indent=2), headers=headers)
    assert ok(again) == report | {"replayed": True}
    assert ok(books.get(f"transactions/{key}")) == status | {"committed": True, "t": 2}
    assert problem(books.post("transact", {"idempotency-key": key}, data=[]), 400, "TX_ID_REUSED")["tx_id"] == key
    problem(books.post("transact", {"idempotency-key": "order-1"}, data=[]), 400, "TX_ID_INVALID")
    problem(books.get("transactions/order-1"), 400, "TX_ID_INVALID")

    failed = problem(books.post("transact", data=[["db/cas", B1, "book/year", 1, 2]]), 409, "CAS_FAILED")
    assert failed["details"]["value"] == "1998" and not ok(books.get(f"transactions/{failed['tx_id']}"))["committed"]
    assert "datoms" not in ok(books.post("transact", data='[{:book/isbn "b2"}]', omit_datoms=True))
    assert ok(books.post_edn("transact", '[{:book/isbn "b3"}]'))["t"] == 4
    edn = books.post_edn("transact", '{:data [{:db/id "x" :book/isbn "b4"}] :format :edn}').text
    assert edn.startswith("{:t 5 ") and ":tx-id #uuid " in edn and ':tempids {"x" ' in edn and ':book/isbn "b4"' in edn


@pytest.mark.parametrize(
    ("operation", "parameters", "field", "hint"),
    [
        ("query", {}, "query", "Datalog"),
        ("query", {"query": YEARS, "limt": 1}, "limt", "did you mean limit?"),
        ("query", {"query": YEARS, "asOf": 1}, "asOf", "did you mean as_of?"),
        ("query", {"query": YEARS, "args": []}, "args", "did you mean inputs?"),
        ("query", {"query": YEARS, "access_token": "x"}, "access_token", "Authorization"),
        ("query", {"query": YEARS, "as_of": 1, "as-of": 1}, "as-of", "once"),
        ("query", {"query": YEARS, "t": 1, "min_t": 1}, "min_t", "only one"),
        ("query", {"query": YEARS, "limit": -1}, "limit", ""),
        ("query", {"query": YEARS, "limit": 1.5}, "limit", ""),
        ("query", {"query": YEARS, "page_rows": 0}, "page_rows", ""),
        ("query", {"query": YEARS, "history": "yes"}, "history", ""),
        ("query", {"query": YEARS, "format": "xml"}, "format", ""),
        ("query", {"query": YEARS, "inputs": 1}, "inputs", ""),
        ("query", {"query": YEARS, "inputs": [1, {"#instant": "2020"}]}, "inputs[1]", "#inst"),
        ("query", {"query": "[:find ?e :in $x :where [$x ?e]]", "inputs": [{"nme": "x"}]}, "inputs[0].nme", "name"),
        ("pull", {"pattern": "[*]"}, "entity", "entities"),
        ("pull", {"pattern": "[*]", "entity": 1, "entities": [1]}, "entities", "only one"),
        ("datoms", {"index": "eavt", "mode": "range"}, "index", ""),
    ],
)
def test_invalid_parameters_are_named(books, operation, parameters, field, hint):
    for send in [books.get, books.post]:
        found = problem(send(operation, **parameters), 400, "INVALID_ARGUMENT")
        assert found["place"]["field"] == field and hint in found["hint"], found


def test_positions_refer_to_what_was_sent(books):
    def marked(response, text):
        place = problem(response, 400, response.json["code"])["place"]
        before = text.encode()[: place["start_byte"]].decode()
        assert (place["line"], place["column"]) == (before.count("\n") + 1, len(before.rpartition("\n")[2]) + 1)
        return place["field"], text.encode()[place["start_byte"] : place["end_byte"]].decode()

    query = '[:find ?y\n :where [_ :book/isbn "é"] [_ :book/yeer ?y]]'
    assert marked(books.post("query", query=query), query) == ("query", ":book/yeer")
    assert marked(books.get("query", query=query), query) == ("query", ":book/yeer")
    walk = {"index": "avet", "start": ["book/year"], "pattern": "[:book/year 7]"}
    assert marked(books.post("index-pull", **walk), walk["pattern"]) == ("pattern", "7")
    assert books.get("datoms", index="avet", components=["book/year", "x"]).json["place"] == {"field": "components[1]"}
    assert marked(books.get("pull", pattern="[*]", entity="[:a 1]"), "[:a 1]") == ("entity", ":")
    for operation, body, expected in [
        ("query", f"{{:limit 1\n :query {query}}}", ("query", ":book/yeer")),
        ("query", "{:query [:find]\n :limt 1}", ("limt", ":limt")),
        ("pull", "{:pattern [*]\n :entity [:book/year 1]}", ("entity", "[:book/year 1]")),
        ("transact", '; é\n{:data [{:book/year "x"}]}', ("data", '"x"')),
        ("speculate", '{:with [[]]\n :data [{:book/year "x"}]}', ("data", '"x"')),
        ("speculate", '{:with [[] [{:book/year "x"}]]\n :data []}', ("with[1]", '"x"')),
    ]:
        assert marked(books.post_edn(operation, body), body) == expected
    for operation, body, expected in [
        ("transact", '{"data": [{"book/year": 1},\n {"book/year": "x"}]}', ("data[1]", '{"book/year": "x"}')),
        ("speculate", '{"data": [{"book/year": 1}, {"book/yeer": 1}]}', ("data[1]", '{"book/yeer": 1}')),
        ("datoms", '{"index": "avet", "components": ["book/year", {"#long": "x"}]}', ("components[1]", '"x"')),
        ("datoms", '{"index": "avet", "components": ["book/tenant"],}', ("body", ",")),
        ("datoms", '{"index": "eavt",\n "components": [["book/year", 1]]}', ("components[0]", '["book/year", 1]')),
    ]:
        response = books.endpoint.post(f"{books.path}/{operation}", body, headers={"content-type": "application/json"})
        assert marked(response, body) == expected


def test_requests_that_http_itself_rejects(books, server):
    web, path = server.web, f"{books.path}/query"
    form = {"content-type": "application/x-www-form-urlencoded"}
    assert "--json" in problem(web.post(path, '{"query":"[]"}', headers=form), 415, "INVALID_ARGUMENT")["hint"]
    problem(web.post(f"{books.path}/transact", params={"data": []}), 415, "INVALID_ARGUMENT")
    assert books.get("query", {"accept": "image/png"}, query=YEARS).status == 406
    assert "/query?" in problem(web.get(f"{books.path}/qeury"), 404, "INVALID_ARGUMENT")["hint"]
    assert web.request("PUT", path).headers["allow"] == "GET, HEAD, POST"
    assert web.request("PATCH", books.path).headers["allow"] == "GET, HEAD, PUT, DELETE"
    problem(web.get(f"{books.path}/transact"), 405, "UNSUPPORTED")
    problem(web.get(path, json={"query": YEARS}), 400, "INVALID_ARGUMENT")
    problem(web.post(path, params={"query": YEARS}, json={"query": YEARS}), 400, "INVALID_ARGUMENT")
    problem(web.post(path, json=[YEARS]), 400, "INVALID_ARGUMENT")
    problem(web.get(f"{path}?query=%ff"), 400, "INVALID_ARGUMENT")
    problem(books.post("query", query=YEARS, as_of="7"), 400, "INVALID_ARGUMENT")
    assert "%2B" in problem(web.get(f"{books.path}/stats?as_of=2020-01-01T00:00+01:00"), 400, "EDN_BAD_INST")["hint"]
    assert "UTF-16" in problem(web.post(path, YEARS.encode("utf-16"), headers=EDN), 400, "EDN_INVALID_STRING")["detail"]
    problem(books.post("query", query=YEARS + " " * 2**20), 413, "MESSAGE_TOO_LARGE")
    problem(books.at(web.with_key(None)).get("query", query=YEARS, access_token=server.key), 401, "UNAUTHENTICATED")


def test_head_and_the_root(books, server):
    for path in [f"{books.path}/stats", books.path, "/v1/whoami", "/v1/databases/missing"]:
        get, head = server.web.get(path), server.web.request("HEAD", path)
        assert (head.status, head.body, head.headers["etag"]) == (get.status, b"", get.headers["etag"])
        assert head.headers["content-length"] == str(len(get.body))
    assert server.web.request("HEAD", f"{books.path}/changes").status == 200
    anonymous = server.web.with_key(None)
    for path in ["/", "/v1", "/v1/"]:
        assert ok(anonymous.get(path)) == {"docs": "/v1/docs", "openapi": "/v1/openapi.json"}
        page = anonymous.get(path, headers={"accept": "text/html,*/*;q=0.8"})
        assert (page.status, page.headers["location"]) == (302, "/v1/docs")
