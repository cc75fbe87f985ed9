// A full quota is reported, loses no stored edit, and does not stop the queue.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import { retractEntity } from "annalsdb";
import { launch, limitStorage, until } from "./browser.js";
import { startNotes, startSite } from "./servers.js";

const QUOTA_BYTES = 300_000;
/** How many transactions a replica sends before it stores their outcomes. */
const IN_FLIGHT = 256;

const annals = await startNotes();
const site = await startSite(annals);
const browser = await launch("full");
after(() => browser.close());
const setQuota = await limitStorage(browser, site.url, QUOTA_BYTES);
const page = await browser.open(site.url);

const tooLarge = () => randomBytes(2 * QUOTA_BYTES).toString("base64");
const create = (label, text) => page.evaluate((edit) => window.edit([edit]), { serial: label, action: "create", label, text });
const shown = () => page.evaluate("labels()");

test("an edit that does not fit is reported and withdrawn, and the queue is kept", async () => {
  await until(page, "status.complete");
  site.setOnline(false);
  assert.deepEqual(await create("before", "small"), []);
  const [error] = await create("large", tooLarge());
  assert.equal(error?.code, "DISK_FULL");
  assert.deepEqual(await page.evaluate("replica.status.rejections.map(({ error }) => error.code)"), [error.code]);
  assert.deepEqual(await shown(), ["before"]);

  await page.reload();
  await until(page, "status.pending === 1");
  site.setOnline(true);
  await until(page, "status.pending === 0");
  assert.deepEqual(await annals.labels(), ["before"]);
});

test("confirmed data that does not fit is reported, and is stored once there is room", async () => {
  await annals.db.transact([{ "note/label": "received", "note/text": tooLarge() }]);
  await until(page, "status.storageError");
  assert.equal(await page.evaluate("replica.status.storageError.code"), "DISK_FULL");
  assert.deepEqual(await shown(), ["before", "received"]);

  await setQuota(undefined);
  await until(page, "!status.storageError");
  site.setOnline(false);
  await page.reload();
  await until(page, "status.complete");
  assert.deepEqual(await shown(), ["before", "received"]);
  assert.deepEqual(browser.errors, []);
});

test("an edit that is made while the page unloads is kept if the store is idle", async () => {
  await until(page, "status.owner && status.connection === 'offline'");
  await page.evaluate(() => addEventListener("pagehide", () => window.replica.transact([{ "note/label": "last" }])));
  await page.reload();
  await until(page, "status.pending === 1");
  assert.deepEqual(await shown(), ["before", "last", "received"]);
});

test("a queue that fills the quota drains, also after a reload", async (t) => {
  const other = await launch("filled");
  t.after(() => other.close());
  await limitStorage(other, site.url, QUOTA_BYTES);
  site.setOnline(true);
  // The confirmed data of the earlier tests alone would exceed the quota.
  await annals.db.transact([retractEntity(await annals.db.query('[:find ?note . :where [?note :note/label "received"]]').first())]);
  await page.close();
  const filled = await other.open(site.url);
  await until(filled, "status.complete && status.connection === 'connected'");
  site.setOnline(false);
  const stored = await filled.evaluate(async () => {
    const text = () => btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(150))));
    const labels = [];
    // Ever smaller batches leave no room.
    for (let size = 64; size >= 1; ) {
      const batch = Array.from({ length: size }, (_, at) => `queued ${labels.length + at} of ${size}`);
      const store = (label) => window.replica.transact([{ "note/label": label, "note/text": text() }]).stored.then(() => label);
      const results = await Promise.allSettled(batch.map(store));
      labels.push(...results.flatMap(({ value }) => value ?? []));
      if (results.some(({ reason }) => reason)) size /= 4;
    }
    return labels;
  });
  assert.ok(stored.length > IN_FLIGHT, `only ${stored.length} edits fit`);
  await filled.reload();
  await until(filled, `status.pending === ${stored.length}`);
  site.setOnline(true);
  await until(filled, "status.pending === 0");
  assert.deepEqual((await annals.labels()).filter((label) => label.startsWith("queued")), stored.sort());
  assert.deepEqual(other.errors, []);
});
