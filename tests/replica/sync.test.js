// Two browsers, one of them with two tabs, edit one database while connections, tabs and a browser fail.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { launch, until } from "./browser.js";
import { startNotes, startSite } from "./servers.js";

const NOTES = "[:find (pull ?note [:note/label :note/text {:note/parent [:note/label]}]) :where [?note :note/label]]";
const SERIALS = "[:find ?tx ?serial :where [?tx :edit/serial ?serial]]";

const annals = await startNotes();
const [travelSite, officeSite] = [await startSite(annals), await startSite(annals)];
const office = await launch("office");
let travel = await launch("travel");
after(() => Promise.all([office.close(), travel.close()]));
const desk = await office.open(officeSite.url);
let tabs = [];

/** The edits that each browser has stored, in order, and the notes that they must result in. */
const made = { travel: [], office: [] };
const expected = new Map();
let seed = Number(process.env.ANNALS_SEED) || 40;
const random = (n) => (seed = (seed * 48271) % 2147483647) % n;

/** Creates, changes or deletes one of the author's notes. A new note can refer to one that is not committed yet. */
function nextEdit(author, isEligible) {
  const serial = `${author} ${made[author].length}`;
  const own = [...expected.keys()].filter((label) => label.startsWith(author) && isEligible(label));
  const [label, roll] = [own[random(own.length || 1)], own.length ? random(10) : 0];
  if (roll < 5) return { serial, action: "create", label: serial, text: "new", parent: label };
  return roll < 9 ? { serial, action: "write", label, text: serial } : { serial, action: "delete", label };
}

function record(author, edit) {
  const { action, label, text, parent } = edit;
  made[author].push(edit.serial);
  if (action === "delete") expected.delete(label);
  else expected.set(label, { parent, ...expected.get(label), text });
  return edit;
}

async function edit(author, page, count, isEligible = () => true) {
  const edits = Array.from({ length: count }, () => record(author, nextEdit(author, isEligible)));
  assert.deepEqual(await page.evaluate((edits) => window.edit(edits), edits), []);
}

/** Alternates between the tabs while the other browser also edits. */
async function editOffline(rounds) {
  for (let round = 0; round < rounds; round++) {
    const pending = await tabs[0].evaluate("replica.status.pending");
    await edit("travel", tabs[round % 2], 25);
    for (const tab of tabs) await until(tab, `status.pending === ${pending + 25}`);
    await edit("office", desk, 10);
  }
}

async function openTabs() {
  tabs = [await travel.open(travelSite.url)];
  await until(tabs[0], "status.owner && status.complete");
  tabs.push(await travel.open(travelSite.url));
  await until(tabs[1], "status.complete");
}

const lines = (notes) => notes.map((note) => `${note["note/label"]}: ${note["note/text"]}, ${note["note/parent"]?.["note/label"]}`).sort();
const shown = async (page) => lines(await page.evaluate("notes()"));

/** Every page shows what the server has, which is every edit exactly once and in order. */
async function converge() {
  const pages = [desk, ...tabs];
  for (const page of pages) await until(page, "status.pending === 0 && status.connection === 'connected'");
  // A commit that every page must receive, so that all of them reach one basis.
  const { t } = await annals.db.transact([{ "note/label": `marker ${seed}`, "note/text": "new" }]);
  expected.set(`marker ${seed}`, { text: "new" });
  const model = [...expected].map(([label, { text, parent }]) => `${label}: ${text}, ${expected.has(parent) ? parent : undefined}`);
  assert.deepEqual(lines((await annals.db.query(NOTES).all()).flat()), model.sort());
  const serials = (await annals.db.query(SERIALS).all()).map(([, serial]) => serial);
  for (const author in made) assert.deepEqual(serials.filter((serial) => serial.startsWith(author)), made[author]);

  const digest = await loadedDigest(t);
  for (const page of pages) {
    await until(page, `status.t === ${t}`);
    assert.deepEqual(await shown(page), model);
    assert.deepEqual(await page.evaluate("[replica.inspect().digest, replica.status.rejections, replica.status.error]"), [digest, [], undefined]);
  }
  assert.deepEqual([office.errors, travel.errors], [[], []]);
}

/** The digest of the server's data: that of a replica that has just loaded it into an empty profile. */
async function loadedDigest(t) {
  const browser = await launch(`empty-${t}`);
  try {
    const page = await browser.open(officeSite.url);
    await until(page, `status.complete && status.t === ${t}`);
    return await page.evaluate("replica.inspect().digest");
  } finally {
    await browser.close();
  }
}

test("two tabs share one connection, and both browsers converge", async () => {
  await openTabs();
  await until(desk, "status.complete");
  await edit("travel", tabs[1], 10);
  await edit("office", desk, 10);
  await converge();
  assert.equal(travelSite.connections(), 1);
});

test("500 offline edits survive a restart and a crash of the browser", async () => {
  travelSite.setOnline(false);
  for (const tab of tabs) await until(tab, "status.connection === 'offline'");
  for (const [stop, pending] of [["close", 250], ["kill", 500]]) {
    await editOffline(10);
    const before = await shown(tabs[0]);
    assert.deepEqual(travel.errors, []);
    await travel[stop]();
    travel = await launch("travel");
    await openTabs();
    for (const tab of tabs) {
      await until(tab, `status.pending === ${pending} && status.connection === 'offline'`);
      assert.deepEqual(await shown(tab), before);
    }
  }
  await until(desk, "status.pending === 0");
  assert.equal((await annals.db.query(SERIALS).all()).length, 10 + made.office.length);
});

test("they are committed once each, and both browsers equal the server", async () => {
  travelSite.setOnline(true);
  await edit("office", desk, 50);
  await converge();
});

test("when the owner closes, the other tab continues without repeating what was committed", async () => {
  const [owner, other] = (await tabs[0].evaluate("replica.status.owner")) ? tabs : tabs.toReversed();
  travelSite.mute();
  // An edit that refers to a pending note is sent only after the response for that note, which is discarded here.
  const committed = new Set(expected.keys());
  await edit("travel", owner, 20, (label) => committed.has(label));
  for await (const { rows } of annals.db.subscribe(SERIALS)) if (rows.at(-1)[1] === made.travel.at(-1)) break;
  await until(other, "status.pending === 20");
  travelSite.setOnline(false);
  await owner.close();
  travelSite.setOnline(true);
  tabs = [other];
  await edit("travel", other, 20);
  await until(other, "status.owner");
  await converge();
});
