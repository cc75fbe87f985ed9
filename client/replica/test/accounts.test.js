// Signing out, and the stores of a user's organizations.
import assert from "node:assert/strict";
import { readdir } from "node:fs/promises";
import { test } from "node:test";
import { setImmediate as tick } from "node:timers/promises";
import { cas, memoryStore } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { browser } from "./browser.js";
import { Network, TASKS, TITLES, database, directory, gate, intercepted, jwt, loaded, offline, open, quota } from "./fixtures.js";
import { task, titles, until } from "./fixtures.js";

const closed = (replica) => until(replica, () => replica.status.connection === "closed");

/** Returns the numbers of records and entries in the store of the user ana. */
async function left(store, db) {
  const part = await store.open(`${db.name}@ana`);
  const { records, entries } = await part.read(true);
  await part.close();
  return [records.length, entries.length];
}

const STORES = {
  memory: memoryStore,
  file: () => fileStore(directory()),
  IndexedDB: () => browser()[0].store,
  custom: () => intercepted(fileStore(directory()), () => {}),
};

for (const [kind, create] of Object.entries(STORES)) {
  test(`sign-out erases the ${kind} store, once nothing is pending or rejected`, async (t) => {
    const [db, store] = [await database([task("a")]), create()];
    const [replica, network] = await offline(t, db, { store, user: "ana" });
    const rows = replica.subscribe(TITLES);
    const { committed } = replica.transact([cas(["task/code", "a"], "task/title", "wrong", "b")]);
    await assert.rejects(replica.signOut(), { code: "NOT_READY", details: { pending: "1", rejected: "0" } });
    network.connect();
    await assert.rejects(committed, { code: "CAS_FAILED" });
    await assert.rejects(replica.signOut(), { code: "NOT_READY", details: { pending: "0", rejected: "1" } });
    replica.dismiss(replica.status.rejections[0]);
    await replica.transact([task("b")]).committed;
    await Promise.all([replica.signOut(), replica.signOut()]);
    assert.deepEqual([replica.status.connection, rows.current.rows, rows.current.removed], ["closed", [], []]);
    assert.throws(() => titles(replica), { code: "CANCELLED" });
    assert.deepEqual(await left(store, db), [0, 0]);
    assert.deepEqual(titles(await loaded(t, db, { store, user: "ana" })), ["a", "b"]);
  });

  test(`sign-out can discard the queue of the ${kind} store`, async (t) => {
    const [db, store] = [await database([task("a")]), create()];
    const [replica] = await offline(t, db, { store, user: "ana" });
    await replica.transact([task("stored")]).stored;
    const { committed } = replica.transact([task("unstored")]);
    await replica.signOut({ discard: true });
    await assert.rejects(committed, { code: "UNKNOWN_OUTCOME" });
    assert.deepEqual([replica.status.pending, replica.pending(), await left(store, db)], [0, [], [0, 0]]);
  });
}

test("sign-out removes the directory of a file store", async (t) => {
  const path = directory();
  await (await loaded(t, await database(), { store: fileStore(path) })).signOut();
  assert.deepEqual(await readdir(path), []);
});

test("sign-out needs a shared store to have erase", async (t) => {
  const [db, [options]] = [await database([task("a")]), browser()];
  const replica = await loaded(t, db, { ...options, store: intercepted(options.store, () => {}) });
  await assert.rejects(replica.signOut(), { code: "UNSUPPORTED" });
  assert.deepEqual(titles(replica), ["a"]);
});

test("sign-out closes all tabs, also one that is frozen and one that is opening", async (t) => {
  let isFrozen = false;
  const [db, [shared], [thawed, thaw]] = [await database([task("a")]), browser(), gate()];
  const options = { ...shared, user: "ana" };
  const store = intercepted(options.store, () => isFrozen && thawed);
  const tabs = [await loaded(t, db, { ...options, store }), await loaded(t, db, options), await loaded(t, db, options)];
  const rows = tabs.map((tab) => tab.subscribe(TITLES));
  isFrozen = true;
  await db.transact([task("b")]);
  await until(rows[0], () => rows[0].current.size === 2);
  const opening = open(t, db, { ...options, store });
  for (const start = Date.now() + 1; Date.now() <= start; ) await tick(); // The times of opening and sign-out differ.
  await tabs[1].signOut();
  await closed(tabs[2]);
  const late = tabs[0].transact([task("late")]);
  thaw();
  await Promise.all([closed(tabs[0]), opening.then(closed), assert.rejects(late.stored)]);
  await Promise.all(tabs.map((tab) => tab.close()));
  assert.deepEqual([rows.map(({ current }) => current.size), await left(options.store, db)], [[0, 0, 0], [0, 0]]);
  assert.equal(tabs[2].status.error.code, "UNAUTHENTICATED");
});

