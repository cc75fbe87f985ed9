"""A test server takes a schema file, settings and a key with a policy."""

from pathlib import Path

import pytest

import annalsdb
from annalsdb import Database, call
from annalsdb.testing import DevServer

SCHEMA = Path(__file__).parents[3] / "tests/clients/testing/schema.edn"


@pytest.fixture
def annals_schema() -> Path:
    return SCHEMA


def test_the_fixture_applies_the_schema(annals_db: Database) -> None:
    assert annals_db.transact([call("doc/add", 1, "Ours")]).t


def test_a_server_has_its_schema_settings_and_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("ANNALS_ACCESS_KEY", "for-another-server")
    with DevServer(settings={"limits.string_bytes": 1000}) as server, server.connect() as admin:
        for _ in range(2):
            server.apply_schema("docs", SCHEMA)
        admin.database("docs").transact([call("doc/add", 1, "Ours"), call("doc/add", 2, "Theirs")])
        with pytest.raises(annalsdb.Incorrect, match="VALUE_OUT_OF_RANGE"):
            admin.database("docs").transact([call("doc/add", 1, "x" * 1001)])
        key = server.create_key(
            "acme",
            "docs",
            claims={"tenant": 1, "title": "New"},
            read_policy="(doc/of-tenant? ?e ?claim/tenant)",
            write_policy="(doc/titled? ?e ?claim/title)",
            functions=["doc/add"],
        )
        with server.connect(access_key=key) as tenant:
            docs = tenant.database("docs")
            docs.transact([call("doc/add", 1, "New")])
            with pytest.raises(annalsdb.Forbidden):
                docs.transact([call("doc/add", 1, "Other")])
            assert docs.query("[:find [?t ...] :where [_ :doc/title ?t]]").all() == ["New", "Ours"]
        with pytest.raises(RuntimeError, match=r"absent\.edn"):
            server.apply_schema("docs", "absent.edn")
    with pytest.raises(RuntimeError, match=r"no\.such"):
        DevServer(settings={"no.such": True})
