"""Datahike's HTTP API under /datahike."""

import json
from pathlib import Path

import pytest

from datahike import MEDIA_TYPES, POSTED, Client, Rejected, decode, edn, get, to_edn
from launcher import ROOT
from test_datomic_library import clojure_of
from transit import Tagged, kw

HERE = Path(__file__).parent
CASES = edn((HERE / "datahike_cases.edn").read_text())
NAMES = edn("[:find ?name :where [_ :name ?name]]")
EDN = {"content-type": "application/edn"}


@pytest.fixture
def client(server):
    """A client with the connection `conn` to a database of one entity."""
    client = Client(server.web)
    client.create('{:schema-flexibility :read :initial-tx [{:name "Ann"}]}')
    return client


@pytest.mark.parametrize("format", MEDIA_TYPES)
@pytest.mark.parametrize("case", CASES, ids=lambda case: get(case, "name"))
def test_case(server, case, format):
    client = Client(server.web, format)
    client.create(to_edn(get(case, "config")))
    client.evaluate(get(case, "steps"))


@pytest.mark.parametrize("format", MEDIA_TYPES)
def test_arguments_in_the_url_and_by_post_over_tls(server, client, format):
    db, other = client.run("current"), Client(server.main, format, in_url=True)
    assert other.call("q", NAMES, db) == {("Ann",)}
    headers = EDN | {"accept": MEDIA_TYPES[format]}
    response = server.main.post("/datahike/q", to_edn([NAMES, db]), headers=headers)
    assert (response.headers["content-type"], decode(response)) == (MEDIA_TYPES[format], {("Ann",)})


def test_plain_json_is_typed_by_the_schema(server):
    def post(function, *arguments):
        response = server.web.post(f"/datahike/{function}", json=arguments)
        assert response.status == 200, response
        return response

    config = post("create-database", "{:schema-flexibility :write}").json
    assert config["remote-peer"] is None and config["store"]["id"][0] == "!uuid"
    conn = post("connect", config).json
    assert conn == ["!datahike/Connection", [config["store"]["id"], ["!kw", "db"]]]
    types = {"code": "string", "kind": "keyword", "weight": "double", "next": "ref"}
    schema = [{"db/ident": name, "db/valueType": f"db.type/{type}"} for name, type in types.items()]
    post("transact", conn, [*schema[1:], schema[0] | {"db/unique": "db.unique/identity"}])
    report = post("transact", conn, [{"db/id": "a", "code": "a", "kind": "big/box", "weight": 2}]).json
    assert report[0] == "!datahike/TxReport" and report[1]["tx-data"][0][0] == "!datahike/Datom"
    post("transact", conn, [["db/add", -1, "code", "b"], ["db/add", -1, "next", ["code", "a"]]])
    query = '[:find ?k ?w :in $1 :where [$1 ?b :code "b"] [$1 ?b :next ?a] [$1 ?a :kind ?k] [$1 ?a :weight ?w]]'
    assert post("q", query, post("db", conn).json).text == '["!set",[[["!kw","big/box"],2.0]]]'
    assert post("pull", conn, "[:weight]", ["code", "a"]).text == '{"weight":2.0}'
    assert len(post("datoms", conn, "aevt", "kind", report[1]["tempids"]["a"], "big/box").json) == 1


def test_every_route_has_its_verb_and_is_documented(server):
    document = server.web.with_key(None).get("/datahike/swagger.json").json
    assert (document["swagger"], document["basePath"], len(document["paths"])) == ("2.0", "/datahike", 25)
    for path, operations in document["paths"].items():
        assert set(operations) == ({"post"} if path[1:] in POSTED else {"get", "post"})
        for method in ("GET", "POST", "PUT"):
            response = server.web.request(method, f"/datahike{path}", "[]", headers=EDN)
            assert response.status == (400 if method.lower() in operations else 405), response
            assert "POST" in response.headers["allow"] if response.status == 405 else "requires" in response.text
    for page in ("/datahike", "/datahike/", "/datahike/swagger"):
        assert "/datahike/swagger.json" in server.web.with_key(None).get(page).text
    assert server.web.post("/q", "[]", headers=EDN).status == 404