test("sign-out waits for the work that only another tab has", async (t) => {
  const [db, [options], [full, fail]] = [await database(), browser(), gate()];
  const store = intercepted(options.store, (method) => method === "append" && full.then(() => Promise.reject(quota())));
  const [first, second] = [await loaded(t, db, options), await loaded(t, db, { ...options, store })];
  const { stored } = second.transact([task("a")]);
  await assert.rejects(first.signOut(), { code: "NOT_READY", message: /another tab/ });
  fail();
  await assert.rejects(stored);
  await assert.rejects((await open(t, db, options)).signOut(), { code: "NOT_READY", message: /another tab/ });
  second.dismiss(second.status.rejections[0]);
  await first.signOut();
  await closed(second);
});

test("each organization has its own store, and a token of another is not sent", async (t) => {
  const [db, inner, names, network] = [await database(), memoryStore(), [], new Network()];
  const store = { open: (name) => (names.push(name.slice(db.name.length)), inner.open(name)) };
  const options = { store, WebSocket: network.WebSocket, user: "ana", token: () => jwt({ sub: "ana", team: "b" }) };
  const replica = await open(t, db, { ...options, organization: "A", organizationClaim: "team" });
  await replica.transact([task("a")]).stored;
  await assert.rejects(replica.scope(TASKS).loaded, { code: "UNAUTHENTICATED", message: /"b".*"A"/ });
  assert.equal(network.sockets.size, 0);
  await replica.close();
  const pending = async (organization) => (await open(t, db, { ...options, organization })).status.pending;
  assert.deepEqual([await pending("a"), await pending(undefined), await pending("A")], [0, 0, 1]);
  assert.deepEqual(names.slice(1), ["@ana+a", "@ana", "@ana+%41%"]);
  await assert.rejects(open(t, db, { ...options, organizationClaim: "team" }), { code: "CONFIG" });
});

test("tabs with tokens of different organizations do not share a store", async (t) => {
  const [db, [options, network]] = [await database(), browser()];
  network.disconnect();
  const tab = (token, more) => open(t, db, { ...options, user: "ana", token, ...more });
  const of = (org_id, iat = 1) => jwt({ sub: "ana", org_id, iat });
  const first = await tab(() => of("a"));
  await until(first, () => first.status.connection === "offline");
  for (const token of [of("b"), async () => of("b")]) {
    await assert.rejects(tab(token), { code: "CONFIG", message: /option organization/ });
  }
  const [answer, give] = gate();
  const slow = await tab(() => answer);
  give(of("b"));
  await closed(slow);
  assert.equal(slow.status.error.code, "CONFIG");
  const [same, apart] = [await tab(of("a", 2)), await tab(of("b"), { organization: "b" })];
  await same.transact([task("a")]).stored;
  await until(first, () => first.status.pending);
  assert.deepEqual([first.status.error.code, apart.status.pending], ["UNREACHABLE", 0]);
});

test("a token function that returns another organization gets neither the predictions nor the queue", async (t) => {
  let org_id = "a";
  const [db, store] = [await database(), memoryStore()];
  // The server rejects these tokens, but only after the replica has opened a connection with them.
  const options = { store, user: "ana", token: async () => jwt({ sub: "ana", org_id }) };
  const first = await open(t, db, options);
  await until(first, () => first.status.error?.code === "UNAUTHENTICATED");
  await first.transact([task("a")]).stored;
  await first.close();
  org_id = "b";
  const second = await open(t, db, options);
  assert.equal(second.status.era, 1);
  await until(second, () => second.status.rejections.length);
  const [{ error, data }] = second.status.rejections;
  assert.deepEqual([error.code, data[0]["task/title"]], ["CONFIG", "a"]);
  assert.match(error.hint, /option organization/);
});
