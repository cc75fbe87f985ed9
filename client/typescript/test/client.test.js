// What the shared conformance suite cannot express: the parts that are specific to JavaScript.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createSecureServer } from "node:http2";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { inspect, promisify } from "node:util";
import { runInNewContext } from "node:vm";
import { status } from "@grpc/grpc-js";
import { connect as connectBrowser } from "../dist/browser.js";
import { Uuid, add, attribute, connect, kw, lookup, retract, retractEntity } from "../dist/index.js";
import { readProfile } from "../dist/profile.js";
import { startServer } from "../dist/testing.js";

const server = await startServer();
after(() => server.close());
const NUMBERS = "[:find [?n ...] :where [_ :p/n ?n]]";

async function database() {
  const db = await server.client.createDatabase(`test-${randomUUID()}`);
  await db.transact([attribute("p/n", "long", { unique: "identity" }), attribute("p/next", "ref")]);
  return db;
}

test("a transaction id commits once", async () => {
  const [db, options] = [await database(), { txId: new Uuid(randomUUID()) }];
  assert.deepEqual(await db.transact([{ "p/n": 1 }], options), await db.transact([{ "p/n": 1 }], options));
});

test("pairs are lookup refs, views are arguments, and longs are not rounded", async () => {
  const db = await database();
  const { t } = await db.transact([{ "p/n": 1 }, { "p/n": 2 }]);
  await db.transact([{ "db/id": ["p/n", 1], "p/next": lookup("p/n", 2) }, add("new", "p/n", 2n ** 60n + 1n)]);
  assert.deepEqual(await db.pull("[{:p/next [:p/n]}]", ["p/n", 1]), { "p/next": { "p/n": 2 } });
  const added = "[:find ?n . :in $ $old :where [?e :p/n ?n] ($old not [?e :p/n])]";
  assert.equal(await db.query(added, db.asOf(t)).one(), 2n ** 60n + 1n);
});

test("nil is null in an input and in a column of any type", async () => {
  const db = await database();
  for (const value of ["a", 1, 1.5, true, 2n ** 70n, kw("a/b"), new Date(1), new Uuid(randomUUID()), [1, null]]) {
    const rows = [[1, value], [2, null]];
    const found = await db.query("[:find ?n ?value :in [[?n ?value]]]", rows).all();
    assert.deepEqual(found.sort(([a], [b]) => a - b), rows);
  }
  assert.deepEqual(await db.query("[:find [?value ...] :in [[?value]]]", [[null]]).all(), [null]);
});

test("a failed pipeline reports what was committed", async () => {
  const db = await database();
  const transactions = Array.from({ length: 1040 }, (_, n) => [{ "p/n": n === 1030 ? "text" : n }]);
  await assert.rejects(db.pipeline(transactions), { kind: "incorrect", committed: 1030 });
  assert.equal((await db.query(NUMBERS).all()).length, 1030);
});

test("ambiguous values are rejected", async () => {
  const db = await database();
  for (const value of [new URL("a:b"), "\ud800", [undefined]]) {
    await assert.rejects(db.transact([{ "p/n": value }]), TypeError);
  }
});

test("a signal cancels a call and leaves the client usable", async () => {
  const db = await database();
  const slow = "[:find (count-distinct ?c) :where [(range 30000) [?a ...]] [(range 30000) [?b ...]] [(* ?a ?b) ?c]]";
  await assert.rejects(db.withOptions({ signal: AbortSignal.timeout(100) }).query(slow).all(), { name: "TimeoutError" });
  assert.deepEqual(await db.query(NUMBERS).all(), []);
});

test("calls carry the trace context", async (t) => {
  const { propagation } = await import("@opentelemetry/api");
  const traceparent = `00-${"1".repeat(32)}-${"2".repeat(16)}-01`;
  propagation.setGlobalPropagator({ inject: (_, carrier) => Object.assign(carrier, { traceparent }) });
  t.after(() => propagation.disable());
  const read = (suffix) => readFileSync(join(dirname(server.profile), `pki/peer-1.${suffix}`));
  let received;
  const recorder = createSecureServer({ key: read("key"), cert: read("pem") }).on("stream", (stream, headers) => {
    received = headers;
    stream.respond({ "content-type": "application/grpc", "grpc-status": status.UNIMPLEMENTED }, { endStream: true });
  });
  await once(recorder.listen(0, "127.0.0.1"), "listening");
  t.after(() => recorder.close());
  const client = await connect({ profile: server.profile, endpoints: [`127.0.0.1:${recorder.address().port}`] });
  t.after(() => client.close());
  await assert.rejects(client.listDatabases(), { kind: "unsupported" });
  assert.equal(received.traceparent, traceparent);
});

