// A server whose disk is rolled back, and a database that is restored.
import assert from "node:assert/strict";
import { cp, rename, rm } from "node:fs/promises";
import { test } from "node:test";
import { connect } from "annalsdb";
import { readProfile } from "../../typescript/dist/profile.js";
import { startDev } from "../../../tests/support/launcher.mjs";
import { add, memoryStore, retractEntity } from "../dist/index.js";
import { Network, SCHEMA, TASKS, directory, intercepted, loaded, quota, task, titles, titlesOn, until } from "./fixtures.js";

/** Starts a server with a disk and the database app, and a replica that follows it across restarts. */
async function durable(t, options) {
  const [data, network, it] = [directory(), new Network(), {}];
  const start = async () => {
    it.server = await startDev(data);
    it.client = await connect(readProfile(it.server.profile));
  };
  it.restart = async (meanwhile) => {
    it.client.close();
    await it.server.terminate();
    await meanwhile(data);
    await start();
    it.db = it.client.database("app");
  };
  await start();
  t.after(() => (it.client.close(), it.server.stop()));
  it.db = await it.client.createDatabase("app");
  await it.db.transact(SCHEMA);
  await it.db.transact([task("old")]);
  const WebSocket = class extends network.WebSocket {
    constructor() {
      super(`${it.server.url.replace("http", "ws")}/v1/live`);
    }
  };
  const replica = await loaded(t, it.db, { WebSocket, token: () => it.server.key, user: "ana", ...options });
  const errors = new Set();
  replica.listen(() => errors.add(replica.status.error?.code));
  return Object.assign(it, { network, replica, errors });
}

test("after a rollback, edits of lost entities are rejected, and the others are committed", async (t) => {
  const it = await durable(t);
  const { replica, network } = it;
  await it.restart((data) => cp(data, `${data}.snapshot`, { recursive: true }));
  const created = replica.transact([{ "db/id": "new", "task/title": "lost" }]);
  const [provisional, lost, { era }] = [created.tempids.new, (await created.committed).tempids.new, replica.status];
  assert.equal(replica.key(lost), replica.key(provisional));
  network.disconnect();
  const [dependent, independent] = [replica.transact([retractEntity(lost)]), replica.transact([task("offline")])];
  await it.restart((data) => rm(data, { recursive: true }).then(() => rename(`${data}.snapshot`, data)));
  const { tempids } = await it.db.transact([{ "db/id": "new", "task/title": "theirs" }]);
  assert.equal(tempids.new, lost);
  network.connect();
  await assert.rejects(dependent.committed, { code: "DIVERGED" });
  await independent.committed;
  await until(replica, () => replica.status.complete);
  assert.deepEqual([titles(replica), await titlesOn(it.db)], [["offline", "old", "theirs"], ["offline", "old", "theirs"]]);
  assert.deepEqual([replica.status.era, replica.status.error, it.errors.has("DIVERGED")], [era + 1, undefined, false]);
  assert.notEqual(replica.key(lost), replica.key(provisional));
  const stale = replica.scope("[:find ?e :in $ ?e :where [?e :task/title]]", [provisional]);
  await stale.loaded;
  assert.ok(replica.inspect().scopes.some(({ inputs }) => inputs[0] === provisional));
});

test("the retry of an edit that was never stored does not reach another entity after a rollback", async (t) => {
  let isFull = false;
  const store = intercepted(memoryStore(), (method) => isFull && method === "append" && Promise.reject(quota()));
  const it = await durable(t, { store });
  const { replica } = it;
  await it.restart((data) => cp(data, `${data}.snapshot`, { recursive: true }));
  const { tempids } = await replica.transact([{ "db/id": "new", "task/title": "lost" }]).committed;
  isFull = true;
  await assert.rejects(replica.transact([retractEntity(tempids.new)]).stored, { code: "DISK_FULL" });
  isFull = false;
  await it.restart((data) => rm(data, { recursive: true }).then(() => rename(`${data}.snapshot`, data)));
  await it.db.transact([{ "task/title": "theirs" }]);
  await until(replica, () => replica.status.complete && titles(replica).includes("theirs"));
  const [rejection] = replica.status.rejections;
  await assert.rejects(replica.resolve(rejection, rejection.data).committed, { code: "DIVERGED" });
});

test("after a restore that has the replica's basis, the queue continues", async (t) => {
  const { replica, network, server, client, errors } = await durable(t);
  const [[old]] = replica.query(TASKS).rows;
  network.disconnect();
  const { committed } = replica.transact([add(old, "task/title", "edited")], { checked: true });
  const waiting = replica.scope("[:find ?e :where [?e :task/team]]");
  const backup = directory();
  await server.annals("backup", "app", backup);
  await client.deleteDatabase("app");
  await server.annals("restore", backup, "app");
  network.connect();
  await Promise.all([committed, waiting.loaded]);
  const title = await server.annals("query", "app", "[:find ?t . :where [_ :task/title ?t]]");
  assert.deepEqual([title, replica.status.era], ['"edited"', 0]);
  assert.equal(errors.has("DB_NOT_FOUND"), false);
});
