// Rejections are kept until they are dismissed or resolved.
import assert from "node:assert/strict";
import { test } from "node:test";
import { DRAFT_SCHEMA, add, cas, memoryStore, retractEntity } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { browser } from "./browser.js";
import { Network, caughtUp, database, directory, gate, intercepted, loaded, offline, open, quota } from "./fixtures.js";
import { task, until } from "./fixtures.js";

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

test("a conflict follows the value, and a choice on an outdated one is rejected", async (t) => {
  const { db, replica } = await conflicted(t);
  const [shown] = replica.status.rejections;
  await db.transact([add(A, "task/title", "newer")]);
  await until(replica, () => replica.status.rejections[0].conflicts[0].theirs === "newer");
  await assert.rejects(replica.resolve(shown, [add(A, "task/title", "mine")]).committed, { code: "CAS_FAILED" });
  const [again] = replica.status.rejections;
  assert.deepEqual(again.conflicts.map(({ base, mine, theirs }) => [base, mine, theirs]), [["theirs", "mine", "newer"]]);
  await replica.resolve(again, [add(A, "task/title", "mine")]).committed;
  assert.deepEqual(await fields(db), { "task/title": "mine", "task/points": 2 });
});

test("successive edits of a value are reported as one conflict", async (t) => {
  const [db, heard] = [await database([task("a")]), []];
  const [replica, network] = await offline(t, db, { onRejected: (rejection) => heard.push(rejection) });
  const sent = ["one", "two"].map((title) => replica.transact([add(A, "task/title", title)], { checked: true, label: title }));
  await db.transact([add(A, "task/title", "theirs")]);
  network.connect();
  for (const { committed } of sent) await assert.rejects(committed, { code: "CAS_FAILED" });
  const [{ label, conflicts: [{ base, mine, theirs }] }] = replica.status.rejections;
  assert.deepEqual([ids(replica), label, base, mine, theirs], [[sent[1].id], "two", "a", "two", "theirs"]);
  assert.equal(heard.at(-1), replica.status.rejections[0]);
});

test("the handlers of successive edits lose no increment", async (t) => {
  const db = await database([{ ...task("a"), "task/points": 0 }]);
  const [replica, network] = await offline(t, db);
  const onConflict = ([{ entity, attribute, theirs }]) => [add(entity, attribute, theirs + 1)];
  const sent = [1, 2, 3].map((points) => replica.transact([add(A, "task/points", points)], { onConflict }));
  await db.transact([add(A, "task/points", 10)]);
  network.connect();
  await Promise.all(sent.map(({ committed }) => committed));
  assert.deepEqual([(await fields(db))["task/points"], ids(replica)], [13, []]);
});

test("a rejection has its label, its edits and a reason, also if it could not be stored", async (t) => {
  let isFull = false;
  const db = await database([task("a")]);
  const store = intercepted(memoryStore(), (method) => isFull && method === "append" && Promise.reject(quota()));
  const [replica, network] = await offline(t, db, { store });
  const entity = replica.pull("[:db/id]", A).value["db/id"];
  const late = replica.transact([add(entity, "task/title", "typed")], { label: "Rename a" });
  await late.stored;
  isFull = true;
  await assert.rejects(replica.transact([retractEntity(entity)], { label: "Delete a" }).stored);
  await db.transact([retractEntity(entity)]);
  network.connect();
  await assert.rejects(late.committed, { code: "ENTITY_NOT_FOUND" });
  const [unstored, rejected] = replica.status.rejections;
  assert.deepEqual([unstored.label, unstored.edits], ["Delete a", [{ entity, attribute: null, value: null, added: false }]]);
  assert.equal(rejected.label, "Rename a");
  assert.deepEqual(rejected.edits, [{ entity, attribute: "task/title", value: "typed", added: true }]);
  assert.match(unstored.reason, /could not be saved/);
  assert.match(rejected.reason, /has been deleted/);
});

test("the edit of a draft that is gone reaches the database only on request", async (t) => {
  const db = await database([task("a")]);
  await db.transact(DRAFT_SCHEMA);
  const network = new Network();
  const replica = await loaded(t, db, { WebSocket: network.WebSocket });
  const draft = replica.draft("plan");
  await Promise.all([draft.scope().loaded, draft.create().committed]);
  network.disconnect();
  const { committed } = draft.transact([add(A, "task/title", "late")]);
  await db.transact([retractEntity(["draft/name", "plan"])]);
  network.connect();
  await assert.rejects(committed, { code: "NOT_AN_ENTITY" });
  const [rejection] = replica.status.rejections;
  assert.deepEqual([rejection.draft, rejection.edits[0].value], [{ name: "plan", action: "edit" }, "late"]);
  assert.throws(() => replica.resolve(rejection, rejection.data), { code: "NOT_AN_ENTITY" });
  await replica.resolve(rejection, rejection.data, { draft: null }).committed;
  assert.deepEqual([await fields(db), ids(replica)], [{ "task/title": "late" }, []]);
});