test("a backoff that ends after the deadline reports the cause", async (t) => {
  const read = (suffix) => readFileSync(join(dirname(server.profile), `pki/peer-1.${suffix}`));
  const [codes, { now }] = [[status.UNAVAILABLE, status.UNIMPLEMENTED], Date];
  const jump = () => t.mock.method(Date, "now", () => now() + 3_600_000);
  const failing = createSecureServer({ key: read("key"), cert: read("pem") }).on("stream", (stream) => {
    // The clock jumps as the backoff starts, just after its jitter is drawn.
    t.mock.method(Math, "random", () => (queueMicrotask(jump), 0.5), { times: 1 });
    stream.respond({ "content-type": "application/grpc", "grpc-status": codes.shift() }, { endStream: true });
  });
  await once(failing.listen(0, "127.0.0.1"), "listening");
  t.after(() => failing.close());
  const client = await connect({ profile: server.profile, endpoints: [`127.0.0.1:${failing.address().port}`] });
  t.after(() => client.close());
  await assert.rejects(client.listDatabases(), { code: "UNREACHABLE" });
});

test("an untrusted server is reported as such", async (t) => {
  const other = await startServer();
  t.after(() => other.close());
  const client = await connect({ profile: server.profile, ca: join(dirname(other.profile), "pki/ca.pem") });
  t.after(() => client.close());
  await assert.rejects(client.listDatabases(), { kind: "forbidden" });
});

test("only a certificate option overrides the access key variable", async (t) => {
  process.env.ANNALS_ACCESS_KEY = "key:hidden";
  t.after(() => delete process.env.ANNALS_ACCESS_KEY);
  const [keyed, certified] = [await connect({ profile: server.profile }), await connect(readProfile(server.profile))];
  t.after(() => [keyed, certified].forEach((client) => client.close()));
  assert.doesNotMatch(inspect([keyed, keyed.database("a")], { depth: null, showHidden: true }), /hidden/);
  await assert.rejects(keyed.whoami(), { code: "UNAUTHENTICATED" });
  assert.match((await certified.whoami()).principal, /^cert:/);
});

test("options can be PEM text, and neither a client nor an error shows a key", async (t) => {
  const saved = readProfile(server.profile);
  const [ca, cert, key] = [saved.ca, saved.cert, saved.key].map((path) => readFileSync(path, "utf8"));
  const lines = key.trim().split("\n");
  const hides = (value) => !inspect(value, { depth: null, showHidden: true }).includes(lines[2].slice(0, 16));
  const client = await connect({ ...saved, ca, cert, key });
  t.after(() => client.close());
  assert.match((await client.whoami()).principal, /^cert:/);
  const db = client.database("a");
  assert.ok(hides([client, db, db.query(NUMBERS), db.live()]));
  for (const value of [lines.slice(0, 3).join("\n"), lines.slice(1, -1).join(""), `${lines[2]}\0`]) {
    for (const name of ["endpoints", "ca", "cert", "key"]) await assert.rejects(connect({ ...saved, [name]: value }), hides);
    await assert.rejects(connect({ profile: value }), hides);
    assert.throws(() => connectBrowser({ url: value, database: "a" }), hides);
  }
  await assert.rejects(connect({ ...saved, accessKey: key }), hides);
});

test("a key callback that hangs is limited by the timeout and the signal", async (t) => {
  const client = await connect({ profile: server.profile, accessKey: () => new Promise(() => {}) });
  t.after(() => client.close());
  await assert.rejects(client.whoami({ timeoutMs: 20 }), { code: "UNAUTHENTICATED", message: /timeout/ });
  await assert.rejects(client.whoami({ signal: AbortSignal.timeout(20) }), { name: "TimeoutError" });
});

test("results work as inputs, and an entity without facts is null", async () => {
  const db = await database();
  await db.transact([{ "db/id": null, "p/n": 1, "p/next": { "db/id": null, "p/n": 2 } }]);
  const first = await db.entity(["p/n", 1]);
  assert.deepEqual(await db.entity(`${first["db/id"]}`), first);
  assert.equal((await db.entity(first["p/next"]))["p/n"], 2);
  const [e, a, v] = await db.datoms("eavt", first["p/next"]).one();
  await db.transact([first]);
  await db.transact([retract(e, a, v), retractEntity(first)]);
  assert.deepEqual([await db.entity(e), await db.entity(first)], [null, null]);
});

