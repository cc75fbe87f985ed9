// Live sessions against a real server: what the shared conformance suite cannot express, and the WebSocket.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import * as ws from "ws";
import * as browser from "../dist/browser.js";
import { Edn, Uuid, attribute, connect } from "../dist/index.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const { urls, key } = JSON.parse(readFileSync(join(dirname(server.profile), "web.json"), "utf8"));
const NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]";
const next = async (stream) => (await stream.next()).value;

async function database() {
  const db = await server.client.createDatabase(`test-${randomUUID()}`);
  await db.transact([attribute("p/n", "long", { unique: "identity" }), attribute("p/text", "string")]);
  return db;
}

const SESSIONS = {
  gRPC: (db) => db.live(),
  WebSocket: (db) => browser.connect({ url: urls[0], database: db.name, token: key }),
  ws: (db) => browser.connect({ url: urls[0], database: db.name, token: key, WebSocket: ws.WebSocket }),
};

for (const [carrier, open] of Object.entries(SESSIONS)) {
  test(`${carrier}: results have the shapes of ordinary reads, and show a transaction when it resolves`, async (t) => {
    const db = await database();
    const session = open(db);
    t.after(() => session.close());
    const queries = [NUMBERS, "[:find (count ?e) . :where [?e :p/n]]", "[:find ?n :keys n :where [_ :p/n ?n]]"];
    queries.push("[:find [?n ?e] :where [?e :p/n ?n] :order-by ?n :limit 1]", "[:find (pull ?e [*]) :where [?e :p/n]]");
    const subscriptions = queries.map((query) => session.subscribe(query));
    for (const n of [2, 1, 2n ** 60n + 1n]) {
      await session.transact([{ "p/n": n, "p/text": "\ufeffé😀" }]);
      const live = subscriptions.map(({ current }) => current.rows);
      assert.deepEqual(live, await Promise.all(queries.map((query) => db.query(query).all())));
    }
  });

  test(`${carrier}: errors have their position, and a transaction id commits once`, async (t) => {
    const session = open(await database());
    t.after(() => session.close());
    const error = await next(session.subscribe("[:find ?n :where [_ :p/m ?n]]")).then(({ error }) => error, (x) => x);
    assert.equal(error.where(), "[:find ?n :where [_ :p/m ?n]]\n                    ^^^^");
    await assert.rejects(session.transact(new Edn("[{:p/n 1]")), (x) => x.where().startsWith("[{:p/n 1]\n"));
    const once = () => session.transact([{ "p/n": 1 }], { txId });
    const txId = new Uuid(randomUUID());
    assert.deepEqual(await once(), await once());
  });

  test(`${carrier}: a missing database fails the session`, async () => {
    await assert.rejects(open(server.client.database("missing")).transact([]), { code: "DB_NOT_FOUND" });
  });
}

test("a WebSocket with a wrong key is not retried", async () => {
  const session = browser.connect({ url: urls[0], database: "any", token: "wrong:key" });
  await assert.rejects(session.subscribe(NUMBERS).next(), { code: "UNAUTHENTICATED" });
});

test("a signal fails subscriptions and followers, and closing the client ends them", async () => {
  const [client, controller] = [await connect({ profile: server.profile }), new AbortController()];
  const db = client.database((await database()).name);
  const streams = [db.withOptions({ signal: controller.signal }), db].map((x) => [x.subscribe(NUMBERS), x.follow(0)]);
  await Promise.all(streams.flat().map(next));
  const [aborted, closed] = streams.map((pair) => Promise.allSettled(pair.map((stream) => stream.next())));
  controller.abort();
  assert.deepEqual((await aborted).map(({ reason }) => reason.name), ["AbortError", "AbortError"]);
  client.close();
  assert.deepEqual((await closed).map(({ value }) => value.done), [true, true]);
});
