// A full quota is reported, and loses no stored edit.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { after, test } from "node:test";
import { launch, until } from "./browser.js";
import { startNotes, startSite } from "./servers.js";

const QUOTA_BYTES = 300_000;

const annals = await startNotes();
const site = await startSite(annals);
const browser = await launch("full");
after(() => browser.close());
// Chromium caches the free space, so the quota is set before the first write.
const settings = await browser.open("about:blank");
const session = await settings.context().newCDPSession(settings);
const setQuota = (quotaSize) => session.send("Storage.overrideQuotaForOrigin", { origin: new URL(site.url).origin, quotaSize });
await setQuota(QUOTA_BYTES);
const page = await browser.open(site.url);

const tooLarge = () => randomBytes(2 * QUOTA_BYTES).toString("base64");
const create = (label, text) => page.evaluate((edit) => window.edit([edit]), { serial: label, action: "create", label, text });
const shown = async () => (await page.evaluate("notes().map((note) => note['note/label'])")).sort();
const committed = () => annals.db.query("[:find [?label ...] :where [_ :note/label ?label]]").all();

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
  assert.deepEqual(await committed(), ["before"]);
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