test("hints use JavaScript instead of protobuf or EDN", async () => {
  const db = await database();
  for (const [value, hint] of [[kw("a b"), /a string/], [null, /patch\(/], [[1.5, 1], /lookup\(/]]) {
    await assert.rejects(db.transact([{ "p/next": value }]), { hint });
  }
});

test("a pair is a lookup ref as the value of a reference", async () => {
  const db = await database();
  const { tempids } = await db.transact([{ "db/id": "first", "p/n": 1 }]);
  await db.transact([{ "p/n": 2, "p/next": ["p/n", 1] }]);
  assert.equal(await db.query("[:find ?e . :where [_ :p/next ?e]]").one(), tempids.first);
});

test("the CommonJS build works, also with values of another realm", async (t) => {
  const client = await createRequire(import.meta.url)("../dist/cjs/index.js").connect({ profile: server.profile });
  t.after(() => client.close());
  const db = client.database((await database()).name);
  const dates = runInNewContext("new Set([new Date(5)])");
  assert.deepEqual(await db.query("[:find ?x :in $ [?x ...]]", dates).all(), [[new Date(5)]]);
});

test("read tokens and levels apply to reads and subscriptions of another client", async (t) => {
  const [db, client] = [await database(), await connect({ profile: server.profile })];
  t.after(() => client.close());
  const other = client.database(db.name);
  const firstRows = async (handle) => {
    for await (const { rows } of handle.subscribe(NUMBERS)) return rows;
  };
  assert.deepEqual(await firstRows(other), []);
  const session = other.withOptions({ readLevel: "session" }).atLeast((await db.transact([{ "p/n": 1 }])).readToken);
  assert.deepEqual(await Promise.all([session.query(NUMBERS).all(), firstRows(session)]), [[1], [1]]);
  // The database has never had this t, as after a rollback.
  assert.deepEqual(await session.atLeast(`${db.readToken.split(".")[0]}.999`).query(NUMBERS).all(), [1]);
  const latest = other.withOptions({ readLevel: "linearizable" });
  assert.deepEqual(await firstRows(latest), [1]);
  // A maximum staleness relies on this: a read of the past also reports the current basis.
  const { readToken, t: basis } = await db.transact([{ "p/n": 2 }]);
  assert.deepEqual(await latest.asOf(basis - 1).query(NUMBERS).all(), [1]);
  assert.equal(other.readToken.split(".", 2).join(), readToken.split(".", 2).join());
});

test("follow starts at its call or at a position", async () => {
  const db = await database();
  const first = async (log) => {
    for await (const transaction of log) return transaction;
  };
  const log = db.follow();
  const reports = await db.pipeline([[], []]);
  const { t, position } = await first(log);
  assert.deepEqual([t, (await first(db.follow(position))).t], reports.map(({ t }) => t));
  await assert.rejects(first(db.follow("")), { code: "INVALID_ARGUMENT" });
  await assert.rejects(first(db.atLeast(`${"1".repeat(32)}.1`).follow(1)), { code: "DIVERGED" });
});

test("closing a client closes the sockets that are still connecting", { timeout: 60_000 }, async (t) => {
  const silent = createServer((socket) => socket.resume().unref()).listen(0, "127.0.0.1");
  t.after(() => silent.close());
  await once(silent, "listening");
  const options = { profile: server.profile, endpoints: [`127.0.0.1:${silent.address().port}`] };
  // The client is closed at each step between the start of a call and the TLS handshake.
  const program = `
    import { setImmediate, setTimeout } from "node:timers/promises";
    import { connect } from ${JSON.stringify(new URL("../dist/index.js", import.meta.url))};
    for (const step of [() => new Promise(process.nextTick), setImmediate, () => setTimeout(20)]) {
      const [client, controller] = [await connect(${JSON.stringify(options)}), new AbortController()];
      const call = client.listDatabases({ signal: controller.signal }).catch(() => {});
      await step();
      controller.abort();
      await call;
      client.close();
    }`;
  await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], { signal: t.signal });
});

test("1,000 subscriptions do not block other calls", { timeout: 60_000 }, async (t) => {
  const client = await connect({ profile: server.profile });
  t.after(() => client.close());
  const db = client.database((await database()).name);
  const subscriptions = Array.from({ length: 1000 }, () => db.subscribe(NUMBERS)[Symbol.asyncIterator]());
  const sizes = async () => new Set(await Promise.all(subscriptions.map(async (each) => (await each.next()).value.size)));
  assert.deepEqual(await sizes(), new Set([0]));
  await db.pipeline([[{ "p/n": 1 }]]);
  assert.deepEqual(await db.query(NUMBERS).all(), [1]);
  assert.deepEqual(await sizes(), new Set([1]));
});
