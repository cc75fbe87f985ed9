// What a user has done survives a reload: edits that follow each other closely, and rejections.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { add } from "annalsdb";
import { launch, until } from "./browser.js";
import { startNotes, startSite } from "./servers.js";

const annals = await startNotes();
const site = await startSite(annals);
const browser = await launch("durability");
after(() => browser.close());
const page = await browser.open(site.url);

async function reconnect() {
  site.setOnline(true);
  await until(page, "status.pending === 0");
  assert.deepEqual(await page.evaluate("replica.status.rejections.map(({ data, error }) => [data, error.message])"), []);
}

async function reload(condition) {
  await page.reload();
  await until(page, condition);
}

test("two edits one timer tick apart survive an immediate reload", async () => {
  await until(page, "status.complete");
  site.setOnline(false);
  const made = [];
  for (let round = 0; round < 5; round++) {
    const labels = [`${round} first`, `${round} second`];
    made.push(...labels);
    await Promise.all([page.waitForEvent("load"), page.evaluate(([first, second]) => {
      window.replica.transact([{ "note/label": first }]);
      setTimeout(() => {
        window.replica.transact([{ "note/label": second }]);
        location.reload();
      });
    }, labels)]);
    await until(page, "status.complete");
    assert.deepEqual(await page.evaluate("labels()"), made);
  }
  await reconnect();
  assert.deepEqual(await annals.labels(), made);
});

test("an edit counts as unstored until it is stored", async () => {
  site.setOnline(false);
  const states = await page.evaluate(async () => {
    const { replica } = window;
    const state = () => [replica.status.pending, replica.status.unstored, replica.pending().map(({ stored }) => stored)];
    const { stored } = replica.transact([{ "note/label": "counted" }]);
    return [state(), await stored.then(state)];
  });
  assert.deepEqual(states, [[1, 1, [false]], [1, 0, [true]]]);
  await reconnect();
});

test("a conflict survives reloads until it is resolved, which keeps the other fields", async () => {
  const { t, tempids: { note } } = await annals.db.transact([{ "db/id": "note", "note/label": "old", "note/text": "old" }]);
  await until(page, `status.t >= ${t}`);
  site.setOnline(false);
  const data = [{ "db/id": note, "note/label": "renamed", "note/text": "mine" }];
  await page.evaluate((data) => window.replica.transact(data, { checked: true }).stored, data);
  await annals.db.transact([add(note, "note/text", "theirs")]);
  site.setOnline(true);
  await until(page, "status.rejections.length === 1");
  assert.equal(await page.evaluate("replica.status.rejections[0].error.code"), "CAS_FAILED");

  await reload("status.rejections.length === 1");
  const conflicts = await page.evaluate("replica.status.rejections[0].conflicts");
  assert.deepEqual(conflicts, [{ entity: note, attribute: "note/text", base: "old", mine: "mine", theirs: "theirs" }]);
  await page.evaluate("replica.resolve(replica.status.rejections[0]).committed");
  assert.deepEqual(await annals.db.pull("[:note/label :note/text]", note), { "note/label": "renamed", "note/text": "theirs" });
  await reload("status.complete && !status.pending");
  assert.deepEqual([await page.evaluate("replica.status.rejections"), browser.errors], [[], []]);
});
