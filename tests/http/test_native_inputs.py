"""Query inputs take the types of the attributes that they are used with."""

import pytest

from native import Database, attribute, ok, problem

ID = "6f1d2c3b-0a4e-4b5f-8c6d-7e8f9a0b1c2d"
NOW = "2026-01-01T00:00:00Z"
RULES = "[[(before ?a ?b) [(< ?a ?b)]] [(expired ?s ?now) [?s :s/at ?at] (before ?at ?now)]]"


@pytest.fixture(scope="module")
def sessions(server):
    types = {"user": "string", "at": "instant", "sum": "bigdec", "kind": "keyword", "n": "long", "state": "ref"}
    schema = [attribute(f"s/{name}", of, index=True) for name, of in (types | {"rate": "float"}).items()]
    schema += [attribute("s/id", "uuid", unique="db.unique/identity"), {"db/ident": "state/on"}]
    ann = {"s/id": ID, "s/user": "ann", "s/at": "2020-01-01", "s/sum": "4.50", "s/kind": "k/a", "s/state": "state/on"}
    ann["s/rate"] = 0.1
    bob = {"s/user": "bob", "s/at": "2099-01-01", "s/sum": 120, "s/n": 7}
    return Database.create(server.web, schema, [attribute("s/key", "tuple", tupleAttrs=["s/id", "s/at"])], [ann, bob])


def users(sessions, binding, clauses, *inputs):
    query = f"[:find [?u ...] :in $ {binding} :where [?s :s/user ?u] {clauses}]"
    return sessions.post("query", query=query, inputs=inputs)


@pytest.mark.parametrize(
    ("binding", "clauses", "inputs"),
    [
        ("?x", "[?s :s/at ?at] [(< ?at ?x)]", [NOW]),
        ("?x", "[?s :s/sum ?v] [(>= ?x ?v)]", ["100.00"]),
        ("?x", "[?s :s/sum ?v] [(* ?v 2) ?w] [(< ?w ?x)]", ["9.5"]),
        ("?x", "[?s :s/sum ?v] [(not= ?v ?x)]", [120]),
        ("?x", "[(get-else $ ?s :s/n 0) ?v] [(< ?v ?x)]", ["1"]),
        ("?x", "[?s :s/kind ?k] [(contains? ?x ?k)]", [{"#set": ["k/a"]}]),
        ("?x", "(or [?s :s/id ?x] [?s :s/user ?x])", ["ann"]),
        ("?x", "[(q [:find [?s ...] :in $ ?y :where [?s :s/at ?at] [(< ?at ?y)]] $ ?x) [?s ...]]", [NOW]),
        ("?x", "[(q [:find ?s (max ?at) :where [?s :s/at ?at]] $) [[?s ?at]]] [(< ?at ?x)]", [NOW]),
        ("% ?x", "(expired ?s ?x)", [RULES, NOW]),
        ("[?x ...]", "[?s :s/id ?x]", [[ID, "00000000-0000-4000-8000-000000000000"]]),
        ("[[?x ?y]]", "[(tuple ?x ?y) ?key] [?s :s/key ?key]", [[[ID, "2020-01-01"]]]),
        ("$ids", "[$ids ?x] [?s :s/id ?x]", [[[ID]]]),
        ("?a ?x", "[?s ?a ?x]", ["s/id", ID]),
        ("% ?x ?y", "[?s :s/at ?at] (before ?at ?x) (before ?u ?y)", [RULES, NOW, "z"]),
        ("% ?x", "(has ?s :s/id ?x)", ["[[(has ?e ?a ?v) [?e ?a ?v]]]", ID]),
        ("?x", '[?s :s/kind ?k] (or-join [?k ?x] [(= ?x "all")] [(= ?k ?x)])', ["all"]),
        ("?x", '[?s :s/id] [?s :s/at ?at] (or-join [?at ?x] [(= ?x "")] [(> ?at ?x)])', [""]),
        ("?x", '(or-join [?s ?x] [?s :s/n ?x] [(clojure.string/starts-with? "1" ?x)]) [?s :s/id]', ["1"]),
        ("?x", "[?s :s/at ?at] [(tuple ?at ?s) ?k] [(< ?k ?x)]", [[NOW, 0]]),
        ("?x ?y", "[(tuple ?x ?y) ?c] [?s :s/at ?at] [(tuple ?at ?s) ?k] [(< ?k ?c)]", [NOW, 0]),
        ("?x", "[(get-some $ ?s :s/at) [_ ?at]] [(< ?at ?x)]", [NOW]),
        ("?x", "[?s :s/state ?v] [(= ?v ?x)]", [{"db/ident": "state/on"}]),
        ("?x", '[(get-else $ ?s :s/kind "none") ?k] [(!= ?k ?x)]', ["none"]),
        ("?x", "[?s :s/kind ?k] [(name ?k) ?n] (or-join [?k ?n ?x] [(= ?k ?x)] [(= ?n ?x)])", ["a"]),
        ("?x", "[?s :s/id] [(inc ?s) ?n] [(!= ?n ?x)]", [0]),
        ("?x ?y", "[?s :s/at ?at] [(< ?at ?y)] [(< ?x ?y)]", ["2000-01-01", NOW]),
        ("?x", "[?s :s/rate ?v] [(<= ?v ?x)]", [0.1]),
        ("?x", "[?s :s/id] [?s :s/at ?at] (or-join [?at ?x] [(false? ?x)] [(> ?at ?x)])", [False]),
        ("?x", "[?s :s/id] [?s :s/at ?at] (or-join [?at ?x] [(string? ?x)] [(> ?at ?x)])", ["any"]),
        ("?s", "", [["s/id", ID]]),
        ("?x", "[?s :s/state ?x]", ["state/on"]),
        ("?n ?skip", ":order-by ?u :desc :limit ?n :offset ?skip", [1, "1"]),
    ],
)
def test_the_plain_spelling_finds_the_right_rows(sessions, binding, clauses, inputs):
    assert ok(users(sessions, binding, clauses, *inputs))["result"] == ["ann"]


