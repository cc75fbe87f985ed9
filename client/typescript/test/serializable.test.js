// Serializable transactions and patches against a server.
import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { AnnalsError, Edn, Uuid, add, attribute, connect, kw, patch, retractEntity } from "../dist/index.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const COUNTER = ["p/key", "counter"];
const BOOKINGS = "[:find [?b ...] :in $ ?room :where [?b :p/room ?room]]";
const count = async (view) => (await view.pull("[:p/n]", COUNTER))["p/n"];
const commitAsRival = AsyncResource.bind((db, data) => db.transact(data));

async function database() {
  const db = await server.client.createDatabase(`test-${randomUUID()}`);
  await db.transact([
    attribute("p/key", "string", { unique: "identity" }),
    attribute("p/n", "long"),
    attribute("p/room", "string", { index: true }),
    attribute("p/tags", "keyword", { many: true }),
  ]);
  await db.transact([{ "p/key": "counter", "p/n": 0 }]);
  return db;
}

test("callers that all find a room free book it once", async () => {
  const db = await database();
  let [readers, release] = [0];
  const allHaveRead = new Promise((resolve) => (release = resolve));
  const book = async (tx) => {
    const free = !(await tx.query(BOOKINGS, "a").all()).length;
    if (++readers === 8) release();
    await allHaveRead;
    if (free) tx.transact([{ "p/room": "a" }]);
    return free;
  };
  const booked = await Promise.all(Array.from({ length: 8 }, () => db.runTransaction(book)));
  assert.equal(booked.filter(Boolean).length, 1);
  assert.equal((await db.query(BOOKINGS, "a").all()).length, 1);
});

test("reads advance the session basis, but only to a commit", async (t) => {
  const writer = await database();
  const client = await connect({ profile: server.profile });
  t.after(() => client.close());
  const db = client.database(writer.name);
  for (const read of [count, (tx) => tx.query(BOOKINGS, "a").all()]) {
    const { readToken } = await writer.transact([{ "p/room": "a" }]);
    await db.runTransaction(read);
    assert.equal(db.readToken.split(".", 2).join(), readToken.split(".", 2).join());
    const aborts = async (tx) => {
      tx.transact([{ "p/room": "a" }]);
      await read(tx);
      throw new Error("roll back");
    };
    await assert.rejects(db.runTransaction(aborts), /roll back/);
    assert.equal(db.readToken.split(".", 2).join(), readToken.split(".", 2).join());
  }
});

test("a transaction reads its own writes, and reports the final ids", async () => {
  const db = await database();
  const t = await db.sync();
  const { report } = await db.runTransaction(async (tx) => {
    tx.transact([{ "db/id": "new", "p/room": "a" }]);
    const id = (await tx.preview()).tempids.new;
    tx.transact([add(id, "p/n", 7), add(COUNTER, "p/n", 1)]);
    assert.deepEqual(await Promise.all([tx.query(BOOKINGS, "a").all(), count(tx), count(db)]), [[id], 1, 0]);
    assert.equal((await tx.entity(id))["p/n"], 7);
    assert.equal((await tx.datoms("eavt", id).all()).length, 2);
    const change = "[:find ?a ?b :in $ $old :where [$old ?e :p/n ?a] [?e :p/n ?b]]";
    assert.deepEqual(await tx.query(change, tx.asOf(t)).all(), [[0, 1]]);
    return tx;
  });
  assert.equal(db.readToken.split(".", 2).join(), report.readToken.split(".", 2).join());
  assert.deepEqual(await db.pull("[:p/room :p/n]", report.tempids.new), { "p/room": "a", "p/n": 7 });
});

test("a conflict runs the function again", async () => {
  const [db, seen] = [await database(), []];
  await db.runTransaction(async (tx) => {
    if (seen.push(await count(tx)) === 1) await commitAsRival(db, [add(COUNTER, "p/n", 10)]);
    tx.transact([add(COUNTER, "p/n", seen.at(-1) + 1)]);
  });
  assert.deepEqual([seen, await count(db)], [[0, 10], 11]);
});

test("the error at the deadline names the conflict", async () => {
  const db = await database();
  const conflicting = async (tx) => {
    await commitAsRival(db, [add(COUNTER, "p/n", (await count(tx)) + 1)]);
    tx.transact([{ "p/room": "a" }]);
  };
  const error = await db.runTransaction(conflicting, { timeoutMs: 50 }).catch((error) => error);
  assert.deepEqual([error.kind, error.code], ["conflict", "TX_CONFLICT"]);
  assert.match(error.details.attribute, /p\/n$/);
  assert.deepEqual(await db.query(BOOKINGS, "a").all(), []);
});

test("an exception, a caught failed read and a malformed write commit nothing", async () => {
  const db = await database();
  const afterWrite = (step) => db.runTransaction(async (tx) => {
    tx.transact([add(COUNTER, "p/n", (await count(tx)) + 1)]);
    await step(tx);
  });
  await assert.rejects(afterWrite(() => Promise.reject(new RangeError())), RangeError);
  await assert.rejects(afterWrite((tx) => tx.query("[:find ?e :where [?e :p/m]]").all().catch(() => {})), { kind: "incorrect" });
  await assert.rejects(afterWrite((tx) => tx.transact(new Edn("[{"))), { code: /^EDN_/ });
  assert.equal(await count(db), 0);
});

