// The Data screen, on an imported SQL database with tables of 20 columns and on tables that exceed its limits.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import {
  assertAccessible,
  attribute,
  button,
  cells,
  column,
  commit,
  directory,
  downloadCsv,
  eventually,
  input,
  link,
  open,
  range,
  startServer,
  views,
  visit,
} from "./browser.js";

const server = await startServer("--memory");
const db = "crm";
const more = (count) =>
  range(count, (n) => `note_${n} text default 'Leave it at the desk on the second floor, next to the lifts'`);
const SQL = `
  create table customer(id integer primary key, name text not null, city text, ${more(17)});
  create table orders(id integer primary key, customer_id integer references customer(id), placed datetime,
                      total decimal(10, 2), ${more(16)});
  insert into customer(id, name, city) values ${range(120, (n) => `(${n}, 'Kiosk ${n}', 'Graz')`)},
    (200, 'Harbour Kiosk', 'Hamburg'), (201, 'Harbour Kiosk', 'Porto'), (202, 'Corner Bakery', 'Porto');
  insert into orders(id, customer_id, placed, total) values
    ${range(120, (n) => `(${n}, ${n}, '2025-03-01 10:00:00', 9.5)`)}, (200, 200, '2025-03-02 10:00:00', 12.25);`;
const file = join(directory, "crm.sqlite");
const CREATE = "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(sys.stdin.read())";
execFileSync("python3", ["-c", CREATE, file], { input: SQL });
await server.annals("import", db, file, "--yes", "--foreign-keys");

test("a customer is found and gets an order, which is downloaded and reverted, without a query", async () => {
  const page = await open(server);
  await page.getByRole("link", { name: /^crm/ }).click();
  await link(page, "Data").click();
  await link(page, "customer").click();
  await page.getByText("Rows 1–50 of 123").waitFor();
  await page.getByLabel("Search words").fill("harbour kiosk");
  await page.getByText("Rows 1–2 of 2").waitFor();
  await page.getByLabel("Search words").fill("harbour kiosk porto");
  await eventually(
    async () => (await cells(page, "Rows")).map((row) => row.slice(1, 4)),
    [["Harbour Kiosk", "201", "Porto"]],
  );
  await page.getByLabel("Search words").fill("kiosk 11");
  await page.getByText("Rows 1–11 of 11").waitFor();
  await page.getByLabel("Search words").press("Space");
  await eventually(() => column(page, "Rows", 1), ["Kiosk 11"]);

  await link(page, "orders").click();
  await button(page, "Add row").click();
  await page.getByLabel("id", { exact: true }).fill("201");
  await page.getByLabel("placed").fill("2025-04-01 09:30");
  await page.getByLabel("total").fill("48.50");
  const options = page.getByRole("listbox", { name: "Matches" }).getByRole("option");
  await page.getByRole("combobox").fill("harbour");
  await eventually(() => options.count(), 2);
  await page.getByRole("combobox").fill("harbour por");
  await eventually(() => options.count(), 1);
  await options.click();
  await button(page, "Preview").click();
  await commit(page);
  const city = "[:find ?city . :where [?o :orders/id 201] [?o :orders/customer ?c] [?c :customer/city ?city]]";
  assert.equal(await server.query(db, city), "Porto");

  await link(page, "Data").click();
  await link(page, "orders").click();
  await page.getByText("Rows 1–50 of 122").waitFor();
  const [header, ...rows] = await downloadCsv(page);
  assert.deepEqual([header.length, rows.length], [21, 122]);
  const added = ["id", "customer", "placed", "total", "note-0"].map((name) => rows.at(-1)[header.indexOf(name)]);
  assert.deepEqual(added, ["201", "Harbour Kiosk", "2025-04-01T09:30:00.000Z", "48.50", ""]);

  await link(page, "Transactions").click();
  await link(page, "Revert").click();
  await page.getByText("This deletes 1 row of orders.").waitFor();
  await commit(page);
  await link(page, "Data").click();
  await link(page, "orders").click();
  await page.getByText("Rows 1–50 of 121").waitFor();
  assert.equal(await server.query(db, city), null);
});

test("a new row starts with the values that the table is filtered by", async () => {
  const page = await open(server);
  const e = await server.query(db, "[:find ?e . :where [?e :customer/id 200]]");
  await visit(page, "entity", { db, e });
  await link(page, "Show as table").click();
  await link(page, "Remove the filter customer is Harbour Kiosk").waitFor();
  assert.equal((await downloadCsv(page)).length, 2);
  await button(page, "Add row").click();
  assert.equal(await page.getByRole("combobox").inputValue(), "Harbour Kiosk");
  await input(page, "id").fill("300");
  await button(page, "Preview").click();
  await page.getByRole("table", { name: "Changes" }).getByTitle(`Entity ${e}`).waitFor();
});

test("a new row needs the primary key and the NOT NULL columns of its table", async () => {
  const page = await open(server);
  await visit(page, "data", { db, table: "customer" });
  await button(page, "Add row").click();
  const marked = page.locator("[aria-required=true]");
  assert.deepEqual(await marked.evaluateAll((all) => all.map(({ ariaLabel }) => ariaLabel)), ["id", "name"]);
  await input(page, "city").fill("Linz");
  await button(page, "Preview").click();
  await page.getByText("Check :customer/id, :customer/name").waitFor();
});

