// Replicas that share an IndexedDB store, as tabs do.
import assert from "node:assert/strict";
import { test } from "node:test";
import { add, cas } from "../dist/index.js";
import { browser, navigator } from "./browser.js";
import { TASKS, annals, caughtUp, database, gate, intercepted, loaded, open } from "./fixtures.js";
import { task, titles, titlesOn, until } from "./fixtures.js";

const OF_TEAM = "[:find ?e :in $ ?team :where [?e :task/team ?team]]";

/** Resolves when the replica has handled a response with `text` on the only connection. */
function arrivalOf({ sockets: [socket] }, text) {
  return new Promise((resolve) => socket.on("message", (bytes) => Buffer.from(bytes).includes(text) && setImmediate(resolve)));
}

test("tabs share one connection and their pending transactions", async (t) => {
  const [db, [options, network]] = [await database(), browser()];
  const [first, second] = [await loaded(t, db, options), await loaded(t, db, options)];
  assert.deepEqual([first.status.owner, second.status.owner, network.sockets.size], [true, false, 1]);
  network.disconnect();
  await until(second, () => second.status.error?.code === "UNREACHABLE");
  const created = second.transact([task("a")]);
  await until(first, () => first.status.pending);
  const changed = first.transact([add(first.query(TASKS).rows[0][0], "task/title", "b")]);
  await until(second, () => titles(second)[0] === "b");
  network.connect();
  await Promise.all([created.committed, changed.committed]);
  await until(second, () => !second.status.pending);
  assert.deepEqual([await titlesOn(db), second.inspect().digest], [["b"], first.inspect().digest]);
});

test("a transaction that a tab stores before it has its lock is sent", async (t) => {
  const [db, [options]] = [await database(), browser()];
  await loaded(t, db, options);
  t.mock.method(navigator.locks, "request", () => new Promise(() => {}));
  await (await open(t, db, options)).transact([task("early")]).committed;
  assert.deepEqual(await titlesOn(db), ["early"]);
});

test("the connection has the scopes of all tabs, until they close", async (t) => {
  const [db, [shared]] = [await database([task("a"), task("b", "blue")]), browser()];
  const options = { ...shared, lingerMs: 0 };
  const first = await open(t, db, options);
  await first.scope(OF_TEAM, ["red"]).loaded;
  const second = await open(t, db, options);
  await second.scope(OF_TEAM, ["blue"]).loaded;
  const rows = first.subscribe(TASKS);
  assert.deepEqual([titles(first), titles(second)], [["a", "b"], ["a", "b"]]);
  await second.close();
  await until(rows, () => rows.current.size === 1);
  assert.deepEqual(titles(first), ["a"]);
});

test("another tab takes over when the owner closes, and commits each transaction once", async (t) => {
  const [db, [options, network]] = [await database(), browser()];
  const tabs = [await loaded(t, db, options), await loaded(t, db, options), await loaded(t, db, options)];
  network.deaf = true;
  const sent = Array.from({ length: 300 }, (_, n) => tabs[n % 3].transact([{ "task/title": `t${n}` }]));
  const witness = await loaded(t, db);
  await until(witness, () => witness.query(TASKS).rows.length);
  await tabs[0].close();
  network.connect();
  await Promise.all(sent.filter((_, n) => n % 3).map(({ committed }) => committed));
  await caughtUp(tabs[2], db);
  assert.deepEqual([tabs[1].status.owner, tabs[2].status.owner], [true, false]);
  assert.deepEqual([(await db.query(TASKS).all()).length, titles(tabs[2]).length], [300, 300]);
});

test("a rejection is reported by its own tab, or once by the owner if that has closed", async (t) => {
  const [db, [options, network], heard] = [await database([task("a")]), browser(), []];
  const tabs = [];
  for (const n of [0, 1, 2]) tabs.push(await loaded(t, db, { ...options, onRejected: ({ id }) => heard.push([n, id]) }));
  network.disconnect();
  const [own, orphan] = [1, 2].map((n) => tabs[n].transact([cas(["task/code", "a"], "task/title", "wrong", "b")]));
  await tabs[2].close();
  await until(tabs[0], () => tabs[0].status.pending === 2);
  network.connect();
  await until(tabs[1], () => tabs[1].status.rejections.length === 2);
  assert.deepEqual(heard.sort(), [[0, orphan.id], [1, own.id]]);
  assert.deepEqual(new Set(tabs[0].status.rejections.map(({ id }) => id)), new Set([own.id, orphan.id]));
});

