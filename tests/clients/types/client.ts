// Transactions of the TypeScript client with generated types. `correct` runs against a server.
import assert from "node:assert/strict";
import * as annals from "annalsdb";
import { BigInteger, Decimal, connect, kw, type Database, type Forms, type LiveSession, type TxData } from "annalsdb";
import { connect as connectBrowser } from "annalsdb/browser";
import type * as react from "annalsdb/react";
import type * as empty from "./empty.js";
import type * as odd from "./odd.js";
import { add, call, cas, lookup, patch, retract, retractEntity, type EntityMap, type Schema, type UserEntity } from "./shop.js";

declare const useSession: typeof react.useSession;
const ANN = ["user/email", "ann"] as const;

async function correct(db: Database<Schema>) {
  const bob: EntityMap = { "db/id": "bob", "user/email": "bob", "user/tags": "one", "db/ensure": "user/valid" };
  await db.transact([bob, { "user/email": "ann", "user/age": 30, "user/tags": ["a", kw("b")], "user/friends": new Set(["bob"]) }]);
  await db.transact([
    { "db/id": ANN, "user/place": [1, null], "user/scores": [1, 2n], "user/visits": [[1, ANN]], "user/friends": [ANN] },
    { "order/number": 1, "order/user": ["user/email", "ann"], "order/status": "order.status/open" },
    { "order/number": 2, "order/user": lookup("user/email", "bob"), "order/status": kw("order.status/paid") },
    { "order/number": 3, "order/lines": [{ "line/code": "A", "line/price": new Decimal("1.5") }, { "line/price": 2 }] },
    { "is/bigint": new BigInteger("1"), "is/boolean": true, "is/bytes": new Uint8Array(1), "is/double": 1n, "is/float": 1.5 },
    { "is/instant": new Date(), "is/symbol": "a/b", "is/uri": "urn:a", "is/uuid": crypto.randomUUID(), "user/name": undefined },
    add("annals.tx", "db/doc", "typed"),
  ]);
  await db.transact(["cid", "dan"].map((email) => ({ "user/email": email, "user/friends": [{ "user/email": "bob" }] })));
  await db.transact([{ "user/email": "eve", "order/_user": ["order/number", 3] }, retractEntity(["line/key", ["A", 1.5]])]);
  const forms: Forms<Schema> = [cas(ANN, "user/age", 30, 31), retract(ANN, "user/tags", "a"), retract(ANN, "user/scores")];
  await db.pipeline([forms, [patch(ANN, { "user/place": null, "user/tags": ["c"] }), add(ANN, "user/friends", ANN)]]);
  await db.runTransaction((tx) => tx.transact([call("user/set-age", lookup(...ANN), 32)]));
  const ann = await db.pull<UserEntity>("[*]", ANN);
  assert.deepEqual([ann?.["user/age"], ann?.["user/tags"]?.[0].text, ann?.["user/friends"]?.length], [32, "c", 2]);
}

export function wrongMaps(db: Database<Schema>) {
  // @ts-expect-error a misspelt attribute
  db.transact([{ "user/name": "a", "user/agee": 1 }]);
  // @ts-expect-error in a computed list
  db.transact([1].map((age) => ({ "user/name": "a", "user/agee": age })));
  const order = { "order/number": 1, "order/lines": [{ "line/code": "A", "line/prize": 1 }] };
  // @ts-expect-error nested in a variable
  db.transact([order]);
  // @ts-expect-error a string for a number
  db.transact([{ "user/age": "30" }]);
  // @ts-expect-error a number for a string
  db.transact([{ "user/name": 1 }]);
  // @ts-expect-error a string for an instant
  db.transact([{ "is/instant": "today" }]);
  // @ts-expect-error null
  db.transact([{ "user/name": null }]);
  // @ts-expect-error several values for cardinality one
  db.transact([{ "user/name": ["a", "b"] }]);
  // @ts-expect-error an element
  db.transact([{ "user/tags": ["a", 1] }]);
  // @ts-expect-error a nested value
  db.transact([{ "order/lines": [{ "line/price": true }] }]);
  // @ts-expect-error the reverse of a string attribute
  db.transact([{ "user/_name": 1 }]);
  // @ts-expect-error a lookup ref of an attribute that is not unique
  db.transact([{ "order/user": ["user/name", "a"] }]);
  // @ts-expect-error the value of a lookup ref
  db.transact([{ "db/id": ["order/number", "a"] }]);
  // @ts-expect-error an enumerated value
  db.transact([{ "order/status": "order.status/payed" }]);
  // @ts-expect-error the slots of a tuple
  db.transact([{ "user/place": ["a", 1] }]);
  // @ts-expect-error a composite
  db.transact([{ "line/derived": [1, "A"] }]);
}

export function wrongOperations(db: Database<Schema>) {
  // @ts-expect-error the attribute
  add(1, "user/agee", 1);
  // @ts-expect-error the value
  add(1, "user/age", "1");
  // @ts-expect-error several values
  add(1, "user/tags", ["a"]);
  // @ts-expect-error the attribute
  retract(1, "user/agee");
  // @ts-expect-error the value
  retract(1, "user/age", "1");
  // @ts-expect-error the value
  cas(1, "user/age", null, "1");
  // @ts-expect-error cardinality many
  cas(1, "user/tags", "a", "b");
  // @ts-expect-error the attribute
  patch(1, { "user/age": 1, "user/nme": null });
  // @ts-expect-error the value
  patch(1, { "user/age": "1" });
  // @ts-expect-error a reverse attribute
  patch(1, { "order/_user": 1 });
  // @ts-expect-error the lookup ref
  retractEntity(["user/emial", "a"]);
  // @ts-expect-error the value
  lookup("order/number", "a");
  // @ts-expect-error a predicate
  call("user/adult?", 1);
  // @ts-expect-error the number of arguments
  call("user/set-age", 1);
  // @ts-expect-error an unchecked operation
  db.transact([annals.add(1, "user/agee", 1)]);
}

export function otherHandles(db: Database<Schema>, strange: Database<odd.Schema>, none: Database<empty.Schema>) {
  // @ts-expect-error a serializable transaction
  db.runTransaction((tx) => tx.transact([{ "user/agee": 1 }]));
  // @ts-expect-error a derived handle
  db.atLeast("").withOptions({}).live().transact([{ "user/agee": 1 }]);
  // @ts-expect-error a pipeline
  db.pipeline([[{ "user/agee": 1 }]]);
  // @ts-expect-error a browser
  connectBrowser<Schema>({ url: "/", database: "shop" }).transact([{ "user/agee": 1 }]);
  // @ts-expect-error React
  useSession<Schema>().transact([{ "user/agee": 1 }]);
  // @ts-expect-error an empty schema
  none.transact([{ "user/age": 1 }]);
  strange.transact([{ "a-b/x": 1, "a.b/x": "", "日本/名前": "", "free/many": [1, ""], _parent: 1, length: "" }]);
}

/** Without a type argument, a handle accepts anything, and a typed one can be passed as such a handle. */
export function untyped<T extends annals.EntityMap>(typed: Database<Schema>, map: T, data: TxData) {
  const [db, session]: [Database, LiveSession] = [typed, typed.live()];
  const forms = [annals.add(1, "a/b", 1)];
  forms.push(annals.retractEntity(1));
  const parameters: Parameters<Database["transact"]> = [data];
  return [db.transact([map, ...forms]), db.transact(...parameters), session.transact(data), db.pipeline([data])];
}

const client = await connect();
await correct(client.database<Schema>("shop"));
client.close();
