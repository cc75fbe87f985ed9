// examples/task-board, started with its own command. The tests cover the rows of "Things to try" in its README.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { resolve } from "node:path";
import { after, test } from "node:test";
import { IS_REPEATED, launch, limitStorage } from "./browser.js";
import { background } from "./servers.js";

const example = `${process.env.ROOT}/examples/task-board`;
const env = { ...process.env, PORT: "0", DATA: resolve("board-data") };
const [command, ...args] = IS_REPEATED ? ["node", `${example}/server/main.js`] : [`${example}/start`];
const { match: [, url] } = await background(command, args, { env }, /is ready at (\S+)\n/);
const browser = await launch("board");
after(() => browser.close());
const [first, second, support] = [await signIn("design-1"), await signIn("design-2"), await signIn("support-1")];

async function signIn(user, inBrowser = browser) {
  const page = await inBrowser.open(url);
  await button(page, user).click();
  await status(page, "Synced");
  await page.getByRole("article").first().waitFor();
  return page;
}

function button(parent, name) {
  return parent.getByRole("button", { name });
}

function status(page, text) {
  const pill = page.getByRole("status");
  return pill.getByText(text, { exact: true }).waitFor().catch(async () => {
    const found = [await pill.textContent(), await pill.getAttribute("title"), await page.getByRole("alert").allTextContents()];
    assert.fail(`the status is not "${text}": ${JSON.stringify(found)}`);
  });
}

const column = (page, name) => page.getByRole("region", { name });
const card = (parent, name) => parent.getByRole("article", { name, exact: true });

async function enter(field, text) {
  await field.fill(text);
  await field.press("Enter");
}

async function whileOffline(page, action) {
  await page.getByRole("switch").check();
  await status(page, "Offline");
  await action();
  await page.getByRole("switch").uncheck();
}

const notice = (page, text) => page.getByRole("alert").filter({ hasText: text });
const title = (parent, name) => card(parent, name).getByLabel("Title");

async function rename(page, from, to) {
  await enter(title(page, from), to);
  await card(page, to).waitFor();
}

/** Adds tasks to the main board, and waits until both windows have them. */
async function addTasks(...titles) {
  for (const text of titles) await enter(column(first, "To do").getByLabel("Add a task"), text);
  await card(second, titles.at(-1)).waitFor();
  await status(first, "Synced");
}

/** Opens a new draft in both windows. */
async function shareDraft(name) {
  await enter(first.getByLabel("New draft"), name);
  await button(second, name).click();
  await status(first, "Synced");
}

/** Waits until neither window has anything to send or to decide, and both show the task. */
async function settledWith(name) {
  for (const page of [first, second]) {
    await status(page, "Synced");
    await card(page, name).waitFor();
    assert.deepEqual(await page.getByRole("alert").allTextContents(), []);
  }
}

test("the example type-checks", () => {
  execFileSync("npm", ["run", "check"], { cwd: example, stdio: "inherit" });
});

test("an edit appears in the other window", async () => {
  await enter(column(first, "To do").getByLabel("Add a task"), "Order paper");
  await button(card(second, "Order paper"), "Move forward").click();
  await card(column(first, "In progress"), "Order paper").waitFor();
});

test("offline edits are pending, survive a reload, and are then committed", async () => {
  await whileOffline(first, async () => {
    await enter(column(first, "To do").getByLabel("Add a task"), "Order ink");
    await card(first, "Order ink").getByLabel("Owner").selectOption("design-2");
    await status(first, "Offline · 2 saved on this device");
    await first.reload();
    await card(first, "Order ink").getByText("Pending").waitFor();
    assert.equal(await card(second, "Order ink").count(), 0);
  });
  await status(first, "Synced");
  await card(second, "Order ink").getByText("d2").waitFor();
  assert.equal(await first.getByText("Pending").count(), 0);
});