@pytest.mark.parametrize("name", ["load-entities", "gc-storage", "valid-at", "merge-db", "branch", "transact!-writer"])
def test_an_unsupported_route_is_rejected_by_name(server, name):
    error = Rejected(Client(server.web).send(name))
    assert (error.status, error.message) == (501, f"Annals does not support Datahike's {name}")


@pytest.mark.parametrize(
    ("path", "body", "headers", "status", "words"),
    [
        ("q", b"\x80", {"content-type": "application/cbor", "accept": "application/cbor"}, 415, ":format :transit"),
        ("q?args=gA", None, {}, 415, ":format :transit"),
        ("q", "[]", {"content-type": "text/plain"}, 415, "application/edn"),
        ("q", "[]", EDN | {"accept": "application/cbor"}, 406, "application/edn"),
        ("q?args=%25&f=edn", None, {}, 400, "base64url"),
        ("q", "[\n [:find", EDN, 400, '"line" "2"'),
        ("q", "{}", EDN, 400, "a vector of arguments"),
        ("q", '[["!uuid", 1]]', {"content-type": "application/json"}, 400, "requires a UUID"),
        ("q", "[" * 10_000, {"content-type": "application/transit+json"}, 400, "INVALID_ARGUMENT"),
        ("schema", '[#datahike/DB {:store-id ["sample" :db] :max-tx 536870913}]', EDN, 400, "connect or db"),
        ("pull-mnay", "[]", EDN, 404, "did you mean pull-many?"),
    ],
    ids=range(11),
)
def test_a_bad_request_gets_its_status_and_a_way_out(server, path, body, headers, status, words):
    response = server.web.request("GET", f"/datahike/{path}", body, headers=headers)
    assert (Rejected(response).status, words in response.text) == (status, True), response


def test_the_token_is_a_credential_in_either_header(server, client):
    body, anonymous = to_edn([client.names["conn"]]), server.web.with_key(None)
    for name, prefix in (("authorization", "token "), ("token", ""), ("authorization", "Bearer ")):
        assert anonymous.post("/datahike/db", body, headers=EDN | {name: prefix + server.key}).status == 200
        error = Rejected(anonymous.post("/datahike/db", body, headers=EDN | {name: prefix + "a:b"}))
        assert (error.status, error.code) == (401, "UNAUTHENTICATED")
    Client(anonymous, names=client.names).run('(fails 401 "UNAUTHENTICATED" (d/transact conn [{:name "Bob"}]))')
    assert client.call("q", NAMES, client.run("current")) == {("Ann",)}


def test_only_the_forms_of_the_request_can_revive_an_entity(client):
    function = '{:db/ident :set-name :db/fn "{:params [?e] :tx [[:db/add ?e :name \\"Cid\\"]]}"}'
    client.call("transact", client.names["conn"], edn(f"[{function} [:db/retractEntity 1]]"))
    with pytest.raises(Rejected, match="was deleted"):
        client.call("transact", client.names["conn"], edn("[[:set-name 1]]"))
    client.call("transact", client.names["conn"], edn('[{:db/id 1 :name "Bob"}]'))
    assert client.call("q", NAMES, client.run("current")) == {("Bob",)}


def test_a_pointer_grants_nothing(server, client):
    client.run("(def db current)")
    reader = Client(server.web.with_key(server.create_key("--role", "reader", "--database", "sample")))
    reader.names |= client.names
    reader.run("""[(fails 403 "ROLE_MISSING" (d/pull db [:name] 1)) (fails 403 "ROLE_MISSING" (d/schema db))
                   (def sample {:store {:id "sample"}})
                   (is (d/q [:find ?a :where [[:release/code "BK-117"] ?a "BK-117"]] (d/connect sample))
                       #{[:release/code]})
                   (fails 403 "ROLE_MISSING" (d/transact (d/connect sample) []))
                   (fails 403 "ROLE_MISSING" (d/delete-database sample))]""")


