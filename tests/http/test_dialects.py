"""The same text gets Datomic's answer in the protocols of Datomic and Datahike, and the native answer under /v1.

Each test has a server of its own, so that its first protocol is the first to prepare each text.
"""

import pytest

import datahike
import datomic_client
from native import Database, attribute, ok, problem
from transit import kw

SUM = "[:find (sum ?price) :where [?item :item/price ?price]]"
COUNT = "[:find (count ?item) :where [?item :item/price 99]]"
SCALAR_COUNT = "[:find (count ?item) . :where [?item :item/price 99]]"
SCALAR = "[:find ?price . :where [_ :item/price ?price] :order-by [?price]]"
# Datomic's client accepts a scalar only in a subquery.
NESTED_SCALAR = f"[:find ?price :where [(q {SCALAR} $) ?price]]"
PATTERN = "[:item/sizes]"
PULL = f"[:find (pull ?item {PATTERN}) :where [?item :item/price 4]]"
SIZES = 1001


@pytest.fixture
def shop(start):
    server = start("--memory")
    schema = [
        attribute("item/price", "long"),
        attribute("item/sizes", "long", cardinality="db.cardinality/many"),
    ]
    items = [{"item/price": 10}, {"item/price": 10}, {"item/price": 4, "item/sizes": list(range(SIZES))}]
    return server, Database.create(server.web, schema, items)


def native(_server, database):
    assert database.read("query", query=SUM) == [[24]]
    assert database.read("query", query=COUNT) == [[0]]
    assert database.read("query", query=SCALAR_COUNT) == 0
    for query in (SCALAR, NESTED_SCALAR):
        problem(database.get("query", query=query), 400, "TOO_MANY_ROWS")
    [[item]] = database.read("query", query=PULL)
    assert len(item["item/sizes"]) == SIZES
    assert len(database.read("pull", pattern=PATTERN, entity=cheapest(database))["item/sizes"]) == SIZES


def by_datahike(server, database):
    client = datahike.Client(server.web)
    db = client.run(f'(d/db (d/connect {{:store {{:id "{database.name}"}}}}))')
    assert client.call("q", SUM, db) == [[14]]
    assert client.call("q", COUNT, db) == []
    assert client.call("q", SCALAR_COUNT, db) is None
    assert client.call("q", SCALAR, db) == 4
    [[item]] = client.call("q", PULL, db)
    assert len(item[kw("item/sizes")]) == 1000
    assert len(client.call("pull", db, PATTERN, cheapest(database))[kw("item/sizes")]) == 1000


def by_datomic(server, database):
    client = datomic_client.Client(server.web.with_key(None))
    db = client.db(database.name)
    assert client.q(SUM, db) == [[14]]
    assert client.q(COUNT, db) == []
    assert client.q(NESTED_SCALAR, db) == [[4]]
    [[item]] = client.q(PULL, db)
    assert len(item[kw("item/sizes")]) == 1000
    assert len(client.call("pull", db, selector=PATTERN, eid=cheapest(database))["result"][kw("item/sizes")]) == 1000


def cheapest(database):
    return ok(database.get("query", query="[:find ?item . :where [?item :item/price 4]]"))["result"]


@pytest.mark.parametrize("compatible", [by_datahike, by_datomic])
@pytest.mark.parametrize("first", ["native", "compatible"])
def test_each_protocol_keeps_its_answers_in_either_order(shop, compatible, first):
    for check in (native, compatible, native) if first == "native" else (compatible, native, compatible):
        check(*shop)