test("an edit that is not stored yet is not shown as saved, and makes the page warn before it unloads", async () => {
  const warns = () => first.evaluate(() => !dispatchEvent(new Event("beforeunload", { cancelable: true })));
  await whileOffline(first, async () => {
    // A transaction on the same tables delays the replica's.
    await first.evaluate(async () => {
      const { name } = (await indexedDB.databases()).find(({ name }) => name.includes("design-1"));
      const database = await new Promise((resolve) => (indexedDB.open(name).onsuccess = ({ target }) => resolve(target.result)));
      const table = database.transaction("queue", "readwrite").objectStore("queue");
      const hold = () => (window.isReleased ? database.close() : (table.count().onsuccess = hold));
      hold();
    });
    await card(first, "Order ink").getByLabel("Owner").selectOption("design-1");
    await status(first, "Offline · Saving");
    assert.equal(await warns(), true);
    await first.evaluate("window.isReleased = true");
    await status(first, "Offline · 1 saved on this device");
    assert.equal(await warns(), false);
  });
  await card(second, "Order ink").getByText("d1").waitFor();
});

async function renameInBoth(title, mine, theirs) {
  await whileOffline(first, async () => {
    await enter(card(first, title).getByLabel("Title"), mine);
    await enter(card(second, title).getByLabel("Title"), theirs);
    await card(second, theirs).waitFor();
    await status(second, "Synced");
  });
}

test("equal titles need no answer", async () => {
  await renameInBoth("Order ink", "Order more ink", "Order more ink");
  await status(first, "Synced");
  assert.equal(await first.getByRole("alert").count(), 0);
});

test("a rename that arrives during typing asks which title to keep", async () => {
  await card(first, "Order more ink").getByLabel("Title").fill("Order less ink");
  await enter(card(second, "Order more ink").getByLabel("Title"), "Order no ink");
  await card(first, "Order no ink").getByLabel("Title").press("Enter");
  await button(first, "Keep theirs Order no ink").waitFor();
  await status(first, "Synced");
  await button(first, "Keep mine Order less ink").click();
  await card(second, "Order less ink").waitFor();
  await status(first, "Synced");
});

test("a conflict asks which title to keep, also after a reload", async () => {
  await renameInBoth("Order less ink", "Order blue ink", "Order red ink");
  await button(first, "Keep theirs Order red ink").waitFor();
  await first.reload();
  await button(first, "Keep mine Order blue ink").click();
  await card(second, "Order blue ink").waitFor();
  await status(first, "Synced");
});

test("an edit of a deleted task is rejected", async () => {
  await whileOffline(first, async () => {
    await button(card(first, "Order blue ink"), "Move forward").click();
    await button(card(second, "Order blue ink"), "Delete").click();
    await status(second, "Synced");
  });
  await notice(first, "Move “Order blue ink” to In progress").getByText("The task has been deleted").waitFor();
  await button(first, "Dismiss").click();
  assert.equal(await card(first, "Order blue ink").count(), 0);
});

test("a draft is shared, and changes the main board only when it is committed", async () => {
  await enter(first.getByLabel("New draft"), "Next week");
  await enter(column(first, "To do").getByLabel("Add a task"), "Print posters");
  await button(card(first, "Order paper"), "Move forward").click();
  await button(second, "Next week").click();
  await card(column(second, "Done"), "Order paper").waitFor();
  const changes = await second.getByRole("listitem").allTextContents();
  assert.deepEqual(changes, ["Changed Order paperIn progress  Done", "Added Print posters"]);
  await button(first, "Main board").click();
  await card(column(first, "In progress"), "Order paper").waitFor();
  assert.equal(await card(first, "Print posters").count(), 0);
  await button(second, "Commit").click();
  await card(first, "Print posters").waitFor();
  await card(column(first, "Done"), "Order paper").waitFor();
  assert.equal(await button(first, "Next week").count(), 0);
});

test("a draft is not committed while it contradicts the main board", async () => {
  await enter(first.getByLabel("New draft"), "Stale");
  await button(card(first, "Print posters"), "Move forward").click();
  await card(first, "Print posters").getByLabel("Owner").selectOption("design-1");
  await card(second, "Print posters").getByLabel("Owner").selectOption("design-2");
  await status(second, "Synced");
  await status(first, "Synced");
  await button(first, "Commit").click();
  await first.getByRole("alert").getByText("Your commit of the draft was rejected").waitFor();
  await button(first, "Dismiss").click();
  await card(second, "Print posters").getByLabel("Owner").selectOption("");
  await status(second, "Synced");
  await button(first, "Commit").click();
  await card(column(second, "In progress"), "Print posters").getByText("d1").waitFor();
});

