// Failures of the store, the engine and the process, and changes of rights and of the database, against a real server.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Edn, add, lookup, memoryStore } from "../dist/index.js";
import { fileStore } from "../dist/node.js";
import { Network, TASKS, TITLES, annals, caughtUp, database, directory, intercepted } from "./fixtures.js";
import { journal, jwt, key, loaded, open, quota, server, task, titles, titlesOn, until, url } from "./fixtures.js";

/** Returns a function that makes the engine trap on the next `count` inputs that contain `text`. */
function traps(t) {
  const [instantiate, armed] = [WebAssembly.instantiate, { count: 0 }];
  t.mock.method(WebAssembly, "instantiate", async (module) => {
    const { exports } = await instantiate(module);
    let [at, length] = [0, 0];
    const input = (size) => (at = exports.input((length = size)));
    const isHit = () => Buffer.from(exports.memory.buffer, at, length).includes(armed.text) && armed.count-- > 0;
    const handle = () => (armed.count > 0 && isHit() ? assert.fail("unreachable") : exports.handle());
    return { exports: { ...exports, input, handle } };
  });
  return (text, count = 1) => Object.assign(armed, { text, count });
}

test("a transaction that cannot be stored is withdrawn, reported and never sent", async (t) => {
  let isFull = false;
  const db = await database();
  const store = intercepted(memoryStore(), (method) => isFull && method === "append" && Promise.reject(quota()));
  const replica = await loaded(t, db, { store });
  isFull = true;
  const { stored, committed } = replica.transact([task("lost")]);
  assert.deepEqual(titles(replica), ["lost"]);
  for (const promise of [stored, committed]) await assert.rejects(promise, { code: "DISK_FULL" });
  const { pending, storageError, rejections } = replica.status;
  assert.deepEqual([titles(replica), pending, storageError.code, rejections[0].data], [[], 0, "DISK_FULL", [task("lost")]]);
  isFull = false;
  await replica.transact([task("kept")]).committed;
  assert.deepEqual([await titlesOn(db), replica.status.storageError], [["kept"], undefined]);
});

test("while records cannot be written, the replica goes on, and then writes a snapshot", async (t) => {
  let isBroken = false;
  const [db, inner, network] = [await database(), memoryStore(), new Network()];
  const store = intercepted(inner, (method) => isBroken && method === "write" && Promise.reject(new Error("broken")));
  const replica = await loaded(t, db, { store });
  isBroken = true;
  const first = replica.transact([{ "db/id": "new", "task/title": "a" }]);
  const dependent = replica.transact([{ "task/title": "b", "task/parent": first.tempids.new }]);
  await first.committed;
  await db.transact([task("c")]);
  await until(replica, () => replica.status.storageError && titles(replica).length === 3);
  assert.match(replica.status.storageError.message, /broken/);
  isBroken = false;
  await dependent.committed;
  assert.equal(replica.status.storageError, undefined);
  await replica.close();
  network.disconnect();
  const again = await open(t, db, { store: inner, WebSocket: network.WebSocket });
  assert.deepEqual([titles(again), again.status.pending], [["a", "b", "c"], 0]);
});

test("a store that fails at random loses nothing that it has acknowledged", async (t) => {
  for (const seed of [1, 2, 3]) {
    let [state, rate] = [seed, 0];
    const random = () => (state = (state * 48_271) % 2_147_483_647) / 2_147_483_647;
    const [db, expected] = [await database(), []];
    const store = intercepted(memoryStore(), (method) => method !== "close" && random() < rate && Promise.reject(quota()));
    for (let run = 0; run < 4; run++) {
      const replica = await loaded(t, db, { store });
      rate = 0.2;
      for (let n = 0; n < 15; n++) {
        await replica.transact([{ "task/title": `${run}.${n}` }]).stored.then(() => expected.push(`${run}.${n}`), () => {});
        await new Promise(setImmediate);
      }
      await replica.close();
      rate = 0;
    }
    const replica = await loaded(t, db, { store });
    await caughtUp(replica, db);
    assert.deepEqual([titles(replica), await titlesOn(db)], [expected.sort(), expected], `seed ${seed}`);
    assert.equal((await db.query(TASKS).all()).length, expected.length, `seed ${seed}`);
  }
});

test("a killed process leaves a store from which every stored transaction is committed once", async (t) => {
  const [db, path, stored] = [await database(), directory(), []];
  for (const count of [3, 40, 17]) {
    const args = [fileURLToPath(new URL("writer.js", import.meta.url)), url, db.name, key, path, `${count}`];
    const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
    const closed = once(child, "close");
    t.after(() => child.kill("SIGKILL"));
    for await (const title of createInterface(child.stdout)) {
      stored.push(title);
      if (title !== `${count}.${count}`) continue;
      await assert.rejects(open(t, db, { store: fileStore(path) }), { code: "DATA_DIR_LOCKED" });
      child.kill("SIGKILL");
    }
    await closed;
  }
  const replica = await loaded(t, db, { store: fileStore(path) });
  await caughtUp(replica, db);
  const committed = await titlesOn(db);
  assert.ok(stored.length > 60);
  assert.deepEqual(stored.filter((title) => !committed.includes(title)), []);
  assert.deepEqual([titles(replica), (await db.query(TASKS).all()).length], [committed, committed.length]);
});