test("long values leave room for other columns, and hidden columns stay hidden", async () => {
  const page = await open(server, { viewport: { width: 1366, height: 768 } });
  const headers = page.getByRole("columnheader");
  await visit(page, "data", { db, table: "customer" });
  const edges = await headers.evaluateAll((all) => all.map((header) => header.getBoundingClientRect().right));
  assert.ok(edges.filter((right) => right <= 1366).length >= 7, String(edges));
  await button(page, "Columns").click();
  await assertAccessible(page);
  await button(page, "Hide all").click();
  await page.getByLabel("city").check();
  await eventually(() => headers.allTextContents(), ["Entity", "city string"]);
  await page.reload();
  await eventually(async () => (await column(page, "Rows", 1))[0], "Graz");
  assert.equal((await downloadCsv(page))[0].length, 21);
});

test("every screen fits a phone, with the values of an entity and of a preview", async () => {
  const page = await open(server, { viewport: { width: 390, height: 800 } });
  const e = await server.query(db, "[:find ?e . :where [?e :customer/id 202]]");
  const q = "[:find ?city (count ?e) :where [?e :customer/city ?city]]";
  for (const [screen, parameters] of views({ db, e, table: "orders", q, data: `[[:db/retractEntity ${e}]]` })) {
    await visit(page, screen, parameters);
    await assertAccessible(page);
    assert.ok(await page.locator("main").evaluate((main) => main.scrollWidth <= main.clientWidth), page.url());
    if (screen !== "entity" && screen !== "transact") continue;
    const table = page.getByRole("group", { name: screen === "entity" ? "Facts" : "Changes" });
    assert.ok(await table.evaluate((table) => table.scrollWidth <= table.clientWidth), page.url());
  }
  await visit(page, "entity", { db, e, t: 1 });
  const { x, width } = await button(page, "Live").boundingBox();
  assert.ok(x + width <= 390, "the time control fits in the past too");
});

test("a download has every attribute and value in a column of its own, and no formula", async () => {
  const texts = ["=1+1", " @x", "-2+3", "-5", 'a,"b"\nc', "a;=1", ""];
  const schema = [
    ...range(30, (n) => attribute(`wide/a${n}`, "string")),
    attribute("wide/list", "long", "many"),
    attribute("wide/-x", "double"),
  ];
  const first = `{${texts.map((text, n) => `:wide/a${n} ${JSON.stringify(text)}`)} :wide/-x -1.5}`;
  await server.create(
    "wide",
    `[${schema}]`,
    `[${first}]`,
    `[{:wide/a29 "last" :wide/list [${range(1500, (n) => n)}]}]`,
  );
  const page = await open(server);
  await visit(page, "data", { db: "wide" });
  const table = await downloadCsv(page);
  assert.equal(table[0].at(-1), '"-x"');
  await link(page, "Open as query").click();
  await button(page, "curl").waitFor();
  for (const [[header, ...rows], prefix] of [
    [table, ""],
    [await downloadCsv(page), ":wide/"],
  ]) {
    const cell = (row, name) => rows[row][header.indexOf(prefix + name)];
    assert.deepEqual(
      range(7, (n) => cell(0, `a${n}`)),
      ['"=1+1"', '" @x"', '"-2+3"', ...texts.slice(3)],
    );
    assert.deepEqual(
      [cell(1, "a29"), JSON.parse(cell(1, "list")).length, rows[0].includes("-1.5")],
      ["last", 1500, true],
    );
  }
});

test("a large table is counted on request, also if its first attribute is rare", async () => {
  const schema = `[${attribute("item/rare", "long")} ${attribute("item/size", "long")}]`;
  await server.create("large", schema, `[{:item/rare 1} ${range(10_500, (n) => `{:item/size ${n}}`)}]`);
  const page = await open(server);
  await visit(page, "data", { db: "large" });
  await page.getByText("Rows 1–50 of more than 10,000").waitFor();
  await button(page, "Count").click();
  await page.getByText("Rows 1–50 of 10,501").waitFor();
  await server.transact("large", "[{:item/rare 2}]");
  await page.getByText("of 10,501 at t 2").waitFor();
  await visit(page, "data", { db: "large", filter: "item/size < 700", sort: "item/size" });
  await page.getByText("Rows 1–50 of 700").waitFor();
});

test("the download of a sorted table ends with the rows that have no value to sort by", async () => {
  const schema = `[${attribute("part/name", "string")} ${attribute("part/size", "long")}]`;
  const parts = '[{:part/name "a" :part/size 1} {:part/name "b"} {:part/name "c" :part/size 2} {:part/name "d"}]';
  await server.create("sorted", schema, parts);
  const page = await open(server);
  const names = async (filter) => {
    await visit(page, "data", { db: "sorted", sort: "part/size", order: "desc", filter });
    return (await downloadCsv(page)).slice(1).map((row) => row[1]);
  };
  assert.deepEqual(await names([]), ["c", "a", "b", "d"]);
  assert.deepEqual(await names("part/name != d"), ["c", "a", "b"]);
});