test("a draft can be made and committed offline", async () => {
  await whileOffline(first, async () => {
    await enter(first.getByLabel("New draft"), "On the train");
    await enter(column(first, "To do").getByLabel("Add a task"), "Book a room");
    await button(first, "Commit").click();
    await status(first, "Offline · 3 saved on this device");
  });
  await card(second, "Book a room").waitFor();
  assert.equal(await button(second, "On the train").count(), 0);
});

test("a discarded draft leaves nothing", async () => {
  await enter(first.getByLabel("New draft"), "Cleanup");
  await button(card(first, "Order paper"), "Delete").click();
  await button(second, "Cleanup").click();
  await second.getByRole("listitem").getByText("Deleted").waitFor();
  await button(first, "Discard").click();
  for (const page of [first, second]) await card(page, "Order paper").waitFor();
});

test("two offline renames ask once, and keeping theirs leaves the title on that button", async () => {
  await addTasks("Plan A");
  await whileOffline(first, async () => {
    await rename(first, "Plan A", "Plan B");
    await rename(first, "Plan B", "Plan C");
    await rename(second, "Plan A", "Plan X");
    await status(second, "Synced");
  });
  await button(first, "Keep mine Plan C").waitFor();
  await status(first, "1 rejected");
  await button(first, "Keep theirs Plan X").click();
  await settledWith("Plan X");
});

test("a prompt shows the latest rename, and a choice does not overwrite one that it has not shown", async () => {
  await renameInBoth("Plan X", "Plan mine", "Plan 1");
  await button(first, "Keep theirs Plan 1").waitFor();
  await rename(second, "Plan 1", "Plan 2");
  await button(first, "Keep theirs Plan 2").waitFor();
  await first.getByRole("switch").check();
  await status(first, "Offline · 1 rejected");
  await rename(second, "Plan 2", "Plan 3");
  await status(second, "Synced");
  await button(first, "Keep mine Plan mine").click();
  await first.getByRole("switch").uncheck();
  await button(first, "Keep theirs Plan 3").waitFor();
  assert.equal(await card(second, "Plan 3").count(), 1);
  await button(first, "Keep mine Plan mine").click();
  await settledWith("Plan mine");
});

test("offline edits of a draft that a teammate commits are handed back, and can be applied", async () => {
  await addTasks("Call Ada", "Call Bo");
  await shareDraft("Calls");
  await rename(second, "Call Bo", "Call Bo twice");
  await card(first, "Call Bo twice").waitFor();
  await whileOffline(first, async () => {
    await rename(first, "Call Ada", "Call Ada today");
    await button(card(first, "Call Bo twice"), "Move forward").click();
    await enter(column(first, "To do").getByLabel("Add a task"), "Call Cy");
    await button(second, "Commit").click();
    await status(second, "Synced");
  });
  await status(first, "1 rejected");
  await first.reload();
  const handedBack = notice(first, "The draft has been committed or discarded");
  await handedBack.getByText("Change “Call Bo twice”").waitFor();
  const lines = ["Change “Call Ada” to “Call Ada today”", "Change “Call Bo twice” to “In progress”", "Add “Call Cy”"];
  assert.deepEqual(await handedBack.getByRole("listitem").allTextContents(), lines);
  assert.equal(await card(second, "Call Cy").count(), 0);
  await button(first, "Apply to the main board").click();
  await card(column(second, "In progress"), "Call Bo twice").waitFor();
  await settledWith("Call Ada today");
  await settledWith("Call Cy");
});

