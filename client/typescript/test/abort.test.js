// An AbortSignal on a write, against a server whose responses a relay withholds.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createConnection, createServer } from "node:net";
import { after, test } from "node:test";
import { Uuid, connect } from "../dist/index.js";
import { readProfile } from "../dist/profile.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const DATA = [{ "db/doc": "once" }];

/** Returns a database, a handle to it through a relay, and functions that mute the relay and abort the handle. */
async function relayed(t) {
  const direct = await server.client.createDatabase(`test-${randomUUID()}`);
  const [, host, port] = /(.*):(\d+)/.exec(readProfile(server.profile).endpoints[0]);
  const [sockets, controller] = [[], new AbortController()];
  let isMuted = false;
  const relay = createServer((client) => {
    const upstream = createConnection(port, host).on("data", (bytes) => isMuted || client.write(bytes));
    sockets.push(...[client, client.pipe(upstream)].map((socket) => socket.on("error", () => {})));
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  const client = await connect({ profile: server.profile, endpoints: [`127.0.0.1:${relay.address().port}`] });
  t.after(() => [client.close(), relay.close(), ...sockets.map((socket) => socket.destroy())]);
  const db = client.database(direct.name).withOptions({ signal: controller.signal });
  return { direct, db, mute: () => (isMuted = true), abort: () => controller.abort("gone") };
}

/** Each returns a function that commits. It commits once first, which opens its connection. */
const WRITERS = {
  transact: (db) => () => db.transact(DATA),
  runTransaction: (db) => () => db.runTransaction((tx) => tx.transact(DATA)),
  pipeline: (db) => () => db.pipeline([DATA]),
  session(db) {
    const session = db.live();
    return () => session.transact(DATA);
  },
};

for (const [name, writer] of Object.entries(WRITERS)) {
  test(`${name}: an abort after the request is an unknown outcome, and one before it is not`, async (t) => {
    const { direct, db, mute, abort } = await relayed(t);
    const commit = writer(db);
    await commit();
    mute();
    const failure = commit().catch((error) => error);
    await direct.sync(2);
    abort();
    const { code, cause, details } = await failure;
    assert.deepEqual([code, cause], ["UNKNOWN_OUTCOME", "gone"]);
    const txId = new Uuid(details["tx-id"]);
    if (name !== "runTransaction") assert.equal((await direct.transact(DATA, { txId })).t, 2);
    assert.equal(await commit().catch((error) => error), "gone");
  });
}

test("a pipeline that is aborted while its source waits reports what it has committed", async (t) => {
  const { direct, db, abort } = await relayed(t);
  async function* source() {
    yield DATA;
    await direct.sync(1);
    while (!db.readToken) await new Promise(setImmediate);
    abort();
    await new Promise(() => {});
  }
  await assert.rejects(db.pipeline(source()), { code: "UNKNOWN_OUTCOME", committed: 1 });
});
