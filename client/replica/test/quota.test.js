// A full store, and what must leave a store.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Edn, add } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { browser } from "./browser.js";
import { TASKS, annals, database, directory, intercepted, journal, loaded, offline, open, quota, task } from "./fixtures.js";
import { titles, titlesOn, until } from "./fixtures.js";

const size = (parts) => parts.reduce((sum, part) => sum + (part.bytes ?? part).length, 0);

/** Like Chromium, refuses whatever adds data unless there is room before anything is removed. */
function limited(store, name, optional) {
  const limit = { bytes: Infinity };
  limit.used = async () => {
    const part = await store.open(name);
    const { records, entries } = await part.read(true).finally(() => part.close());
    return size(records) + size(entries);
  };
  limit.store = intercepted(store, async (method, argument) => {
    const added = method === "acquire" ? 1 : size(method === "append" ? argument : (argument?.records ?? []));
    if (added && (await limit.used()) + added > limit.bytes) throw quota();
  }, optional);
  return limit;
}

async function queued(t, optional) {
  const [db, [options]] = [await database(), browser()];
  const limit = limited(options.store, `${db.name}@ana`, optional);
  const [replica, network] = await offline(t, db, { store: limit.store, user: "ana" });
  const first = replica.transact([{ "db/id": "new", "task/title": "first" }]);
  // They overwrite each other, so that the data is much smaller than the queue.
  const child = { "task/code": "x", "task/parent": first.tempids.new };
  const edit = (n) => replica.transact([{ ...child, "task/title": `${n}`.padEnd(2000) }]);
  await Promise.all(Array.from({ length: 300 }, (_, n) => edit(n).stored));
  limit.bytes = await limit.used();
  return { db, limit, replica, network };
}

async function recovers(t, db, limit, replica) {
  await until(replica, () => replica.status.storageError?.code === "DISK_FULL");
  await until(replica, () => !replica.status.pending && !replica.status.storageError);
  await replica.close();
  const again = await open(t, db, { store: limit.store, user: "ana" });
  assert.deepEqual([again.status.pending, again.status.rejections, titles(again)], [0, [], await titlesOn(db)]);
  assert.deepEqual(titles(again).map((title) => title.trim()), ["299", "first"]);
}

test("a queue that fills the quota drains, also without OpenStore.remove", async (t) => {
  const { db, limit, replica, network } = await queued(t, []);
  network.connect();
  await recovers(t, db, limit, replica);
});

test("a replica that opens on a full store connects and drains", async (t) => {
  const { db, limit, replica } = await queued(t, ["remove"]);
  await replica.close();
  const again = await open(t, db, { store: limit.store, user: "ana" });
  again.scope(TASKS);
  await recovers(t, db, limit, again);
});

test("a snapshot that fits only in place of the records is stored", async (t) => {
  const [db, [options]] = [await database([{ ...task("a"), "task/title": "x".repeat(50_000) }]), browser()];
  const limit = limited(options.store, `${db.name}@ana`);
  const replica = await loaded(t, db, { store: limit.store, user: "ana" });
  await replica.transact([]).committed;
  limit.bytes = 60_000;
  await db.transact([add(["task/code", "a"], "task/title", "y".repeat(40_000))]);
  await until(replica, () => replica.status.storageError);
  await until(replica, () => !replica.status.storageError);
  await replica.close();
  assert.deepEqual(titles(await open(t, db, { store: limit.store, user: "ana" })), ["y".repeat(40_000)]);
});

test("a row that a policy has hidden is not in the file after close", async (t) => {
  const [db, path] = [await database([task("shown"), task("secret")]), directory()];
  await db.transact(new Edn("[{:db/ident :task/of? :db/fn {:params [?e ?team] :where [[?e :task/team ?team]]}}]"));
  const policy = ["--database", db.name, "--read-policy", '(task/of? ?e "red")'];
  const token = await annals("access", "key", "create", "ana", "--role", "writer", ...policy);
  const replica = await loaded(t, db, { token, store: fileStore(path) });
  await db.transact([add(["task/code", "secret"], "task/team", "blue")]);
  await until(replica, () => titles(replica).length === 1);
  await replica.close();
  assert.match(await journal(path), /shown/);
  assert.doesNotMatch(await journal(path), /secret/);
});

test("if a browser commits a part of an append, only the other edits fail", async (t) => {
  const [db, [options]] = [await database(), browser()];
  const replica = await loaded(t, db, options);
  const { add: original } = globalThis.IDBObjectStore.prototype;
  t.mock.method(globalThis.IDBObjectStore.prototype, "add", function (value, ...key) {
    if (!(value.bytes?.length > 10_000)) return original.call(this, value, ...key);
    // Like Firefox, this fails the request and still commits the transaction.
    const request = { error: quota() };
    this.transaction.addEventListener("complete", () => request.onerror());
    return request;
  });
  const [small, large] = [replica.transact([task("small")]), replica.transact([task("x".repeat(20_000))])];
  await Promise.all([small.committed, assert.rejects(large.stored, { code: "DISK_FULL" })]);
  assert.deepEqual([replica.status.rejections.map(({ id }) => id.text), await titlesOn(db)], [[large.id.text], ["small"]]);
});