test("the owner reports a rejection whose tab closes before reading it, and no other of that tab", async (t) => {
  let thaw, frozen;
  const [db, [options], heard] = [await database([task("a")]), browser(), []];
  const [report, reported] = gate();
  const owner = await loaded(t, db, { ...options, onRejected: ({ id }) => reported(heard.push(id)) });
  const tab = await loaded(t, db, { ...options, store: intercepted(options.store, (method) => method === "read" && frozen) });
  const fail = () => tab.transact([cas(["task/code", "a"], "task/title", "wrong", "b")]);
  await assert.rejects(fail().committed, { code: "CAS_FAILED" });
  const unread = fail();
  await unread.stored;
  frozen = new Promise((resolve) => (thaw = resolve));
  await owner.transact([task("later")]).committed;
  await Promise.all([tab.close(), thaw()]);
  await report;
  assert.deepEqual(heard, [unread.id]);
});

test("a tab takes over from a frozen owner, whose late write is refused", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  let thaw, frozen;
  const [db, [options]] = [await database(), browser()];
  const first = await loaded(t, db, { ...options, store: intercepted(options.store, () => frozen) });
  const second = await loaded(t, db, options);
  frozen = new Promise((resolve) => (thaw = resolve));
  await db.transact([task("a")]);
  await until(first, () => titles(first).length);
  t.mock.timers.tick(8000); // Two pings, without time for an answer.
  await second.transact([add(["task/code", "a"], "task/title", "b")]).committed;
  thaw();
  await first.transact([task("c")]).committed;
  assert.deepEqual([first.status.owner, second.status.owner], [false, true]);
  assert.deepEqual([titles(first), titles(second)], [["b", "c"], ["b", "c"]]);
});

test("a former owner does not show a transaction twice that the new owner has committed", async (t) => {
  let thaw, frozen;
  const [db, [options, network]] = [await database(), browser()];
  const first = await loaded(t, db, { ...options, store: intercepted(options.store, (name) => name === "read" && frozen) });
  const arrival = arrivalOf(network, "only once").then(() => first.query(TASKS).rows.length);
  frozen = new Promise((resolve) => (thaw = resolve));
  const { stored, committed } = first.transact([{ "task/title": "only once" }]);
  await stored;
  // This tab starts an epoch without the lock, so the first hears of it only from the store.
  const unshared = async (name) => ({ ...(await intercepted(options.store, () => {}).open(name)), sharedAs: undefined });
  const second = await loaded(t, db, { ...options, store: { open: unshared } });
  const closed = until(second, () => !second.status.pending).then(() => second.close());
  const [shown] = await Promise.all([arrival, closed]).finally(thaw);
  await committed;
  assert.deepEqual([shown, first.query(TASKS).rows.length], [1, 1]);
});

test("a former owner whose store fails learns of the takeover from the lock", async (t) => {
  let isFailing = false;
  const [db, [options, network]] = [await database(), browser()];
  const failReads = (name) => name === "read" && isFailing && Promise.reject(new Error("the store has failed"));
  const first = await loaded(t, db, { ...options, store: intercepted(options.store, failReads) });
  const arrival = arrivalOf(network, "only once").then(() => first.query(TASKS).rows.length);
  isFailing = true;
  const { stored, committed } = first.transact([{ "task/title": "only once" }]);
  await stored;
  // Another tab has the owner's lock, and the notice of that has not arrived.
  const { held } = await navigator.locks.query();
  const query = t.mock.method(navigator.locks, "query", async () => ({ held: held.map(({ name }) => ({ name, clientId: name })) }));
  const unshared = async (name) => ({ ...(await intercepted(options.store, () => {}).open(name)), sharedAs: undefined });
  const second = await loaded(t, db, { ...options, store: { open: unshared } });
  const closed = until(second, () => !second.status.pending).then(() => second.close());
  const [shown] = await Promise.all([arrival, closed]).finally(() => (isFailing = false));
  query.mock.restore();
  await committed;
  assert.deepEqual([shown, first.query(TASKS).rows.length], [1, 1]);
});