test("a late edit of a task that its draft has added stays in the notice when the others are applied", async () => {
  await shareDraft("Errands");
  await enter(column(second, "To do").getByLabel("Add a task"), "Buy tape");
  await card(first, "Buy tape").waitFor();
  await whileOffline(first, async () => {
    await rename(first, "Buy tape", "Buy wide tape");
    await rename(first, "Call Bo twice", "Call Bo again");
    await button(second, "Commit").click();
    await status(second, "Synced");
  });
  await notice(first, "Buy wide tape").filter({ hasText: "Call Bo again" }).waitFor();
  await button(first, "Apply to the main board").click();
  await card(second, "Call Bo again").waitFor();
  const rest = notice(first, "Repeat the changes that you still want");
  await rest.waitFor();
  assert.deepEqual(await rest.getByRole("listitem").allTextContents(), ["Change a task to “Buy wide tape”"]);
  await button(rest, "Dismiss").click();
  await settledWith("Buy tape");
});

test("two renames of a task within a draft ask which title to keep", async () => {
  await shareDraft("Names");
  await renameInBoth("Call Cy", "Call Cy now", "Call Cy later");
  await button(first, "Keep theirs Call Cy later").waitFor();
  await button(first, "Keep mine Call Cy now").click();
  await settledWith("Call Cy now");
  await button(second, "Main board").click();
  await card(second, "Call Cy").waitFor();
  await button(first, "Commit").click();
  await settledWith("Call Cy now");
});

test("a draft that changes a deleted task is committed once that change is removed", async () => {
  await enter(first.getByLabel("New draft"), "Obsolete");
  await rename(first, "Call Cy now", "Call Cy never");
  await button(card(first, "Call Ada today"), "Move forward").click();
  await status(first, "Synced");
  await button(card(second, "Call Cy now"), "Delete").click();
  await card(first, "Call Cy never").waitFor({ state: "detached" });
  await button(first, "Commit").click();
  await button(notice(first, "It changes a task that has been deleted"), "Dismiss").click();
  await button(first.getByRole("listitem").filter({ hasText: "Call Cy never" }), "Remove from the draft").click();
  await button(first, "Commit").click();
  await card(column(second, "In progress"), "Call Ada today").waitFor();
  await settledWith("Call Ada today");
});

for (const action of ["Commit", "Discard"]) {
  test(`text that is being typed in a draft is handed back after a teammate's ${action}`, async () => {
    await shareDraft("Typing");
    await enter(column(second, "Done").getByLabel("Add a task"), `Before ${action}`);
    await card(first, `Before ${action}`).waitFor();
    await column(first, "To do").getByLabel("Add a task").fill("Half a task");
    await title(first, "Plan mine").fill("Half a title");
    await button(second, action).click();
    await notice(first, "Half a title").getByText("Its draft has been committed or discarded").waitFor();
    await first.keyboard.press("Enter");
    assert.equal(await column(first, "To do").getByLabel("Add a task").inputValue(), "");
    for (const text of ["Half a title", "Half a task"]) await button(notice(first, text), "Dismiss").click();
    await settledWith("Plan mine");
    assert.equal(await second.getByText("Half a").count(), 0);
  });
}

test("a double click deletes one task, and that can be undone", async () => {
  await addTasks("Twin 1", "Twin 2");
  await card(first, "Twin 1").getByLabel("Owner").selectOption("design-2");
  await status(first, "Synced");
  await button(card(first, "Twin 1"), "Delete").dblclick();
  await card(second, "Twin 1").waitFor({ state: "detached" });
  await settledWith("Twin 2");
  await button(first, "Undo").click();
  await card(second, "Twin 1").getByText("d2").waitFor();
});

test("a deletion in a draft can be undone", async () => {
  await shareDraft("Twins");
  await button(card(first, "Twin 1"), "Delete").click();
  await second.getByRole("listitem").getByText("Deleted").waitFor();
  await button(first, "Undo").click();
  await settledWith("Twin 1");
  assert.equal(await second.getByRole("listitem").count(), 0);
  await button(first, "Discard").click();
  await button(second, "Twins").waitFor({ state: "detached" });
});

test("typing continues when a teammate moves the card", async () => {
  await title(first, "Twin 1").fill("Twin");
  await button(card(second, "Twin 1"), "Move forward").dispatchEvent("click");
  await card(column(first, "In progress"), "Twin 1").waitFor();
  await first.keyboard.type(" one");
  await first.keyboard.press("Enter");
  await settledWith("Twin one");
});

