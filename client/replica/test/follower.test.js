// Follows a store that `annals` writes, served from loopback.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { connect } from "annalsdb";
import { ANNALS, serveFiles, startDev } from "../../../tests/support/launcher.mjs";
import { attribute, followStore, lookup } from "../dist/index.js";

const ITEMS = 20_000;
const TOTAL = "[:find (sum ?n) :with ?e :where [?e :item/n ?n]]";
const VALUE = "[:find ?n :in $ ?id :where [?e :item/id ?id] [?e :item/n ?n]]";
/** The paths that were requested, and a function that can answer a request first. */
let [requests, intercept] = [[], undefined];

const directory = await mkdtemp(join(tmpdir(), "annals-follower-"));
const { profile, annals, stop } = await startDev(join(directory, "data"));
after(() => stop().then(() => rm(directory, { recursive: true, force: true })));
const client = await connect({ profile });
after(() => client.close());
const db = await client.createDatabase("shop");
await db.transact([attribute("item/id", "long", { unique: "identity" }), attribute("item/n", "long")]);
await db.transact(Array.from({ length: ITEMS }, (_, id) => ({ "item/id": id, "item/n": id % 10 })));
await annals("backup", "shop", join(directory, "store"));
const web = await serveFiles(directory, (response, { pathname, search }, content) => {
  requests.push(pathname + search);
  if (!intercept?.(pathname, response, content)) response.writeHead(content ? 200 : 404).end(content);
});
after(web.close);
const url = `${web.url}/store`;
const setItem = (id, n) => db.transact([{ "item/id": id, "item/n": n }]);

async function open(t, options, at = url) {
  [requests, intercept] = [[], undefined];
  const follower = await followStore(at, { pollMs: 0, ...options });
  t.after(() => follower.close());
  return follower;
}

function rowsBecome(subscription, expected) {
  return new Promise((resolve) => subscription.listen(() => `${subscription.current.rows}` === `${expected}` && resolve()));
}

test("reads fetch only the segments that they need, once", async (t) => {
  const follower = await open(t, {}, `${url}/?token=secret`);
  assert.deepEqual(await follower.query(VALUE, 17), { rows: [[7]], t: 2, complete: true, pending: false });
  const forOne = requests.length;
  const [total, pulled] = await Promise.all([follower.query(TOTAL), follower.pull("[:item/n]", lookup("item/id", 19_999))]);
  assert.deepEqual([total.rows, pulled.value], [[[ITEMS * 4.5]], { "item/n": 9 }]);
  assert.ok(requests.length > forOne);
  assert.equal(new Set(requests).size, requests.length);
  assert.ok(requests.every((path) => path.endsWith("?token=secret")));
});

test("bad input has a code and a position", async (t) => {
  const follower = await open(t);
  for (const read of [follower.query("[:find ?e :where\n[?e"), follower.subscribe("[:find ?e :where\n[?e")]) {
    await assert.rejects(read, (error) => error.kind === "incorrect" && error.position.line === 2);
  }
  await assert.rejects(followStore(url, { database: "other" }), { code: "DB_NOT_FOUND", hint: /shop/ });
  await assert.rejects(followStore(`${url}/elsewhere`), { code: "CONFIG" });
  await assert.rejects(followStore("file:///store"), { code: "INVALID_ARGUMENT" });
  await assert.rejects(followStore(url, { pollMs: -1 }), { code: "INVALID_ARGUMENT" });
  await assert.rejects(followStore(url, { cacheBytes: 10_000 }).then((small) => small.query(TOTAL)), {
    code: "MEMORY_BUDGET_EXCEEDED",
  });
});

test("a corrupt, failing or silent web server fails the read, and the next one succeeds", async (t) => {
  const follower = await open(t, { timeoutMs: 2_000 }, `${url}?token=secret`);
  const faults = [
    ["DATA_LOSS", (response, content) => response.end(Buffer.concat([content, Buffer.of(0)]))],
    ["SEGMENT_UNAVAILABLE", (response) => response.writeHead(403).end()],
    ["UNREACHABLE", (response) => response.writeHead(503).end()],
    ["UNREACHABLE", () => true],
  ];
  for (const [code, respond] of faults) {
    intercept = (path, response, content) => path.includes("/seg/") && respond(response, content);
    const read = code === "UNREACHABLE" ? follower.subscribe(TOTAL) : follower.query(TOTAL);
    await assert.rejects(read, (error) => error.code === code && !error.message.includes("secret"));
  }
  intercept = undefined;
  assert.deepEqual((await follower.query(TOTAL)).rows, [[ITEMS * 4.5]]);
});

test("closing cancels a waiting read", async (t) => {
  const follower = await open(t);
  intercept = () => follower.close();
  await assert.rejects(follower.query(TOTAL), { code: "CANCELLED" });
  await assert.rejects(follower.refresh(), { code: "CANCELLED" });
});

test("a read whose root was pruned moves to the newest root", async (t) => {
  const follower = await open(t);
  await setItem(0, 100);
  await annals("backup", "shop", join(directory, "store"));
  await annals("backup", "prune", join(directory, "store"), "--keep", "1");
  assert.deepEqual(await follower.query(VALUE, 0), { rows: [[100]], t: 3, complete: true, pending: false });
});

test("subscriptions follow new roots and tail files, and survive a failed check", { timeout: 60_000 }, async (t) => {
  let onError;
  const failure = new Promise((resolve) => (onError = resolve));
  const follower = await open(t, { pollMs: 20, onError });
  const [total, one] = [await follower.subscribe(TOTAL), await follower.subscribePull("[:item/n]", [lookup("item/id", 1)])];
  const [[[first]], unchanged] = [total.current.rows, one.current];

  intercept = (_, response) => response.writeHead(500).end();
  assert.equal((await failure).code, "UNREACHABLE");
  intercept = undefined;

  const copier = spawn(ANNALS, ["follow", "cluster", join(directory, "store"), "--every", "100ms", "--profile", profile]);
  const stopped = once(copier, "close");
  t.after(() => copier.kill("SIGKILL") && stopped);
  for (let n = 1; !requests.some((path) => path.includes("/tails/")); n++) {
    await Promise.all([rowsBecome(total, first + n), setItem(10, n)]);
  }
  assert.equal(one.current, unchanged);
  copier.kill("SIGTERM");
  await stopped;

  const { t: basis } = await setItem(1, 1000);
  await annals("backup", "shop", join(directory, "store"));
  assert.equal(await follower.refresh(), basis);
  assert.deepEqual(one.current.rows, [{ "item/n": 1000 }]);
  assert.deepEqual(total.current.rows, await db.query(TOTAL).all());
});
