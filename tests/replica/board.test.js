// examples/task-board, started with its own command. The tests cover the rows of "Things to try" in its README.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { resolve } from "node:path";
import { after, test } from "node:test";
import { launch } from "./browser.js";
import { background } from "./servers.js";

const example = `${process.env.ROOT}/examples/task-board`;
const env = { ...process.env, PORT: "0", DATA: resolve("board-data") };
const { match: [, url] } = await background(`${example}/start`, [], { env }, /is ready at (\S+)\n/);
const browser = await launch("board");
after(() => browser.close());
const [first, second, support] = [await signIn("design-1"), await signIn("design-2"), await signIn("support-1")];

async function signIn(user) {
  const page = await browser.open(url);
  await button(page, user).click();
  await status(page, "Synced");
  await page.getByRole("article").first().waitFor();
  return page;
}

function button(parent, name) {
  return parent.getByRole("button", { name });
}

function status(page, text) {
  return page.getByRole("status").getByText(text, { exact: true }).waitFor();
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
    await status(first, "Offline · 2 pending");
    await first.reload();
    await card(first, "Order ink").getByText("Pending").waitFor();
    assert.equal(await card(second, "Order ink").count(), 0);
  });
  await status(first, "Synced");
  await card(second, "Order ink").getByText("d2").waitFor();
  assert.equal(await first.getByText("Pending").count(), 0);
});

test("a conflict asks which title to keep", async () => {
  await whileOffline(first, async () => {
    await enter(card(first, "Order ink").getByLabel("Title"), "Order blue ink");
    await enter(card(second, "Order ink").getByLabel("Title"), "Order red ink");
    await status(second, "Synced");
  });
  await button(first, "Keep theirs Order red ink").waitFor();
  await button(first, "Keep mine Order blue ink").click();
  await card(second, "Order blue ink").waitFor();
});

test("an edit of a deleted task is rejected", async () => {
  await whileOffline(first, async () => {
    await button(card(first, "Order blue ink"), "Move forward").click();
    await button(card(second, "Order blue ink"), "Delete").click();
    await status(second, "Synced");
  });
  await first.getByRole("alert").getByText("The task has been deleted").waitFor();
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
  await first.getByRole("alert").getByText("The draft was not committed").waitFor();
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
    await status(first, "Offline · 3 pending");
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

test("no page logged an error", () => assert.deepEqual(browser.errors, []));
