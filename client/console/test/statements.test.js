// A notice, a count and a download belong to the text and the time that have produced them.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  attribute,
  button,
  cells,
  column,
  commit,
  downloadCsv,
  eventually,
  link,
  open,
  range,
  SLOW_CLAUSES,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory");
const NOTES = `[${attribute("note/text", "string")} ${attribute("note/rank", "long")}]`;

/** Waits until the page has shown a new transaction, and has polled twice more. */
async function transactAndPoll(page, db) {
  const { t } = await server.transact(db, "[{:note/rank 0}]");
  await page.getByTitle("Go to a time").getByText(`t ${t}`, { exact: true }).waitFor();
  for (let polls = 0; polls < 2; polls++) await page.waitForResponse(`**/databases/${db}?*`);
}

test("the notice of a commit does not stay above its Revert or the next draft", async () => {
  await server.create("notice", NOTES);
  const page = await open(server);
  const notices = () => page.getByText(/committed/i).allTextContents();
  await visit(page, "transact", { db: "notice", data: "[{:note/rank 1}]" });
  await commit(page);
  await link(page, "Revert").click();
  await page.getByText("This deletes 1 row of note.").waitFor();
  assert.deepEqual(await notices(), []);
  await commit(page);
  await page.getByRole("textbox", { name: "Transaction" }).fill("[{:note/rank 2}]");
  await eventually(() => column(page, "Changes", 2), ["added 2"]);
  assert.deepEqual(await notices(), []);

  await visit(page, "transact", { db: "notice", data: "[{:note/rank 3}]" });
  await button(page, "Commit").click();
  await page.getByText("committed as transaction 4. The text in the editor is not committed.").waitFor();
  assert.equal(await page.locator(".notice.success").count(), 0);
});

test("the screens after a commit have its effect, even before the next poll", async () => {
  await server.create("own", NOTES, "[{:note/rank 1}]");
  const page = await open(server);
  await visit(page, "transact", { db: "own", data: "[{:note/rank 2}]" });
  await page.route("**/databases/own?*", () => {});
  await commit(page);
  await visit(page, "data", { db: "own", table: "note" });
  assert.equal((await cells(page, "Rows")).length, 2);
});

test("an option runs the edited query, and the rows of an earlier one cannot be downloaded", async () => {
  const db = "edited";
  await server.create(db, NOTES, '[{:db/id 1 :note/text "a" :note/rank 1}]', "[{:db/id 1 :note/rank 2}]");
  const page = await open(server);
  await visit(page, "query", { db, q: "[:find ?text :where [_ :note/text ?text]]" });
  await page
    .getByRole("textbox", { name: "Query" })
    .fill("[:find ?rank :in $ ?min :where [_ :note/rank ?rank] [(>= ?rank ?min)]]");
  await page.getByLabel("?min").fill("1");
  await page.getByText("before your edit").waitFor();
  assert.equal(await button(page, "Download").count(), 0);
  await page.getByRole("switch", { name: "History" }).click();
  await eventually(() => column(page, "Results", 0), ["1", "2"]);
  assert.deepEqual(await downloadCsv(page), [["?rank"], ["1"], ["2"]]);

  await page.getByLabel("?min").fill("2");
  await page.getByText("before your edit").waitFor();
  await link(page, "Schema").click();
  await page.getByRole("heading", { name: "Schema" }).waitFor();
  await page.goBack();
  assert.equal(await page.getByLabel("?min").inputValue(), "2");
  await page.getByRole("switch", { name: "Watch" }).click();
  await eventually(() => column(page, "Results", 0), ["2"]);
});

test("a watched query that is cancelled does not run again, whoever cancels it", async () => {
  const db = "watched";
  await server.create(db, NOTES);
  // It is fast until there is a note.
  const q = `[:find ?a :where [_ :note/rank ?rank] ${SLOW_CLAUSES.replace("[(range 100000)", "[(range ?rank 100000)")}]`;
  const page = await open({
    url: server.url,
    key: await server.createKey("watcher", "--role", "reader", "--database", db),
  });
  let runs = 0;
  page.on("request", (request) => (runs += Number(request.postData()?.includes("(range ?rank") ?? false)));
  await visit(page, "query", { db, q, watch: "true" });
  await server.transact(db, "[{:note/rank 0}]");
  await button(page, "Cancel").click();
  await page.getByText("The query was cancelled").waitFor();
  await transactAndPoll(page, db);
  assert.equal(runs, 2);

  await eventually(async () => JSON.stringify(await server.api("queries")).includes("(range ?rank"), false);
  const admin = await open(server);
  await visit(admin, "activity");
  await button(page, "Run").click();
  await admin.getByRole("row", { name: /range/ }).getByRole("button", { name: "Cancel" }).click();
  await page.getByText("The query was cancelled by admin-pair:dev").waitFor();
  await transactAndPoll(page, db);
  assert.equal(runs, 3);
});