@pytest.mark.parametrize("format", MEDIA_TYPES)
def test_only_create_database_returns_the_secrets_of_a_configuration(server, format):
    client = Client(server.web, format)
    config = client.run("""{:store {:backend :jdbc :id new-id :password "hunter2"} :search-cache-size 10
                            :remote-peer {:backend :datahike-server :url "http://localhost" :token "hunter2"}}""")
    created = client.send("create-database", config)
    defaults = edn("{:branch :db :schema-flexibility :write :keep-history? true :attribute-refs? false}")
    assert (decode(created), created.headers["cache-control"]) == (config | defaults, "no-store")
    assert client.call("connect", decode(created)) == client.call("connect", config)
    rejected = [client.send(function, config) for function in ("create-database", "db", "q", "schema")]
    assert [response.status for response in rejected] == [409, 400, 400, 400]
    assert "hunter2" not in "".join(response.text for response in rejected) + server.log()
    assert get(Rejected(rejected[0]).data, "type") == kw("db-already-exists")


@pytest.mark.parametrize("function", ["q", "query-stats"])
def test_an_error_has_no_position_in_a_rewritten_query(client, function):
    for attribute, has_position in ((":name", True), ("?a", False)):
        query = f"[:find ?e :where [?e {attribute}] [(unknown? ?e)]]"
        error = Rejected(client.send(function, query, client.run("current")))
        assert (error.code, "column" in get(error.data, "details")) == ("UNKNOWN_FUNCTION", has_position)


def test_no_return_value(client):
    response = client.send("transact", *client.run('[conn [{:name "Bob"}]]'), headers={"no-return-value": "true"})
    assert (response.status, decode(response)) == (200, None)
    assert client.call("q", NAMES, client.run("current")) == {("Ann",), ("Bob",)}


@pytest.mark.parametrize("format", MEDIA_TYPES)
def test_a_large_result_is_streamed(server, format):
    query = edn("[:find ?i ?text :in ?text :where [(range 6000) [?i ...]]]")
    response = Client(server.web, format).send("q", query, "x" * 100)
    assert response.headers["content-length"] is None
    assert decode(response) == {(i, "x" * 100) for i in range(6000)}


def test_an_etag_depends_on_the_body_and_not_on_its_claimed_id(server, client):
    def request(query, **headers):
        body = to_edn([query, client.run("current")])
        return server.web.request("GET", "/datahike/q?args-id=1", body, headers=EDN | headers)

    first = request(NAMES)
    assert first.headers["cache-control"] == "private, no-cache"
    held = {"if-none-match": first.headers["etag"]}
    assert request(NAMES, **held).status == 304
    assert request(edn("[:find ?e :where [?e :name]]"), **held).text == "#{[1]}"
    client.run('(d/transact conn [{:name "Bob"}])')
    assert request(NAMES, **held).status == 200


def test_pointers_work_at_another_peer_server_and_after_a_restart(cluster):
    one, other = (Client(peer.web) for peer in cluster.peers)
    conn = one.create()
    db = get(one.call("transact", conn, edn('[{:name "Ann"}]')), "db-after")
    assert other.call("db", conn) == db
    other.call("transact", conn, edn('[{:db/id 1 :name "Anna"}]'))
    history = one.call("history", one.call("db", conn))
    cluster.peers[1].restart()
    assert other.call("q", NAMES, db) == {("Ann",)}
    assert other.call("q", NAMES, history) == {("Ann",), ("Anna",)}
    altered = Tagged(db.tag, db.value | {kw("max-tx"): get(db, "max-tx") + 1})
    assert other.send("q", NAMES, altered).status == 404


@pytest.mark.full
def test_the_document_is_valid_swagger(server):
    schemathesis = pytest.importorskip("schemathesis")
    schemathesis.openapi.from_dict(json.loads(server.web.get("/datahike/swagger.json").text)).validate()


@pytest.mark.full
def test_the_cases_and_the_migration_in_clojure(server, tmp_path):
    directory = HERE / "datahike_client"
    arguments = [f"{server.web.url}/datahike", server.key, HERE / "datahike_cases.edn", ROOT / "docs/from-datahike.md"]
    output = clojure_of(directory / "pom.xml", tmp_path)(directory / "check.clj", *arguments)
    assert output == f"{2 * len(CASES)} cases and the migration passed\n"
