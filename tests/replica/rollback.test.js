// The server's data directory is put back to a snapshot while a browser has a queue.
import assert from "node:assert/strict";
import { cp, rename, rm } from "node:fs/promises";
import { after, test } from "node:test";
import { launch, until } from "./browser.js";
import { startDurableNotes, startSite } from "./servers.js";

const annals = await startDurableNotes("rollback-data");
const site = await startSite(annals);
const browser = await launch("rollback");
after(() => browser.close());

test("edits of lost entities are set aside and kept, and the others are committed", async () => {
  await annals.db.transact([{ "note/label": "old" }]);
  await annals.restart(() => cp("rollback-data", "snapshot", { recursive: true }));
  const page = await browser.open(site.url);
  await until(page, "status.complete");
  const lost = await annals.db.transact([{ "db/id": "note", "note/label": "lost" }]);
  await until(page, `status.t === ${lost.t}`);
  const era = await page.evaluate("replica.status.era");

  site.setOnline(false);
  assert.deepEqual(await page.evaluate((edits) => window.edit(edits), [
    { serial: "1", action: "delete", label: "lost" },
    { serial: "2", action: "write", label: "old", text: "edited" },
    { serial: "3", action: "create", label: "new", text: "new" },
  ]), []);
  await annals.restart(() => rm("rollback-data", { recursive: true }).then(() => rename("snapshot", "rollback-data")));
  const theirs = await annals.db.transact([{ "db/id": "note", "note/label": "theirs" }]);
  assert.equal(theirs.tempids.note, lost.tempids.note);

  site.setOnline(true);
  await until(page, `status.pending === 0 && status.complete && status.era > ${era}`);
  assert.deepEqual(await annals.labels(), ["new", "old", "theirs"]);
  assert.deepEqual(await annals.db.query("[:find [?serial ...] :where [_ :edit/serial ?serial]]").all(), ["2", "3"]);
  await until(page, "labels().join() === 'new,old,theirs'");
  await page.reload();
  await until(page, "status.complete");
  assert.deepEqual(await page.evaluate("replica.status.rejections.map(({ error }) => error.code)"), ["DIVERGED"]);

  const retry = await page.evaluate(() => {
    const [rejection] = window.replica.status.rejections;
    return window.replica.resolve(rejection, rejection.data).committed.catch(({ code }) => code);
  });
  assert.deepEqual([retry, await annals.labels(), browser.errors], ["DIVERGED", ["new", "old", "theirs"], []]);
});