test("saving a query asks before it replaces one of that name", async () => {
  await server.create("saved", NOTES);
  const page = await open(server);
  const save = async (q) => {
    await visit(page, "query", { db: "saved", q });
    await button(page, "Saved queries").click();
    await page.getByLabel("Name", { exact: true }).fill("mine");
    await button(page, "Save").click();
  };
  const saved = () => link(page, "mine").getAttribute("href");
  await save("[:find ?first :where [_ :note/text ?first]]");
  await button(page, "Close").click();
  await save("[:find ?second :where [_ :note/rank ?second]]");
  await page.getByText("A saved query already has the name mine.").waitFor();
  assert.match(await saved(), /first/);
  await button(page, "Replace").click();
  assert.match(await saved(), /second/);
});

test("neither an empty page nor a sorted column without values claims that there are no rows", async () => {
  await server.create("pages", NOTES, `[${range(3, (n) => `{:note/text "${n}"}`)}]`);
  const page = await open(server);
  await visit(page, "data", { db: "pages", t: 2, sort: "note/rank" });
  assert.equal((await cells(page, "Rows")).length, 3);
  await visit(page, "data", { db: "pages", t: 2, offset: 50 });
  await page.getByText("This page is after the last row").waitFor();
  assert.equal(await page.getByText(/no rows/i).count(), 0);
  await link(page, "Go to the first page").click();
  await page.getByText("Rows 1–3 of 3").waitFor();
});

test("what a policy hides is not reported as absent", async () => {
  const db = "hidden";
  const predicate = "{:db/ident :is/ranked? :db/fn {:params [?e] :where [[?e :note/rank]]}}";
  await server.create(db, NOTES, `[${attribute("annals/principal", "string")} ${predicate}]`);
  await server.transact(db, '[{:db/id 1 :note/text "a"} [:db/add "annals.tx" :db/doc "why"]]');
  const key = await server.createKey(
    "limited",
    "--role",
    "reader",
    "--database",
    db,
    "--read-policy",
    "(is/ranked? ?e)",
  );
  const page = await open({ url: server.url, key });
  for (const [screen, view, text] of [
    ["data", {}, "No visible rows"],
    ["data", { search: "a" }, "No visible matches"],
    ["entity", { e: 1 }, "No visible changes"],
    ["schema", { view: "functions" }, "No visible functions"],
    ["transactions", { tx: 3 }, "A policy may hide it from you."],
    ["overview", {}, "No visible annotations"],
  ]) {
    await visit(page, screen, { db, ...view });
    await page.getByText(text).first().waitFor();
    assert.equal(await page.getByText(/Not recorded|No stored functions|no rows|No annotations/).count(), 0, screen);
  }
  const outsider = await server.createKey("outsider", "--role", "reader", "--database", "other-*");
  await (await open({ url: server.url, key: outsider })).getByText("You have access to no database").waitFor();
});

test("a count is shown only for the range that was read, and with its time", async () => {
  const db = "counts";
  await server.create(db, NOTES, "[{:note/rank 1}]", "[{:note/rank 2}]");
  const page = await open(server);
  await visit(page, "transactions", { db, from: 1, to: 3 });
  await page.getByText("2 changes").waitFor();
  await visit(page, "transactions", { db, from: 1, to: 3, t: 2 });
  await page.getByText("This is after t 2").waitFor();
  assert.equal(await page.getByText(/^\d+ changes?$/).count(), 0);

  await visit(page, "schema", { db });
  await button(page, "Count facts").click();
  await page.getByText("Counted at t 3").waitFor();
  await transactAndPoll(page, db);
  assert.ok(await page.getByText("Counted at t 3").isVisible());
});
