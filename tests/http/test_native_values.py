"""Every value type survives a round trip through the native API, also through JavaScript."""

import json

import pytest

from launcher import command
from native import Database, attribute, ok, problem
from plugin import program

UUID = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
INSTANT = "2026-01-31T12:00:00.123Z"
TEXT = 'é "\\\n\u0000\u2028\U0001f600'
LARGE = {"#long": "2305843009213693953"}
# The type, and a value in the plain and in the typed form.
STORED = [
    ("string", TEXT, TEXT),
    ("string", INSTANT, INSTANT),
    ("string", ":a/b", ":a/b"),
    ("boolean", False, False),
    ("long", 2**53 - 1, 2**53 - 1),
    ("long", LARGE, LARGE),
    ("long", {"#long": str(-(2**63))}, {"#long": str(-(2**63))}),
    ("double", 0.1, 0.1),
    ("double", 2.0, {"#double": "2.0"}),
    ("double", "NaN", {"#double": "NaN"}),
    ("double", "-Infinity", {"#double": "-Infinity"}),
    ("float", 0.1, {"#float": 0.1}),
    ("bigint", "1" * 30, {"#bigint": "1" * 30}),
    ("bigdec", "1.50", {"#bigdec": "1.50"}),
    ("keyword", "a/b", {"#keyword": "a/b"}),
    ("symbol", "a/b", {"#symbol": "a/b"}),
    ("uri", "http://x/?a=1", {"#uri": "http://x/?a=1"}),
    ("uuid", UUID, {"#uuid": UUID}),
    ("instant", INSTANT, {"#inst": INSTANT}),
    ("bytes", "AAH/", {"#bytes": "AAH/"}),
    ("tuple", ["a/b", None, INSTANT], [{"#keyword": "a/b"}, None, {"#inst": INSTANT}]),
]
COLLECTIONS = [
    {"#char": "a"},
    {"#set": [1]},
    [1, {"#keyword": "a"}],
    {"a/b": [1, None]},
    {"#map": [["text", 1]]},
]


def through_node(text):
    script = "process.stdout.write(JSON.stringify(JSON.parse(require('fs').readFileSync(0, 'utf8'))))"
    return json.loads(command(program("node"), "-e", script, input=text))


@pytest.fixture(scope="module")
def values(server):
    slots = {"tupleTypes": ["db.type/keyword", "db.type/long", "db.type/instant"]}
    schema = [attribute(f"v/a{n}", name, **(slots if name == "tuple" else {})) for n, (name, *_) in enumerate(STORED)]
    return Database.create(server.web, schema)


def entity(typed):
    return {f"v/a{n}": forms[2 if typed else 1] for n, forms in enumerate(STORED)}


@pytest.mark.parametrize("typed", [False, True])
def test_stored_values_come_back_unchanged(values, typed):
    def store(attributes):
        e = values.transact([{"db/id": "e", **attributes}])["tempids"]["e"]
        for form in [False, True]:
            assert values.read("pull", pattern="[*]", entity=e, typed=form) == {"db/id": e, **entity(form)}
        return e

    e = store(entity(typed))
    datoms = values.read("datoms", index="eavt", components=[e], typed=typed)
    assert [datom[2] for datom in datoms] == list(entity(typed).values())
    for name, value in entity(typed).items():
        query = f"[:find ?v . :in $ ?e :where [?e :{name} ?v]]"
        assert ok(values.post("query", query=query, inputs=[e], typed=typed))["result"] == value
    parsed = through_node(values.get("pull", pattern="[*]", entity=e, typed=typed).text)["result"]
    del parsed["db/id"]
    store(parsed)
    edn = values.get("pull", pattern="[*]", entity=e, format="edn").text
    assert values.transact(f"[{edn.partition(' :result ')[2][:-2]}]")["datom_count"] == 1


def test_inputs_come_back_unchanged(values):
    for value in [typed for _, _, typed in STORED] + COLLECTIONS:
        assert values.read("query", query="[:find ?x . :in ?x]", inputs=[value], typed=True) == value