test("an update that waits for a hanging store is applied, also if the connection has ended since", async (t) => {
  let thaw, frozen;
  const [db, [options, network]] = [await database([task("a")]), browser()];
  const replica = await loaded(t, db, { ...options, store: intercepted(options.store, (name) => name === "read" && frozen) });
  const [socket] = network.sockets;
  const send = socket.send.bind(socket);
  socket.send = (request) => {
    if (Buffer.from(request).includes("not the title")) frozen = new Promise((resolve) => (thaw = resolve));
    send(request);
  };
  const { committed } = replica.transact([cas(["task/code", "a"], "task/title", "not the title", "b")]);
  await arrivalOf(network, "CAS_FAILED");
  network.disconnect();
  await assert.rejects(committed, { code: "CAS_FAILED" }).finally(thaw);
  await until(replica, () => replica.status.connection === "offline");
  network.connect();
  await replica.transact([task("c")]).committed;
  assert.equal(network.sockets.size, 1);
});

test("a tab takes over from an owner whose token is rejected", async (t) => {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const [db, [options]] = [await database(), browser()];
  const token = await annals("access", "key", "create", "old", "--role", "writer", "--database", "*");
  const first = await loaded(t, db, { ...options, user: "ana", token });
  const second = await loaded(t, db, { ...options, user: "ana" });
  await annals("access", "key", "revoke", "old");
  await until(second, () => second.status.error?.code === "UNAUTHENTICATED");
  t.mock.timers.tick(4000);
  // The owner answers the ping before it reads this transaction.
  const { committed } = second.transact([task("a")]);
  await until(first, () => first.status.pending);
  await first.transact([task("b")]).stored;
  await until(second, () => second.status.pending === 2);
  t.mock.timers.tick(4000);
  await until(second, () => second.status.owner);
  await committed;
});

test("a tab that was frozen until the outcome of its transaction was forgotten stops predicting it", async (t) => {
  let thaw, frozen;
  const [db, [options]] = [await database(), browser()];
  const owner = await loaded(t, db, options);
  const tab = await loaded(t, db, { ...options, store: intercepted(options.store, (name) => name === "read" && frozen) });
  frozen = new Promise((resolve) => (thaw = resolve));
  const missed = tab.transact([{ "task/title": "once" }]);
  await missed.stored;
  await Promise.all(Array.from({ length: 600 }, () => owner.transact([]).committed));
  // This outgrows the snapshot, and the next one has only the latest outcomes.
  await owner.transact([{ "task/title": "large", "task/team": "x".repeat(200_000) }]).committed;
  await owner.close();
  thaw();
  await assert.rejects(missed.committed, { code: "UNKNOWN_OUTCOME" });
  await until(tab, () => !tab.status.pending);
  assert.deepEqual([titles(tab), tab.query(TASKS).rows.length], [["large", "once"], 2]);
});

test("without Web Locks, the newest tab takes over", async (t) => {
  const { locks } = navigator;
  navigator.locks = undefined;
  t.after(() => (navigator.locks = locks));
  const [db, [options]] = [await database(), browser()];
  const [first, second] = [await loaded(t, db, options), await loaded(t, db, options)];
  await Promise.all([first.transact([task("a")]).committed, second.transact([task("b")]).committed]);
  assert.deepEqual([first.status.owner, second.status.owner, await titlesOn(db)], [false, true, ["a", "b"]]);
});

test("an erased store is reported, and filled again", async (t) => {
  const [db, [options, network]] = [await database([task("a")]), browser()];
  const replica = await loaded(t, db, { ...options, user: "ana" });
  network.disconnect();
  const lost = replica.transact([task("lost")]);
  await lost.stored;
  await new Promise((resolve) => (globalThis.indexedDB.deleteDatabase(`annals/${db.name}@ana`).onsuccess = resolve));
  const kept = replica.transact([task("b")]);
  await assert.rejects(lost.committed, { code: "UNKNOWN_OUTCOME" });
  assert.equal(replica.status.storageError.code, "DATA_LOSS");
  network.connect();
  await kept.committed;
  assert.deepEqual([titles(replica), replica.status.error.code], [["a", "b"], "DATA_LOSS"]);
  assert.equal(replica.status.storageError, undefined);
});