test("a title that was typed during a rename survives a reload", async () => {
  await title(first, "Twin one").fill("Twin mine");
  await rename(second, "Twin one", "Twin theirs");
  await title(first, "Twin theirs").press("Enter");
  await button(first, "Keep mine Twin mine").waitFor();
  await first.reload();
  await button(first, "Keep mine Twin mine").click();
  await settledWith("Twin mine");
});

test("a rejection names the deleted task and keeps the typed text, as does unsaved typing", async () => {
  await whileOffline(first, async () => {
    await rename(first, "Twin mine", "Twin with a long text");
    await title(first, "Twin 2").fill("Twin unfinished");
    for (const name of ["Twin mine", "Twin 2"]) await button(card(second, name), "Delete").dispatchEvent("click");
    await status(second, "Synced");
    // A click on the switch would leave the field, and so save its text.
    await first.getByRole("switch").dispatchEvent("click");
  });
  await notice(first, "Twin unfinished").getByText("You were renaming “Twin 2”").waitFor();
  await first.reload();
  await notice(first, "Rename “Twin mine” to “Twin with a long text”").getByText("The task has been deleted.").waitFor();
  for (const text of ["Twin unfinished", "Twin with a long text"]) await button(notice(first, text), "Dismiss").click();
  await settledWith("Pick an icon set");
});

test("an edit that does not fit into the browser's storage keeps its text, and can be repeated", async (t) => {
  const full = await launch("board-full");
  t.after(() => full.close());
  const setQuota = await limitStorage(full, url, 300_000);
  const [page, text] = [await signIn("support-2", full), `Large ${randomBytes(400_000).toString("base64")}`];
  await enter(column(page, "Done").getByLabel("Add a task"), text);
  const rejected = notice(page, "It could not be saved on this device");
  assert.equal(await rejected.locator("blockquote").textContent(), `Add “${text}”`);
  assert.equal(await column(page, "Done").getByRole("article").count(), 0);
  await setQuota(undefined);
  await button(rejected, "Try again").dispatchEvent("click");
  await button(column(support, "Done"), "Delete").dispatchEvent("click");
  await status(support, "Synced");
  assert.deepEqual(full.errors, []);
});

test("the server hides a team's items from another team, and rejects writes to them", async () => {
  await enter(first.getByLabel("New draft"), "Private");
  await button(card(first, "Order paper"), "Delete").click();
  await status(first, "Synced");
  assert.equal(await support.getByRole("article").count(), 2);
  // The board asks only for its own team. This asks for all items and edits.
  const seen = await support.evaluate(async () => {
    const replica = await (await import("/src/session.ts")).open("support-1");
    await replica.scope("[:find ?e :where (or [?e :item/team] [?e :draft/name] [?e :draft.edit/change])]").loaded;
    const values = (attribute) => replica.query(`[:find [?v ...] :where [_ ${attribute} ?v]]`).rows;
    const write = replica.transact([{ "item/team": "design", "item/title": "Misplaced" }]).committed;
    return [await write.catch(({ code }) => code), values(":item/team"), values(":draft/name"), values(":draft.edit/change")];
  });
  assert.deepEqual(seen, ["POLICY_DENIED", ["support"], [], []]);
});

test("sign-out asks before it discards edits, and signs out the account's other tabs", async () => {
  const other = await signIn("design-1");
  await first.getByRole("switch").check();
  await status(first, "Offline");
  await enter(column(first, "To do").getByLabel("Add a task"), "Never sent");
  for (const answer of ["dismiss", "accept"]) {
    await status(other, "Offline · 1 saved on this device");
    await Promise.all([first.waitForEvent("dialog").then((dialog) => dialog[answer]()), button(first, "Sign out").click()]);
  }
  for (const page of [first, other]) await page.getByText("Choose a demo account").waitFor();
  await button(first, "design-1").click();
  await first.getByRole("switch").uncheck();
  await card(first, "Order paper").waitFor();
  await status(first, "Synced");
  assert.equal(await card(first, "Never sent").count(), 0);
  await button(first, "Sign out").click();
  await first.getByText("Choose a demo account").waitFor();
});

test("no page logged an error", () => assert.deepEqual(browser.errors, []));