def test_a_map_binds_a_relation(values):
    assert values.read("query", query="[:find ?k ?v :in [[?k ?v]]]", inputs=[{"#map": [["a", 1]]}]) == [["a", 1]]


def test_a_bare_number_matches_an_attribute_of_any_numeric_type(server):
    prices = Database.create(server.web, [attribute("v/double", "double"), attribute("v/bigdec", "bigdec")])
    e = prices.transact([{"db/id": "e", "v/double": 2, "v/bigdec": 12.5}])["tempids"]["e"]
    query = "[:find ?e . :in $ ?x [?y ...] :where [?e :v/double ?x] [?e :v/bigdec ?y]]"
    assert prices.read("query", query=query, inputs=[2, [1, 12.5]]) == e
    assert prices.read("query", query=query, inputs=[2, {"#set": [1, 12.5]}]) == e


def test_a_scan_can_have_bounds_beyond_the_range_of_a_long(server):
    counts = Database.create(server.web, [attribute("v/long", "long", index=True)], [{"v/long": 1}, {"v/long": 2}])
    for mode, bounds, expected in [
        ("reverse-seek", [1e30], [2, 1]),
        ("seek", [-1e30], [1, 2]),
        ("range", [-1e30, 1e30], [1, 2]),
        ("range", [2, {"#double": "Infinity"}], [2]),
        ("range", [1e30, None], []),
        ("range", [None, -1e30], []),
    ]:
        datoms = counts.read("datoms", index="avet", mode=mode, components=["v/long", *bounds], limit=2)
        assert [datom[2] for datom in datoms] == expected, (mode, bounds)


def test_hints_describe_json(values):
    wrong_type = problem(values.post("transact", data=[{"v/a0": 5}]), 400, "WRONG_TYPE_FOR_ATTRIBUTE")
    assert wrong_type["hint"].startswith("send a value of the attribute's type")
    query = "[:find ?v :in $ ?e :where [?e :v/a0 ?v]]"
    assert "#keyword" in problem(values.post("query", query=query, inputs=["v/no"]), 400, "NOT_A_KEYWORD")["hint"]


def test_a_large_id_names_the_same_entity(values):
    data = [{"db/id": "e", "v/a0": "far"}, {"db/force-partition": {"e": 2**19}}]
    e = through_node(values.post("transact", data=data).text)["tempids"]["e"]
    assert int(e["#long"]) > 2**53
    assert values.transact([["db/add", e, "v/a0", "near"]])["tempids"] == {}
    assert values.read("pull", pattern="[:db/id :v/a0]", entity=e) == {"db/id": e, "v/a0": "near"}


def test_a_list_of_numbers_is_a_vector(server):
    schema = [attribute("v/one", "bytes"), attribute("v/many", "bytes", cardinality="db.cardinality/many")]
    notes, east, north = Database.create(server.web, schema), "AACAPwAAAAA=", "AAAAAAAAgD8="
    e = notes.transact([{"db/id": "e", "v/one": [1, 0.0], "v/many": [[1, 0], [0, 1]]}])["tempids"]["e"]
    found = notes.read("pull", pattern="[*]", entity=e)
    assert (found["v/one"], set(found["v/many"])) == (east, {east, north})
    notes.transact([["db/add", e, "v/one", [0, 1]], ["db/retract", e, "v/many", [0, 1]], {"db/id": e, "v/many": []}])
    assert notes.read("pull", pattern="[:v/one :v/many]", entity=e) == {"v/one": north, "v/many": [east]}
    for value, code, cause in [
        ([1, None], "WRONG_TYPE_FOR_ATTRIBUTE", "not a number"),
        ([1e39], "VALUE_OUT_OF_RANGE", "not finite"),
        ([], "WRONG_TYPE_FOR_ATTRIBUTE", "got []"),
    ]:
        error = problem(notes.post("transact", data=[{"v/one": value}]), 400, code)
        assert ":v/one" in error["detail"] and cause in error["detail"] and "list of numbers" in error["hint"]
