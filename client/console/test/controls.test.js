// Small controls that a person uses all the time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { attribute, button, column, eventually, open, range, startServer, visit } from "./browser.js";

const server = await startServer("--memory");
const db = "items";
const SCHEMA = `[${attribute("item/name", "string", ":db/unique :db.unique/value")} ${attribute("item/size", "long")}]`;
await server.create(db, SCHEMA, `[${range(250, (n) => `{:item/name "Item ${n}" :item/size ${n}}`)}]`);

test("Enter starts a new line unless a completion is selected, and Tab takes the first", async () => {
  const page = await open(server);
  await visit(page, "query", { db });
  const editor = page.getByRole("textbox", { name: "Query" });
  const lines = () => page.locator(".cm-line").allTextContents();
  const type = async (text) => {
    await editor.fill("");
    await editor.pressSequentially(text);
    await page.getByRole("option").first().waitFor();
  };
  // The list ignores keys for a moment after it has opened, so each is repeated until it has an effect.
  const pressUntil = (key, read, expected) => eventually(async () => (await editor.press(key), read()), expected);
  await type("?names ?name");
  assert.equal(await page.getByRole("option", { selected: true }).count(), 0);
  await editor.press("Enter");
  assert.deepEqual(await lines(), ["?names ?name", ""]);
  await type(":item/si");
  await pressUntil("Tab", lines, [":item/size"]);
  await type(":item/na");
  await pressUntil("ArrowDown", () => page.getByRole("option", { selected: true }).count(), 1);
  await editor.press("Enter");
  assert.deepEqual(await lines(), [":item/name"]);
});

test("the next page is shown from its first row", async () => {
  const page = await open(server);
  for (const [screen, view, label, next] of [
    ["data", {}, "Rows", "Rows 51–100"],
    ["query", { q: "[:find ?size :where [_ :item/size ?size]]" }, "Results", "Rows 101–200"],
    ["transactions", { tx: 2 }, "Changes", "101–200 of 500"],
  ]) {
    await visit(page, screen, { db, ...view });
    const rows = page.getByRole("table", { name: label }).locator("tbody tr");
    await rows.last().scrollIntoViewIfNeeded();
    await button(page, "Next page").click();
    await page.getByText(next).waitFor();
    const isOnTop = (row) => {
      const { x, y, height } = row.getBoundingClientRect();
      return row.contains(document.elementFromPoint(x + 5, y + height / 2));
    };
    assert.ok(await rows.first().evaluate(isOnTop), screen);
  }
});

test("an error names its entities", async () => {
  const e = await server.query(db, '[:find ?e . :where [?e :item/name "Item 7"]]');
  const page = await open(server);
  await visit(page, "transact", { db, data: '[{:item/name "Item 7"}]' });
  await page.getByText("already belongs to entity “Item 7”").waitFor();
  await visit(page, "transact", { db, data: `[[:db/cas ${e} :item/size 1 2]]` });
  await page.getByText("entity “Item 7” has 7 for :item/size").waitFor();
});

test("the entity finder takes the shortened id that a table shows, unless it is ambiguous", async () => {
  const page = await open(server);
  const find = async (text) => {
    await visit(page, "entity", { db });
    await page.getByLabel("Id, ident or lookup ref").fill(text);
    await button(page, "Open").click();
  };
  await visit(page, "data", { db });
  const short = (await column(page, "Rows", 0))[3];
  assert.match(short, /^…\d{7}$/);
  for (const text of [short, short.slice(1)]) {
    await find(text);
    await page.getByRole("heading", { name: "Item 3" }).waitFor();
  }
  await find("…7654321");
  await page.getByText("No such entity").waitFor();
  await server.transact(db, `[{:db/id 1230${short.slice(1)} :item/name "Namesake"}]`);
  await page.getByTitle("Go to a time").getByText("t 3", { exact: true }).waitFor();
  await find(short);
  await page.getByText("Several ids end with these digits").waitFor();
});

test("creating a database with an existing name is an error", async () => {
  const page = await open(server);
  await button(page, "New database").click();
  await page.getByLabel("Name", { exact: true }).fill(db);
  await button(page, "Create").click();
  await page.getByRole("dialog").getByText("The database items already exists").waitFor();
  assert.ok(!page.url().includes("db="));
});
