// How edits reach the store, and the list of pending writes.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setImmediate as tick } from "node:timers/promises";
import { add, memoryStore } from "../dist/index.js";
import { browser } from "./browser.js";
import { Network, TITLES, database, gate, intercepted, loaded, offline, open } from "./fixtures.js";
import { task, titles, titlesOn, until } from "./fixtures.js";

test("an edit reaches IndexedDB while an earlier append and a read have not ended, in order", async (t) => {
  const [db, [options, network], [stuck, release], [stored, onStored]] = [await database(), browser(), gate(), gate()];
  let [isStuck, appends] = [false, 0];
  const store = {
    async open(name) {
      const part = await options.store.open(name);
      const [read, append] = [part.read.bind(part), part.append.bind(part)];
      part.read = (whole) => read(whole).finally(() => isStuck && stuck);
      part.append = (entries) => append(entries).finally(() => (++appends === 3 && onStored(), stuck));
      return part;
    },
  };
  const replica = await loaded(t, db, { ...options, store });
  network.disconnect();
  isStuck = true;
  for (const title of ["a", "b", "c"]) await tick(replica.transact([{ "task/code": "x", "task/title": title }]));
  await stored;
  const reloaded = await open(t, db, options);
  assert.deepEqual([replica.status.unstored, reloaded.status.pending, titles(reloaded)], [3, 3, ["c"]]);
  release();
  await until(replica, () => !replica.status.unstored);
});

test("another store gets one call at a time, and edits count as unstored until it has them", async (t) => {
  let [running, most] = [0, 0];
  const store = intercepted(memoryStore(), async () => {
    most = Math.max(most, ++running);
    await tick();
    running--;
  });
  const db = await database();
  const replica = await loaded(t, db, { store });
  const first = replica.transact([task("a")]);
  assert.deepEqual([replica.status.pending, replica.status.unstored], [1, 1]);
  await first.stored;
  assert.equal(replica.status.unstored, 0);
  const sent = [];
  for (let n = 0; n < 20; n++) sent.push(await tick(replica.transact([task(`t${n}`)])));
  await Promise.all(sent.map(({ committed }) => committed));
  assert.deepEqual([most, (await titlesOn(db)).length], [1, 21]);
});

test("pending() lists the queue of all tabs, and is the same array until it changes", async (t) => {
  const [db, [options, network]] = [await database(), browser()];
  const [first, second] = [await loaded(t, db, options), await loaded(t, db, options)];
  network.disconnect();
  const summary = (replica) => replica.pending().map(({ id, stored, predicted }) => [id, stored, predicted]);
  const weak = first.transact([{ "db/id": "new", "task/title": "a" }]);
  assert.deepEqual(summary(first), [[weak.id, false, true]]);
  await until(second, () => second.pending().length);
  const [item] = second.pending();
  const strong = second.transact([task("b")], { strong: true });
  await until(first, () => first.pending().length === 2);
  assert.deepEqual(summary(first), [[weak.id, true, true], [strong.id, true, false]]);
  assert.deepEqual(item.data, [{ "db/id": "new", "task/title": "a" }]);
  assert.equal(second.pending()[0], item);
  const list = first.pending();
  first.scope("[:find ?e :where [?e :task/team]]");
  assert.equal(first.pending(), list);
  network.connect();
  await until(second, () => !second.pending().length);
});

test("listen reports a change of pending() that changes no status", async (t) => {
  const [db, network] = [await database([task("a")]), new Network()];
  const replica = await open(t, db, { WebSocket: network.WebSocket, lingerMs: 0 });
  await replica.scope("[:find ?e :where [?e :task/parent]]").loaded;
  // The server never gets the transaction, so it stays pending while its entity is loaded.
  const [socket] = network.sockets;
  const send = socket.send.bind(socket);
  socket.send = (request) => Buffer.from(request).includes("unsent") || send(request);
  await replica.transact([add(["task/code", "a"], "task/title", "unsent")]).stored;
  assert.equal(replica.pending()[0].predicted, false);
  const other = replica.scope("[:find ?e :where [?e :task/title]]");
  await until(replica, () => replica.pending()[0].predicted);
  const status = replica.status;
  other.release();
  await until(replica, () => !replica.pending()[0].predicted);
  assert.equal(replica.status, status);
});

test("the engine lists the queue only for an application that asks", async (t) => {
  const [instantiate, sizes] = [WebAssembly.instantiate, []];
  t.mock.method(WebAssembly, "instantiate", async (module) => {
    const { exports } = await instantiate(module);
    return { exports: { ...exports, handle: () => sizes[sizes.push(exports.handle()) - 1] } };
  });
  const [replica] = await offline(t, await database());
  await replica.transact([{ "task/title": "x".repeat(50_000) }]).stored;
  const lists = () => sizes.filter((size) => size > 50_000).length;
  const before = lists();
  replica.pending();
  for (let n = 0; n < 20; n++) await replica.transact([task(`t${n}`)]).stored;
  assert.equal(lists() - before, 2); // For the call, and to find the first change after it.
});

test("a store that release 27955b6 wrote opens with its queue", async (t) => {
  const messages = new URL("../../../tests/compatibility/replica-1/messages/", import.meta.url);
  const file = (name) => readFileSync(new URL(`${name}.binpb`, messages));
  const request = globalThis.indexedDB.open("annals/board@ana", 1);
  request.onupgradeneeded = () => {
    const [meta, records] = ["meta", "records"].map((name) => request.result.createObjectStore(name));
    const queue = request.result.createObjectStore("queue", { autoIncrement: true });
    queue.createIndex("id", "id", { unique: true });
    for (const key of ["store", "epoch", "snapshot"]) meta.put(`old ${key}`, key);
    for (const n of [0, 1]) records.add(new Uint8Array(file(`record-${n}`)), n + 1);
    for (const n of [0, 1, 2, 3, 4]) {
      const bytes = file(`entry-${n}`);
      const id = bytes.toString("hex", 4, 20).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
      queue.add({ id, bytes: new Uint8Array(bytes) });
    }
  };
  await new Promise((resolve) => (request.onsuccess = resolve));
  const [options, network] = browser();
  network.disconnect();
  const replica = await open(t, { name: "board" }, { ...options, user: "ana" });
  await until(replica, () => replica.status.owner);
  assert.deepEqual([replica.status.t, replica.query(TITLES).rows.toSorted()], [34, ["checked", "created", "offline"]]);
  assert.deepEqual(replica.pending().map(({ predicted }) => predicted), [true, true, false, true, true]);
  // This server has another database of that name, so the queue goes to the application.
  await database([], "board");
  network.connect();
  await until(replica, () => replica.status.rejections.length === 5);
  await replica.close();
  const { pending, rejections } = (await open(t, { name: "board" }, { ...options, user: "ana" })).status;
  assert.deepEqual([pending, rejections.length, rejections[0].error.code], [0, 5, "DB_NOT_FOUND"]);
});
