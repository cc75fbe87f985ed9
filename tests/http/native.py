"""What the tests of the native API share."""

import itertools
from collections.abc import Iterator
from http.client import HTTPResponse
from typing import Any

from cluster import Endpoint, Response

EDN = {"content-type": "application/edn"}
_numbers = itertools.count(1)


class Database:
    """A database, through one endpoint."""

    def __init__(self, endpoint: Endpoint, name: str) -> None:
        self.endpoint, self.name, self.path = endpoint, name, f"/v1/databases/{name}"

    @classmethod
    def create(cls, endpoint: Endpoint, *transactions: Any) -> Database:
        database = cls(endpoint, f"native-{next(_numbers)}")
        database.recreate(*transactions)
        return database

    def recreate(self, *transactions: Any) -> None:
        self.endpoint.request("DELETE", self.path)
        ok(self.endpoint.request("PUT", self.path), 201)
        for data in transactions:
            self.transact(data)

    def at(self, endpoint: Endpoint) -> Database:
        return Database(endpoint, self.name)

    def get(self, operation: str, headers: dict[str, str] | None = None, **parameters: Any) -> Response:
        return self.endpoint.get(f"{self.path}/{operation}", params=parameters, headers=headers)

    def post(self, operation: str, headers: dict[str, str] | None = None, **parameters: Any) -> Response:
        return self.endpoint.post(f"{self.path}/{operation}", json=parameters, headers=headers)

    def post_edn(self, operation: str, body: str) -> Response:
        return self.endpoint.post(f"{self.path}/{operation}", body, headers=EDN)

    def read(self, operation: str, **parameters: Any) -> Any:
        """The result of a read, which must be the same by GET and by POST."""
        by_get, by_post = ok(self.get(operation, **parameters)), ok(self.post(operation, **parameters))
        assert by_get == by_post
        return by_get["result"]

    def transact(self, data: Any) -> Any:
        return ok(self.post("transact", data=data))


def attribute(ident: str, value_type: str, **more: Any) -> dict[str, Any]:
    declared = {"db/ident": ident, "db/valueType": f"db.type/{value_type}", "db/cardinality": "db.cardinality/one"}
    return declared | {f"db/{name}": value for name, value in more.items()}


def ok(response: Response, status: int = 200) -> Any:
    assert (response.status, response.headers["content-type"]) == (status, "application/json"), response
    return response.json


def problem(response: Response, status: int, code: str) -> Any:
    assert (response.status, response.headers["content-type"]) == (status, "application/problem+json"), response
    found = response.json
    assert (found["status"], found["code"], found["type"]) == (status, code, f"urn:annals:error:{code}"), found
    assert found["title"] and found["detail"] and found["hint"] and found["kind"]
    assert found["request_id"] == response.headers["x-request-id"]
    return found


def blocks(response: HTTPResponse) -> Iterator[dict[str, str]]:
    """The blocks of an event stream, as their fields. A comment has the empty name."""
    assert (response.status, response.headers["content-type"]) == (200, "text/event-stream")
    pending = b""
    while part := response.read1():
        *complete, pending = (pending + part).split(b"\n\n")
        for block in complete:
            yield dict(line.split(": ", 1) for line in block.decode().split("\n"))
    assert not pending


BOOK_SCHEMA = [
    attribute("book/isbn", "string", unique="db.unique/identity"),
    attribute("book/year", "long", index=True),
    attribute("book/sequel", "ref"),
    attribute("book/tenant", "string"),
]
OF_TENANT = "[{:db/ident :book/of? :db/fn {:params [?e ?tenant] :where [[?e :book/tenant ?tenant]]}}]"
TENANT_POLICY = ("--read-policy", "(book/of? ?e ?claim/tenant)")
