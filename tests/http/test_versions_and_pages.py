"""What all HTTP protocols share: the version behind an ETag, and the cursors behind pages."""

import pytest

SCHEMA = """[
  {:db/ident :doc/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
  {:db/ident :doc/owner :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
  {:db/ident :doc/mine? :db/fn {:params [?e ?owner] :where [[?e :doc/owner ?owner]]}}
  {:db/ident :doc/second? :db/fn {:params [?e] :where [[?e :doc/id 2]]}}]"""
DOCUMENTS = '[{:doc/id 1 :doc/owner "ann"} {:doc/id 2 :doc/owner "bob"}]'
IDS = "[:find [?id ...] :where [_ :doc/id ?id]]"
DESCENDING = "[:find ?n :in ?count :where [(range ?count) [?n ...]] :order-by [[?n :desc]]]"


class Cache:
    """Revalidates one GET, as a browser does."""

    def __init__(self, endpoint, database, **params):
        self.endpoint, self.path, self.params = endpoint, f"/v1/databases/{database}/query", {"query": IDS, **params}
        self.etag = '"none"'

    def get(self):
        """The sorted result, or the status if it is not 200."""
        response = self.endpoint.get(self.path, params=self.params, headers={"if-none-match": f'"x", W/{self.etag}'})
        if response.status != 200:
            return response.status
        self.etag = response.headers["etag"]
        return sorted(response.json["result"])


def test_a_fixed_basis_is_revalidated_against_the_present_policy(server):
    database = server.create_database(SCHEMA, DOCUMENTS)
    policy = ("--claim", "owner=ann", "--read-policy", "(doc/mine? ?e ?claim/owner)")
    key = server.create_key("--role", "reader", "--database", database, *policy)
    ann, admin = Cache(server.web.with_key(key), database, t=2), Cache(server.web, database, t=2)
    assert (ann.get(), ann.get(), admin.get()) == ([1], 304, [1, 2])

    server.transact(database, '[{:doc/id 1 :doc/owner "bob"} {:doc/id 2 :doc/owner "ann"}]')
    wait_for_latest(server, database)
    assert (ann.get(), ann.get(), admin.get()) == ([2], 304, 304)

    server.transact(database, '[{:db/ident :doc/mine? :db/fn {:params [?e ?o] :where [[?e :doc/owner "bob"]]}}]')
    wait_for_latest(server, database)
    assert ann.get() == [1]


def test_a_changed_filter_and_an_excision_invalidate_a_response(server):
    database = server.create_database(SCHEMA, DOCUMENTS)
    filtered = Cache(server.web, database, as_of=2, filters=["(doc/second? ?e)"])
    past, fixed = Cache(server.web, database, as_of=2), Cache(server.web, database, t=2)
    assert (filtered.get(), filtered.get()) == ([2], 304)

    server.transact(database, "[{:db/ident :doc/second? :db/fn {:params [?e] :where [[?e :doc/id 1]]}}]")
    assert (filtered.get(), past.get(), past.get(), fixed.get()) == ([1], [1, 2], 304, [1, 2])

    server.transact(database, "[{:db/excise [:doc/id 1]}]")
    assert past.get() == [2]
    assert server.web.get(fixed.path, params=fixed.params, headers={"if-none-match": fixed.etag}).json["code"] == (
        "BASIS_COLLECTED"
    )


def test_a_recreated_database_invalidates_a_response_at_the_same_t(server):
    database = server.create_database(SCHEMA, DOCUMENTS)
    cache = Cache(server.web, database)
    assert cache.get() == [1, 2]
    assert server.web.request("DELETE", f"/v1/databases/{database}").status == 200
    server.create_database(SCHEMA, "[{:doc/id 3}]", name=database)
    assert cache.get() == [3]


def test_a_speculation_has_a_version_only_with_its_own_instant(server):
    path = f"/v1/databases/{server.create_database(SCHEMA)}/query"
    params = {"query": IDS, "with": [[{"doc/id": 5}]]}
    volatile = server.web.get(path, params=params)
    assert (volatile.json["result"], volatile.headers["etag"]) == ([5], None)
    assert volatile.headers["cache-control"] == "no-store"
    assert server.web.get(path, params={**params, "with_instant": "2999-01-01"}).headers["etag"]


def test_round_robin_paging_runs_a_sorted_query_once_on_each_server(cluster):
    database = cluster.create_database()
    reruns = resumed(cluster.peers, "anew")
    pages = list(paged([peer.web for peer in cluster.peers], database, 4000, lambda _: 100))
    assert [len(page) for page in pages] == [100] * 40
    assert [row for page in pages for row in page] == [[n] for n in reversed(range(4000))]
    assert resumed(cluster.peers, "anew") - reruns == 1


@pytest.mark.parametrize(("count", "lengths"), [(0, [0]), (3, [3]), (4, [3, 1]), (1305, [3, 700, 2, 600])])
def test_a_page_is_short_only_at_the_end_even_if_the_size_changes(server, database, count, lengths):
    pages = list(paged([server.web], database, count, lambda number: [3, 700, 2, 600][number]))
    assert [len(page) for page in pages] == lengths
    assert [row for page in pages for row in page] == [[n] for n in reversed(range(count))]


def test_abandoned_pages_leave_workers_for_other_reads(start):
    server = start("--memory", "--set", "peer-server.quotas.concurrency=4")
    database = server.create_database()
    for _ in range(12):
        assert next(paged([server.web], database, 5000, lambda _: 2)) == [[4999], [4998]]
    assert server.peers[0].metric("annals_cursors_kept") == 2


def paged(endpoints, database, count, size_of):
    body = {"query": DESCENDING, "inputs": [count]}
    for number in range(count + 1):
        endpoint = endpoints[number % len(endpoints)]
        response = endpoint.post(f"/v1/databases/{database}/query", json={**body, "page_rows": size_of(number)})
        assert response.status == 200, response
        yield response.json["result"]
        if not response.json["next"]:
            return
        body["resume"] = response.json["next"]


def resumed(peers, source):
    return sum(peer.metric("annals_cursors_resumed_total", **{"from": source}) for peer in peers)


def wait_for_latest(server, database):
    """A read at a fixed t does not wait for later transactions, but a linearizable one does."""
    assert server.web.get(f"/v1/databases/{database}/query", params={"query": IDS}).status == 200
