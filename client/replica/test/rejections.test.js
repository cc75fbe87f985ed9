// Rejections are kept until they are dismissed or resolved.
import assert from "node:assert/strict";
import { test } from "node:test";
import { add, cas, memoryStore } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { browser } from "./browser.js";
import { caughtUp, database, directory, gate, intercepted, loaded, offline, open, quota, task, until } from "./fixtures.js";

const A = ["task/code", "a"];
const FAILING = [cas(A, "task/title", "wrong", "b")];
const MINE = [{ "db/id": A, "task/title": "mine", "task/points": 2 }];
const ids = (replica) => replica.status.rejections.map(({ id }) => id);
const fields = (db) => db.pull("[:task/title :task/points]", A);

/** Returns a database, and a replica whose edit of two fields has a conflict in one. */
async function conflicted(t, options, transactOptions = { checked: true }) {
  const db = await database([{ ...task("a"), "task/points": 1 }]);
  const [replica, network] = await offline(t, db, options);
  const transaction = replica.transact(MINE, transactOptions);
  await db.transact([add(A, "task/title", "theirs")]);
  network.connect();
  if (transactOptions.checked) await assert.rejects(transaction.committed, { code: "CAS_FAILED" });
  return { db, replica, network, transaction };
}

test("a rejection survives reloads until it is dismissed, and is reported once", async (t) => {
  const heard = [];
  const options = { store: fileStore(directory()), onRejected: ({ id }) => heard.push(id) };
  const { db, replica, transaction } = await conflicted(t, options);
  const [{ conflicts }] = replica.status.rejections;
  await replica.close();
  let again = await loaded(t, db, options);
  await caughtUp(again, db);
  const [kept] = again.status.rejections;
  assert.deepEqual([kept.id, kept.error.code, kept.conflicts, heard], [transaction.id, "CAS_FAILED", conflicts, [kept.id]]);
  await again.close();
  again = await open(t, db, options);
  again.dismiss(kept); // It does not have the store's epoch yet.
  assert.deepEqual(ids(again), []);
  await again.close();
  assert.deepEqual(ids(await open(t, db, options)), []);
});

test("a resolution after a reload keeps the fields that did not conflict", async (t) => {
  for (const [data, title] of [[undefined, "theirs"], [[add(A, "task/title", "both")], "both"]]) {
    const store = memoryStore();
    const { db, replica } = await conflicted(t, { store });
    await replica.close();
    const again = await loaded(t, db, { store });
    const [rejection] = again.status.rejections;
    const { committed } = again.resolve(rejection, data);
    assert.deepEqual(ids(again), []);
    assert.throws(() => again.resolve(rejection), { code: "INVALID_ARGUMENT" });
    await committed;
    await again.close();
    assert.deepEqual([await fields(db), ids(await open(t, db, { store }))], [{ "task/title": title, "task/points": 2 }, []]);
  }
});

test("a conflict handler keeps the fields that did not conflict", async (t) => {
  const onConflict = (all) => all.map((it) => add(it.entity, it.attribute, `${it.theirs} / ${it.mine}`));
  const { db, replica, transaction } = await conflicted(t, { onRejected: assert.fail }, { onConflict });
  await transaction.committed;
  assert.deepEqual([await fields(db), ids(replica)], [{ "task/title": "theirs / mine", "task/points": 2 }, []]);
});

test("a resolution is checked, and its own rejection has all of its edits", async (t) => {
  const { db, replica, network } = await conflicted(t);
  network.disconnect();
  const second = replica.resolve(replica.status.rejections[0], [add(A, "task/title", "both")]);
  await db.transact([add(A, "task/title", "newer")]);
  network.connect();
  await assert.rejects(second.committed, { code: "CAS_FAILED" });
  assert.deepEqual(ids(replica), [second.id]);
  await replica.transact(replica.status.rejections[0].data).committed;
  assert.deepEqual(await fields(db), { "task/title": "both", "task/points": 2 });
});

test("a rejection returns if its resolution cannot be stored", async (t) => {
  let isFull = false;
  const inner = memoryStore();
  const store = intercepted(inner, (method) => isFull && method === "append" && Promise.reject(quota()));
  const { db, replica, transaction } = await conflicted(t, { store });
  isFull = true;
  await assert.rejects(replica.resolve(replica.status.rejections[0]).committed, { code: "DISK_FULL" });
  assert.deepEqual(ids(replica), [transaction.id]);
  await replica.close();
  assert.deepEqual(ids(await open(t, db, { store: inner })), [transaction.id]);
});

test("an edit that could not be stored can be resolved", async (t) => {
  let isFull = true;
  const db = await database([task("a")]);
  const store = intercepted(memoryStore(), (method) => isFull && method === "append" && Promise.reject(quota()));
  const replica = await loaded(t, db, { store });
  await assert.rejects(replica.transact(MINE).committed, { code: "DISK_FULL" });
  isFull = false;
  const [rejection] = replica.status.rejections;
  await replica.resolve(rejection, rejection.data).committed;
  assert.deepEqual([await fields(db), ids(replica)], [{ "task/title": "mine", "task/points": 2 }, []]);
});

test("any tab can dismiss a rejection, also if the owner closes without storing that", async (t) => {
  let isBroken = false;
  const [db, [options]] = [await database([task("a")]), browser()];
  const store = intercepted(options.store, (method) => isBroken && method === "write" && Promise.reject(new Error("broken")));
  const [owner, tab] = [await loaded(t, db, { ...options, store }), await loaded(t, db, options)];
  const sent = [1, 2, 3].map(() => owner.transact(FAILING));
  await until(tab, () => ids(tab).length === 3);
  tab.dismiss(tab.status.rejections[0]);
  await until(owner, () => ids(owner).length === 2);
  await owner.transact([]).committed;
  isBroken = true;
  tab.dismiss(tab.status.rejections[0]);
  await until(owner, () => owner.status.storageError);
  await owner.close();
  await until(tab, () => tab.status.owner);
  await tab.close();
  assert.deepEqual(ids(await open(t, db, options)), [sent[2].id]);
});

test("a tab that was frozen does not resolve a conflict that another has resolved", async (t) => {
  let isFrozen = false;
  const [db, [options, network], [thawed, thaw]] = [await database([task("a")]), browser(), gate()];
  const owner = await loaded(t, db, options);
  const store = intercepted(options.store, (name) => isFrozen && name === "read" && thawed);
  const tab = await loaded(t, db, { ...options, store });
  network.disconnect();
  isFrozen = true;
  const onConflict = t.mock.fn(() => []);
  const { committed } = tab.transact(MINE, { onConflict });
  await db.transact([add(A, "task/title", "theirs")]);
  network.connect();
  await until(owner, () => ids(owner).length);
  await owner.resolve(owner.status.rejections[0]).committed;
  await owner.close();
  thaw();
  await assert.rejects(committed, { code: "CAS_FAILED" });
  assert.deepEqual([onConflict.mock.callCount(), ids(tab)], [0, []]);
});