test("a patch replaces, retracts, and needs an existing entity", async () => {
  const db = await database();
  await db.transact([patch(COUNTER, { "p/tags": ["a", "b"], "p/room": "a" })]);
  await db.transact([patch(COUNTER, { "p/tags": new Set(["b", "c"]), "p/n": null, "p/room": undefined })]);
  assert.deepEqual(await db.pull("[:p/n :p/room :p/tags]", COUNTER), { "p/room": "a", "p/tags": [kw("b"), kw("c")] });
  await assert.rejects(db.transact([patch(["p/key", "none"], { "p/n": 1 })]), { kind: "not-found", code: "ENTITY_NOT_FOUND" });
});

test("an aborted preview advances the session basis to its snapshot", async (t) => {
  const [writer, client] = [await database(), await connect({ profile: server.profile })];
  t.after(() => client.close());
  const aborts = async (tx) => {
    tx.transact([{ "p/room": "a" }]);
    throw new RangeError((await tx.preview()).t);
  };
  await assert.rejects(client.database(writer.name).runTransaction(aborts), RangeError);
  assert.equal(client.database(writer.name).readToken.split(".", 2).join(), writer.readToken.split(".", 2).join());
});

test("a conflict with an own commit ends the retries, even if the commit is not awaited", async (t) => {
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const [db, client] = [await database(), await connect({ profile: server.profile })];
  const session = db.live();
  t.after(() => [session.close(), client.close()]);
  const commits = [
    (data) => session.transact(data),
    (data) => client.database(db.name).transact(data),
    () => db.declare([attribute("p/new", "long")]),
    (data, next) => void db.transact(data) ?? db.sync(next),
  ];
  for (const commit of commits) {
    const next = (await db.sync()) + 1;
    const body = async (tx) => {
      await commit([add(COUNTER, "p/n", (await count(tx)) + 1)], next);
      tx.transact([{ "p/room": "a" }]);
    };
    await assert.rejects(db.runTransaction(body), { kind: "incorrect", code: "NESTED_COMMIT", details: { t: `${next}` } });
    assert.deepEqual([await db.sync(), mock.callCount()], [next, 0]);
  }
});

test("a harmless commit gets one warning, and one that outlives the attempt gets none", async (t) => {
  const [db, { mock }] = [await database(), t.mock.method(process, "emitWarning", () => {})];
  await db.runTransaction(async (tx) => {
    if (!(await count(tx))) await commitAsRival(db, [add(COUNTER, "p/n", 1)]);
    await db.transact([{ "p/room": "log" }]);
    tx.transact([{ "p/room": "a" }]);
  });
  assert.deepEqual([(await db.query(BOOKINGS, "log").all()).length, mock.callCount()], [2, 1]);
  let release;
  const ended = new Promise((resolve) => (release = resolve));
  const [later] = await db.runTransaction(() => [ended.then(() => db.transact([]))]);
  release();
  await later;
  assert.equal(mock.callCount(), 1);
});

test("a wrong argument is an AnnalsError and a built-in error", async () => {
  const db = await database();
  const calls = [
    [RangeError, () => db.entity(-1)],
    [RangeError, () => db.entity(2n ** 64n)],
    [RangeError, () => db.entity(2 ** 53)],
    [RangeError, () => db.pull("[*]", NaN)],
    [RangeError, () => db.asOf(new Date("never"))],
    [TypeError, () => new Uuid("1")],
    [TypeError, () => db.transact([retractEntity(undefined)])],
    [TypeError, () => db.runTransaction(function* (tx) { yield tx.transact([]); })],
    [TypeError, () => db.runTransaction(async function* (tx) { yield tx.transact([]); })],
  ];
  for (const [BuiltIn, call] of calls) {
    const error = await Promise.resolve().then(call).catch((error) => error);
    assert.ok(error instanceof BuiltIn && error instanceof AnnalsError, `${call}: ${error}`);
    assert.deepEqual([error.kind, error.where()], ["incorrect", undefined]);
  }
  assert.ok(!(new TypeError() instanceof AnnalsError) && !(null instanceof AnnalsError));
});

test("a number beyond 2^53 is a double, but not a long", async () => {
  const db = await database();
  await db.declare([attribute("p/x", "double")]);
  await assert.rejects(db.transact([add(COUNTER, "p/n", 2 ** 53)]), { code: "WRONG_TYPE_FOR_ATTRIBUTE" });
  await db.transact([add(COUNTER, "p/n", 2n ** 53n + 1n), add(COUNTER, "p/x", 2 ** 60)]);
  assert.deepEqual(await db.pull("[:p/n :p/x]", COUNTER), { "p/n": 2n ** 53n + 1n, "p/x": 2 ** 60 });
});

test("a reference declares its target", async () => {
  const db = await database();
  await db.declare([attribute("p/owner", "ref", { target: "p/key", onDelete: "reject" })]);
  await db.transact([{ "p/owner": COUNTER }]);
  await assert.rejects(db.transact([retractEntity(COUNTER)]), { code: "ENTITY_REFERENCED" });
});
