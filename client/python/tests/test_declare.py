"""Declaring attributes at startup, against a server."""

import asyncio

import pytest

import annalsdb
from annalsdb import add, attribute, kw
from annalsdb.testing import DevServer

SCHEMA = [
    attribute("p/key", tuple, unique="identity") | {"db/tupleAttrs": ["p/name", "p/n"]},
    attribute("p/name", str, component=False),
    attribute("p/n", int),
    attribute("p/parts", "ref", many=True, component=True),
    attribute("p/place", (float, float)),
    {"db/ident": "color/red"},
]
NAMES = "[:find [?name ...] :where [?p :p/name ?name] [?p :p/key]]"


def test_declare_keeps_a_rename(annals_db: annalsdb.Database) -> None:
    annals_db.declare(SCHEMA)
    annals_db.transact([{"p/name": "Ann", "p/n": 1}])
    annals_db.transact([add(kw("p/name"), "db/ident", kw("p/full-name"))])
    annals_db.declare(SCHEMA)
    assert annals_db.query(NAMES).all() == ["Ann"]


def test_a_mismatch_is_rejected(annals_db: annalsdb.Database) -> None:
    annals_db.declare(SCHEMA)
    annals_db.declare([attribute("p/parts", "ref", many=True)])
    for other in attribute("p/n", str), attribute("p/parts", "ref", many=True, component=False):
        with pytest.raises(annalsdb.Incorrect) as raised:
            annals_db.declare([other])
        assert raised.value.code == "INVALID_ALTER_ATTRIBUTE"


def test_declare_with_asyncio(annals_server: DevServer) -> None:
    async def names() -> list[str]:
        async with annalsdb.connect_async(annals_server.profile) as client:
            db = await client.create_database("declared")
            await db.declare(SCHEMA)
            await db.transact([{"p/name": "Ann"}])
            await db.declare(SCHEMA)
            return await db.query(NAMES).all()

    assert asyncio.run(names()) == ["Ann"]
