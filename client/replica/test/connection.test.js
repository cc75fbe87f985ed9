// The errors of a connection, and slow networks.
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";
import { Link } from "annalsdb/internal";
import { startDev } from "../../../tests/support/launcher.mjs";
import { browser } from "./browser.js";
import { TASKS, annals, database, directory, open, task, titles, until, url } from "./fixtures.js";

const large = (bytes) => randomBytes((bytes * 3) / 4).toString("base64");

/** Returns the URL of a relay that calls `passed` for every 10 kB that it forwards in either direction. */
async function relay(t, passed) {
  const forward = async (from, to) => {
    t.after(() => from.destroy());
    for await (const bytes of from) {
      for (let at = 0; at < bytes.length; at += 10_000) await passed(bytes.subarray(at, at + 10_000), to);
    }
  };
  const server = createServer((client) => {
    const upstream = connect(new URL(url).port, "127.0.0.1");
    for (const [from, to] of [[client, upstream], [upstream, client]]) {
      forward(from, to).catch(() => {}).then(() => to.destroy());
    }
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Returns a link on mocked timers, and the state of its socket. */
function link(t) {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  const socket = { backlog: 0, failures: 0 };
  const events = { opened() {}, partial() {}, update() {}, failed: () => socket.failures++ };
  const result = new Link(([advance]) => ({ error: new Uint8Array(), advance }), events);
  result.opened((request) => (socket.backlog += request.length), () => socket.backlog);
  return [result, socket];
}

test("a lasting error of the connection is on the scopes of all tabs, until it ends", async (t) => {
  const [db, [options]] = [{ name: `test-${randomUUID()}` }, browser()];
  const tabs = [await open(t, db, options), await open(t, db, options)];
  const scopes = tabs.map((tab) => tab.scope(TASKS));
  for (const scope of scopes) await assert.rejects(scope.loaded, { code: "DB_NOT_FOUND" });
  assert.deepEqual([...scopes, tabs[1].scope(TASKS)].map(({ error }) => error.code), Array(3).fill("DB_NOT_FOUND"));
  await database([task("a")], db.name);
  await until(tabs[1], () => scopes[1].complete);
  assert.deepEqual(scopes.map(({ error }) => error), [undefined, undefined]);
});

test("a scope fails for a missing role and a bad token, and waits for an unreachable server", async (t) => {
  const [db, [options, network]] = [await database(), browser()];
  const token = await annals("access", "key", "create", "other", "--role", "writer", "--database", "another");
  await assert.rejects((await open(t, db, { token })).scope(TASKS).loaded, { code: "ROLE_MISSING" });
  await assert.rejects((await open(t, db, { token: "wrong" })).scope(TASKS).loaded, { code: "UNAUTHENTICATED" });
  network.disconnect();
  const replica = await open(t, db, options);
  const scope = replica.scope(TASKS);
  await until(replica, () => replica.status.connection === "offline");
  assert.equal(scope.error, undefined);
  network.connect();
  await scope.loaded;
});

test("a scope that is retried shows its error, and keeps waiting", async (t) => {
  const server = await startDev(directory(), "--memory", "--set", "quotas.subscriptions=3");
  t.after(server.stop);
  await server.annals("db", "create", "app");
  const [db, options, query] = [{ name: "app" }, { url: server.url, token: server.key }, "[:find ?e :where [?e :db/doc]]"];
  const [replica, other] = [await open(t, db, options), await open(t, db, options)];
  await until(replica, () => replica.status.complete);
  await other.scope(query).loaded;
  const scope = replica.scope(query);
  await until(replica, () => scope.error);
  assert.equal(scope.error.code, "OVERLOADED");
  await other.close();
  // A retry needs an input after its delay, and a heartbeat would take 10 seconds.
  while (!scope.complete) await replica.transact([]).committed;
  await scope.loaded;
  assert.equal(scope.error, undefined);
});

test("a large entity arrives although it takes much longer than the server may be silent", async (t) => {
  const [value, db] = [large(1_000_000), await database()];
  let isSlow = false;
  // The clock of the replica sees 10 kB/s.
  const address = await relay(t, async (bytes, to) => {
    await new Promise((resolve) => to.write(bytes, () => setImmediate(() => setImmediate(resolve))));
    if (isSlow) t.mock.timers.tick(Math.ceil(bytes.length / 10));
  });
  await db.transact([{ "task/title": value, "db/doc": large(1_000_000) }]);
  t.mock.timers.enable({ apis: ["setTimeout", "Date"], now: Date.now() });
  const [start, [options, network]] = [Date.now(), browser()];
  const replica = await open(t, db, { url: address, WebSocket: options.WebSocket });
  const send = t.mock.method(network.WebSocket.prototype, "send");
  isSlow = true;
  await new Promise((resolve, reject) => {
    replica.scope(TASKS).loaded.then(resolve);
    replica.listen(() => replica.status.error && reject(replica.status.error));
  });
  assert.ok(titles(replica)[0] === value && Date.now() - start > 150_000);
  assert.ok(send.mock.calls.filter(({ arguments: [request] }) => !request.length).length > 10, "it sends keepalives");
});

test("a silent connection lives while its backlog shrinks", (t) => {
  const [slow, socket] = link(t);
  slow.send(new Uint8Array(1000));
  for (let n = 0; n < 5; n++) {
    socket.backlog -= 100;
    t.mock.timers.tick(30_000);
  }
  assert.deepEqual([socket.failures, slow.isStale], [0, false]);
  t.mock.timers.tick(30_000);
  assert.equal(socket.failures, 1);
});

test("a page that becomes visible keeps a connection that is within an update", (t) => {
  const [slow] = link(t);
  for (const isEnd of [false, true]) {
    slow.received(Uint8Array.of(Number(isEnd)));
    t.mock.timers.tick(20_000);
    assert.equal(slow.isStale, isEnd);
  }
});