@pytest.mark.parametrize(
    ("name", "value"),
    [("at", "tomorrow"), ("at", 1767225600000), ("at", [NOW]), ("sum", "1,5"), ("user", 5), ("key", ["x"])],
)
def test_an_ordering_that_cannot_be_converted_is_rejected(sessions, name, value):
    error = problem(users(sessions, "?x", f"[?s :s/{name} ?v] [(< ?v ?x)]", value), 400, "WRONG_TYPE_FOR_ATTRIBUTE")
    assert error["place"]["field"] == "inputs[0]"


@pytest.mark.parametrize(
    ("binding", "clauses", "value"),
    [("[?x ...]", "[?s :s/id ?x]", [ID, "not a UUID"]), ("?x", "[?s :s/id] [(inc ?s) ?n] [(!= ?n ?x)]", False)],
)
def test_an_input_that_can_never_be_equal_is_rejected(sessions, binding, clauses, value):
    problem(users(sessions, binding, clauses, value), 400, "INCOMPARABLE_TYPES")


def test_a_range_needs_ends_of_the_right_type(sessions):
    assert len(sessions.read("datoms", index="avet", mode="range", components=["s/at", NOW])) == 1
    problem(
        sessions.post("datoms", index="avet", mode="range", components=["s/at", 5]), 400, "WRONG_TYPE_FOR_ATTRIBUTE"
    )


def test_every_value_of_a_response_is_an_input(sessions):
    ann = sessions.read("pull", pattern="[*]", entity=["s/id", ID])
    for entity in (ann, str(ann["db/id"])):
        assert ok(users(sessions, "?s", "", entity))["result"] == ["ann"]
        assert ok(sessions.post("pull", pattern="[*]", entity=entity))["result"] == ann
    for name in ann.keys() - {"db/id"}:
        assert ok(users(sessions, "?x", f"[?s :{name} ?x]", ann[name]))["result"] == ["ann"], name
    problem(sessions.post("transact", data=[{"db/id": str(ann["db/id"]), "s/n": 1}]), 400, "INVALID_ENTITY_ID")
    problem(sessions.post("transact", data=[["db/retractEntity", ID]]), 400, "NOT_A_KEYWORD")


def test_edn_is_not_converted(sessions):
    body = f'{{:query [:find ?s :in $ ?x :where [?s :s/id ?x]] :inputs ["{ID}"]}}'
    assert f'#uuid "{ID}"' in problem(sessions.post_edn("query?format=json", body), 400, "INCOMPARABLE_TYPES")["hint"]


def test_each_limit_has_its_own_plan(sessions):
    for limit in (1, 2, 0, 1):
        assert len(ok(users(sessions, "?n", ":limit ?n", limit))["result"]) == limit
    problem(users(sessions, "?n", ":limit ?n", -1), 400, "ARGS_MISMATCH")
    inner = "[(q [:find ?u :in $ ?n :where [_ :s/user ?u] :limit ?n] $ ?n) [[?u]]]"
    query = f"[:find ?n (count ?u) :in $ [?n ...] :where {inner}]"
    assert sessions.read("query", query=query, inputs=[[1, 2]]) == [[1, 1], [2, 2]]


@pytest.mark.parametrize(("rules", "nesting", "fits"), [(199, 1, True), (20, 19, True), (190, 6, False)])
def test_nested_rules_cannot_overflow_the_stack(sessions, rules, nesting, fits):
    chain = "".join(f"[(r{n} ?s ?x) {'(or ' * nesting}(r{n + 1} ?s ?x){')' * nesting}]" for n in range(rules))
    response = users(sessions, "% ?x", "(r0 ?s ?x)", f"[{chain} [(r{rules} ?s ?x) [?s :s/id ?x]]]", ID)
    assert response.json.get("result", response.json.get("code")) == (["ann"] if fits else "QUERY_TOO_COMPLEX")
