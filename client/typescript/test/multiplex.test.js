// Multiplexed reads: one stream against a scripted channel, and a busy client against a server.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { createConnection, createServer } from "node:net";
import { after, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { Client, status } from "@grpc/grpc-js";
import { attribute, connect } from "../dist/index.js";
import { Multiplexer, ShortReads } from "../dist/multiplex.js";
import { readProfile } from "../dist/profile.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const POINT = "[:find ?n . :in $ ?n :where [_ :p/n ?n]]";
const KEYS = Array.from({ length: 32 }, (_, n) => n);
const direct = await server.client.createDatabase("points");
await direct.transact([attribute("p/n", "long", { unique: "identity" }), attribute("p/s", "string")]);
await direct.transact([...KEYS.map((n) => ({ "p/n": n })), { "p/n": -1, "p/s": "x".repeat(200_000) }]);

/** Returns a multiplexer that has opened a stream for the key "a", and the server side of that stream. */
function scripted({ confirms = true } = {}) {
  const stream = Object.assign(new EventEmitter(), { opened: 0, sent: [], isEnded: false, cancel() {} });
  stream.write = (request) => stream.sent.push(request);
  stream.end = () => (stream.isEnded = true);
  stream.respond = (...outcomes) => stream.emit("data", { outcomes: outcomes.map((each) => ({ responses: [], status: [], ...each })) });
  const multiplexer = new Multiplexer({ makeBidiStreamRequest: () => ++stream.opened && stream });
  const start = (headers, ms = 60_000) => multiplexer.start("/m", Buffer.of(1), { authorization: "a", ...headers }, Date.now() + ms);
  while (!stream.opened) assert.equal(start(), undefined);
  if (confirms) stream.respond();
  return { multiplexer, stream, start };
}

test("reads share a message, and are sent separately if they are declined or the stream ends", async () => {
  const { stream, start } = scripted();
  const reads = [start({ traceparent: "t" }), start(), start()];
  await setImmediate();
  assert.deepEqual(stream.sent.map(({ calls }) => calls.map(({ traceparent }) => traceparent)), [["t", "", ""]]);
  stream.respond({ number: 2n, declined: true }, { number: 1n, responses: ["first"] });
  stream.emit("status");
  assert.deepEqual(await Promise.all(reads.map(({ response }) => response)), ["first", undefined, undefined]);
  assert.equal(start(), undefined);
});

test("a read with another credential or other headers stays separate", () => {
  const { start } = scripted();
  assert.deepEqual([start({ authorization: "b" }), start({ authorization: undefined }), start({ baggage: "x" })], Array(3).fill(undefined));
});

test("a cancelled or expired read is cancelled on the server, and a retired stream ends after its last read", async () => {
  const { multiplexer, stream, start } = scripted();
  const [cancelled, expired] = [start(), start({}, 200)];
  multiplexer.check(Infinity);
  assert.deepEqual([start(), stream.isEnded], [undefined, false]);
  cancelled.cancel();
  await assert.rejects(cancelled.response, { code: status.CANCELLED });
  await assert.rejects(expired.response, { code: status.DEADLINE_EXCEEDED });
  await setImmediate();
  assert.deepEqual([stream.sent.flatMap((request) => request.cancelled), stream.isEnded], [[1n, 2n], true]);
});

test("an unavailable server or an idle period ends the stream", async () => {
  const [draining, idle] = [scripted(), scripted()];
  const { response } = draining.start();
  await setImmediate();
  draining.stream.respond({ number: 1n, status: Uint8Array.of(8, status.UNAVAILABLE) });
  await assert.rejects(response, { code: status.UNAVAILABLE });
  for (let checks = 0; checks < 2; checks++) idle.multiplexer.check(0);
  assert.deepEqual([draining.stream.isEnded, idle.stream.isEnded], [true, true]);
});

test("a rejected stream is not opened again at once", () => {
  const { multiplexer, stream, start } = scripted({ confirms: false });
  stream.emit("status");
  multiplexer.check(Infinity);
  for (let reads = 0; reads < 100; reads++) assert.equal(start(), undefined);
  assert.equal(stream.opened, 1);
});

test("a slow, incomplete or large result is not short", () => {
  const reads = new ShortReads();
  for (const [trailer, bytes] of [[{ elapsedUs: 5000n }, 1], [undefined, 1], [{ elapsedUs: 1n }, 100_000]]) {
    reads.record("q", { header: {}, trailer: { elapsedUs: 1n } }, 1);
    assert.ok(reads.has("q"));
    reads.record("q", { header: {}, trailer }, bytes);
    assert.ok(!reads.has("q"));
  }
});

const pull = (db, n) => db.pull("[:p/n :p/s]", ["p/n", n]);

async function readAll(db) {
  assert.deepEqual(await Promise.all(KEYS.map((n) => db.query(POINT, n).one())), KEYS);
  assert.deepEqual(await Promise.all(KEYS.map((n) => pull(db, n))), KEYS.map((n) => ({ "p/n": n })));
}

/** Returns a database behind two relays once both carry multiplexed reads, and the sockets of each relay. */
async function busy(t, options) {
  const [, host, port] = /(.*):(\d+)/.exec(readProfile(server.profile).endpoints[0]);
  const [sockets, endpoints] = [[[], []], []];
  for (const own of sockets) {
    const relay = createServer({ noDelay: true }, (client) => {
      const upstream = client.pipe(createConnection({ port, host, noDelay: true }));
      own.push(...[upstream.pipe(client), upstream].map((socket) => socket.on("error", () => {})));
    });
    await once(relay.listen(0, "127.0.0.1"), "listening");
    endpoints.push(`127.0.0.1:${relay.address().port}`);
    t.after(() => [relay.close(), ...own.map((socket) => socket.destroy())]);
  }
  const client = await connect({ profile: server.profile, endpoints, ...options });
  t.after(() => client.close());
  const [db, { mock }] = [client.database("points"), t.mock.method(Client.prototype, "makeUnaryRequest")];
  do {
    mock.resetCalls();
    await readAll(db);
  } while (mock.callCount());
  return { db, sockets };
}

test("a multiplexed read reports its error, and a large response is fetched separately", async (t) => {
  const { db } = await busy(t);
  const unknown = (on) => on.pull("[:p/n :p/s]", ["p/unknown", 1]).catch(({ kind, code, message }) => [kind, code, message.split(" (")[0]]);
  const [error, large] = await Promise.all([unknown(db), pull(db, -1)]);
  assert.deepEqual([error, large["p/s"].length], [await unknown(direct), 200_000]);
});

for (const [fault, inject] of Object.entries({ broken: (socket) => socket.destroy(), silent: (socket) => socket.unpipe() })) {
  test(`multiplexed reads leave a ${fault} connection`, async (t) => {
    const { db, sockets } = await busy(t);
    sockets[0].forEach(inject);
    await readAll(db);
  });
}

test("a signal and a timeout end multiplexed reads", async (t) => {
  const [{ db, sockets }, controller] = [await busy(t), new AbortController()];
  for (const socket of sockets.flat()) socket.unpipe();
  const aborted = pull(db.withOptions({ signal: controller.signal }), 1);
  await assert.rejects(pull(db.withOptions({ timeoutMs: 20 }), 1), { code: "DEADLINE_EXCEEDED" });
  controller.abort("gone");
  await assert.rejects(aborted, (reason) => reason === "gone");
});

test("a revoked key ends multiplexed reads", async (t) => {
  const env = { ...process.env, ANNALS_PROFILE: server.profile };
  const manage = (...args) => `${execFileSync(env.ANNALS || "annals", ["access", "key", ...args], { env, stdio: "pipe" })}`.trim();
  const { db } = await busy(t, { accessKey: manage("create", "reader", "--role", "reader", "--database", "points") });
  manage("revoke", "reader");
  const readOn = async () => {
    for (;;) await readAll(db);
  };
  await assert.rejects(readOn, { code: "UNAUTHENTICATED" });
});

test("multiplexing can be disabled", async (t) => {
  const client = await connect({ profile: server.profile, multiplex: false });
  t.after(() => client.close());
  const { mock } = t.mock.method(Client.prototype, "makeBidiStreamRequest");
  for (let round = 0; round < 4; round++) await readAll(client.database("points"));
  assert.equal(mock.callCount(), 0);
});
