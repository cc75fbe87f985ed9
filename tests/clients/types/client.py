"""Transactions of the Python client with generated types. `correct` runs against a server."""

from datetime import date
from decimal import Decimal
from typing import Final, cast
from uuid import uuid4

import annalsdb
import empty
import odd
from annalsdb import AsyncDatabase, Database, Tx, kw
from shop import EntityMap, Form, Schema, UserEntity, add, call, cas, lookup, patch, retract, retract_entity

ANN: Final = ("user/email", "ann")


def correct(db: Database[Form]) -> None:
    bob: EntityMap = {"db/id": "bob", "user/email": "bob", "user/tags": "one", "db/ensure": "user/valid"}
    db.transact([bob, {"user/email": "ann", "user/age": 30, "user/tags": ["a", kw("b")], "user/friends": {"bob"}}])
    db.transact(
        [
            {"db/id": ANN, "user/place": (1, None), "user/scores": [1, 2], "user/visits": [(1, ANN)]},
            {"order/number": 1, "order/user": ("user/email", "ann"), "order/status": "order.status/open"},
            {"order/number": 2, "order/user": lookup("user/email", "bob"), "order/status": kw("order.status/paid")},
            {"order/number": 3, "order/lines": [{"line/code": "A", "line/price": Decimal("1.5")}, {"line/price": 2}]},
            {"is/bigint": 1, "is/boolean": True, "is/bytes": b"", "is/double": Decimal(1), "is/float": 1.5},
            {"is/instant": date.today(), "is/symbol": "a/b", "is/uri": "urn:a", "is/uuid": uuid4()},
            add("annals.tx", "db/doc", "typed"),
        ]
    )
    db.transact({"user/email": email, "user/friends": [{"user/email": "bob"}, ANN]} for email in ("cid", "dan"))
    db.transact([{"user/email": "eve", "order/_user": ("order/number", 3)}, retract_entity(("line/key", ("A", 1.5)))])
    forms: list[Form] = [cas(ANN, "user/age", 30, 31), retract(ANN, "user/tags", "a"), retract(ANN, "user/scores")]
    db.pipeline([forms, [patch(ANN, {"user/place": None, "user/tags": ["c"]}), add(ANN, "user/friends", ANN)]])
    db.run_transaction(set_age)
    ann = cast(UserEntity, db.pull("[*]", ANN))
    assert (ann["user/age"], ann["user/tags"], len(ann["user/friends"])) == (32, ["c"], 2)


def set_age(tx: Tx[Form]) -> None:
    tx.transact([call("user/set-age", lookup("user/email", "ann"), 32)])


def wrong_maps(db: Database[Form]) -> None:
    db.transact([{"user/name": "a", "user/agee": 1}])  # type: ignore
    db.transact([{"user/name": "a", "user/agee": age} for age in (1, 2)])  # type: ignore
    db.transact([{"order/lines": [{"line/code": "A", "line/prize": 1}]}])  # type: ignore
    db.transact([{"user/age": "30"}])  # type: ignore
    db.transact([{"user/age": 1.5}])  # type: ignore
    db.transact([{"user/name": 1}])  # type: ignore
    db.transact([{"is/instant": "today"}])  # type: ignore
    db.transact([{"user/name": None}])  # type: ignore
    db.transact([{"user/name": ["a", "b"]}])  # type: ignore
    db.transact([{"user/tags": ["a", 1]}])  # type: ignore
    db.transact([{"order/lines": [{"line/price": "cheap"}]}])  # type: ignore
    db.transact([{"user/_name": 1}])  # type: ignore
    db.transact([{"order/user": ("user/name", "a")}])  # type: ignore
    db.transact([{"db/id": ("order/number", "a")}])  # type: ignore
    db.transact([{"order/status": "order.status/payed"}])  # type: ignore
    db.transact([{"user/place": ("a", 1)}])  # type: ignore
    db.transact([{"line/derived": (1, "A")}])  # type: ignore


def wrong_operations(db: Database[Form]) -> None:
    add(1, "user/agee", 1)  # type: ignore
    add(1, "user/age", "1")  # type: ignore
    add(1, "user/tags", ["a"])  # type: ignore
    retract(1, "user/agee")  # type: ignore
    retract(1, "user/age", "1")  # type: ignore
    cas(1, "user/age", None, "1")  # type: ignore
    cas(1, "user/tags", "a", "b")  # type: ignore
    patch(1, {"user/age": 1, "user/nme": None})  # type: ignore
    patch(1, {"user/age": "1"})  # type: ignore
    patch(1, {"order/_user": 1})  # type: ignore
    retract_entity(("user/emial", "a"))  # type: ignore
    lookup("order/number", "a")  # type: ignore
    call("user/adult?", 1)  # type: ignore
    call("user/set-age", 1)  # type: ignore
    db.transact([annalsdb.add(1, "user/agee", 1)])  # type: ignore


def other_handles(db: Database) -> None:
    typed = db.typed(Schema)
    typed.run_transaction(lambda tx: tx.transact([{"user/agee": 1}]))  # type: ignore
    typed.pipeline([[{"user/agee": 1}]])  # type: ignore
    with typed.at_least("").with_read_level("session").live() as session:
        session.transact([{"user/agee": 1}])  # type: ignore
    db.typed(empty.Schema).transact([{"user/age": 1}])  # type: ignore
    db.typed(odd.Schema).transact([{"a-b/x": 1, "日本/名前": "", "free/many": [1, ""], "_parent": 1}, odd.call("run!")])


async def with_asyncio(db: AsyncDatabase) -> None:
    await db.typed(Schema).transact([{"user/age": 1}])
    await db.typed(Schema).transact([{"user/agee": 1}])  # type: ignore
    await db.typed(Schema).live().transact([{"user/age": "1"}])  # type: ignore


def untyped(typed: Database[Form], data: annalsdb.TxData) -> None:
    """Without a type argument, a handle accepts anything, and a typed one can be passed as such a handle."""
    other_handles(typed)
    annalsdb.connect().database("shop").pipeline([data, [{"a/b": 1}, annalsdb.add(1, "a/b", 1)]])


with annalsdb.connect() as client:
    correct(client.database("shop").typed(Schema))