test("after a trap, the replica is loaded from its store, with its subscriptions and its queue", async (t) => {
  const [trap, db, network] = [traps(t), await database([task("a")]), new Network()];
  const replica = await loaded(t, db, { WebSocket: network.WebSocket });
  const rows = replica.subscribe(TITLES);
  network.disconnect();
  const before = replica.transact([{ "db/id": "new", "task/title": "b" }]);
  trap("boom");
  assert.throws(() => replica.query("boom"), { code: "INTERNAL" });
  assert.throws(() => replica.transact([]), { code: "NOT_READY" });
  const late = replica.subscribe(TITLES);
  assert.deepEqual([rows.current.size, rows.current.complete, late.current.complete], [2, false, false]);
  await until(replica, () => replica.status.complete);
  assert.deepEqual([rows.current.size, late.current.size], [2, 2]);
  const stale = replica.transact([add(before.tempids.new, "task/points", 1)]);
  network.connect();
  await before.committed;
  await assert.rejects(stale.committed, { code: "INVALID_ENTITY_ID" });
  assert.deepEqual([await titlesOn(db), rows.current.pending, replica.status.error.code], [["a", "b"], false, "INTERNAL"]);
});

test("records that make the engine trap are loaded from the server again", async (t) => {
  const [trap, db, store] = [traps(t), await database([task("poison")]), memoryStore()];
  await (await loaded(t, db, { store })).close();
  trap("poison");
  assert.deepEqual(titles(await loaded(t, db, { store })), ["poison"]);
});

test("an engine that keeps trapping closes the replica", async (t) => {
  const [trap, db] = [traps(t), await database()];
  const replica = await loaded(t, db);
  const rows = replica.subscribe(TITLES);
  trap("poison", Infinity);
  await db.transact([task("poison")]);
  await until(replica, () => replica.status.connection === "closed");
  assert.deepEqual([replica.status.error.code, rows.error.code], ["INTERNAL", "INTERNAL"]);
});

test("a narrower policy removes data, and a lost role removes all of it from the store", async (t) => {
  const [db, path] = [await database([task("red-secret"), task("blue-secret", "blue")]), directory()];
  await db.transact(new Edn("[{:db/ident :task/of? :db/fn {:params [?e ?team] :where [[?e :task/team ?team]]}}]"));
  const token = await annals("access", "key", "create", "ana", "--role", "writer", "--database", db.name);
  const replica = await loaded(t, db, { token, store: fileStore(path) });
  const grant = ["access", "grant", "create", "key:ana", "--replace", "--principal", "key:ana", "--role", "writer"];
  await annals(...grant, "--database", db.name, "--read-policy", '(task/of? ?e "red")');
  // The data can change without a change of the status.
  await until(replica.subscribe(TITLES), () => titles(replica).length === 1);
  await assert.rejects(replica.transact([task("forbidden", "blue")]).committed, { code: "POLICY_DENIED" });
  await annals(...grant, "--database", "another");
  await until(replica, () => replica.status.error?.code === "ROLE_MISSING");
  assert.deepEqual([titles(replica), replica.status.complete], [[], false]);
  await replica.close();
  assert.doesNotMatch(await journal(path), /-secret/);
});

test("a revoked key is reported, and a new one sends the queue", async (t) => {
  const db = await database([task("a")]);
  let token = await annals("access", "key", "create", "bob", "--role", "writer", "--database", "*");
  const replica = await loaded(t, db, { token: () => token, user: "bob" });
  await annals("access", "key", "revoke", "bob");
  await until(replica, () => replica.status.error?.code === "UNAUTHENTICATED");
  const { committed } = replica.transact([task("b")]);
  token = key;
  await committed;
  assert.deepEqual([await titlesOn(db), replica.status.error], [["a", "b"], undefined]);
});

test("users have separate stores, and a token of another user is not sent", async (t) => {
  const [db, store, network] = [await database(), memoryStore(), new Network()];
  const options = { store, WebSocket: network.WebSocket };
  const ana = await open(t, db, { ...options, user: "ana", token: () => jwt({ sub: "bob" }) });
  await ana.transact([task("a")]).stored;
  await until(ana, () => ana.status.connection === "offline");
  assert.deepEqual([ana.status.error.code, network.sockets.size], ["UNAUTHENTICATED", 0]);
  await ana.close();
  const pending = async (user, name = db) => (await open(t, name, { ...options, token: jwt({ sub: user }) })).status.pending;
  assert.deepEqual([await pending("bob"), await pending("Ana"), await pending("ana", { name: "other" })], [0, 0, 0]);
  assert.equal(await pending("ana"), 1);
  assert.equal((await open(t, db, { ...options, token: jwt({ sub: "ana" }), issuer: "partner" })).status.pending, 0);
});

test("excised data leaves the results, the history and the store", async (t) => {
  const [db, path] = [await database([task("a")]), directory()];
  const replica = await loaded(t, db, { store: fileStore(path), history: { count: 10 } });
  const { t: basis } = await replica.transact([task("secret")]).committed;
  assert.match(await journal(path), /secret/);
  await db.transact([{ "db/excise": lookup("task/code", "secret") }]);
  await until(replica, () => titles(replica).length === 1);
  assert.throws(() => replica.asOf(basis).query(TITLES), { code: "BASIS_COLLECTED" });
  await replica.close();
  assert.doesNotMatch(await journal(path), /secret/);
});

test("a recreated database replaces the data, and the queue goes to the application", async (t) => {
  const [db, network] = [await database([task("old")]), new Network()];
  const replica = await loaded(t, db, { WebSocket: network.WebSocket });
  network.disconnect();
  const { committed } = replica.transact([task("pending")]);
  await server.client.deleteDatabase(db.name);
  network.connect();
  await until(replica, () => replica.status.error?.code === "DB_NOT_FOUND");
  const recreated = await database([task("new")], db.name);
  await assert.rejects(committed, { code: "DB_NOT_FOUND" });
  await until(replica, () => replica.status.complete && titles(replica).length);
  assert.deepEqual([titles(replica), await titlesOn(recreated)], [["new"], ["new"]]);
  assert.deepEqual(replica.status.rejections[0].data, [task("pending")]);
});
