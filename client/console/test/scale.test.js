// Large databases. These tests count rows, bytes and elements instead of measuring time.
import assert from "node:assert/strict";
import { createReadStream } from "node:fs";
import { test } from "node:test";
import {
  attribute,
  button,
  cells,
  column,
  eventually,
  link,
  open,
  range,
  startServer,
  views,
  visit,
} from "./browser.js";

const [ROWS, ATTRIBUTES, DATABASES] = [1_000_000, 2000, 10_000];
const [MAX_HEAP_BYTES, MAX_ELEMENTS] = [50e6, 6000];
const server = await startServer("--memory");

async function assertSmall(page) {
  const session = await page.context().newCDPSession(page);
  await session.send("HeapProfiler.collectGarbage");
  const [{ usedSize }, elements] = [await session.send("Runtime.getHeapUsage"), await page.locator("*").count()];
  assert.ok(
    usedSize < MAX_HEAP_BYTES && elements < MAX_ELEMENTS,
    `${usedSize} bytes, ${elements} elements: ${page.url()}`,
  );
  assert.deepEqual(await page.getByRole("alert").allTextContents(), [], page.url());
}

test("with a million rows, no screen scans an attribute, and a result is paged and downloaded", async () => {
  const db = "rows";
  const schema = [
    attribute("item/id", "long", ":db/unique :db.unique/identity"),
    attribute("item/kind", "ref"),
    attribute("item/size", "long"),
    attribute("other/kind", "ref"),
  ];
  await server.create(db, `[${schema.join(" ")} {:db/ident :kind/plain}]`, "[{:other/kind :kind/plain}]");
  for (let first = 0; first < ROWS; first += 20_000) {
    await server.transact(
      db,
      `[${range(20_000, (n) => `{:item/id ${first + n} :item/kind :kind/plain :item/size ${n}}`).join("")}]`,
    );
  }
  const e = await server.query(db, "[:find ?e . :where [?e :db/ident :kind/plain]]");
  const page = await open(server);
  const q = "[:find ?id ?size :where [?e :item/id ?id] [?e :item/size ?size]]";
  const all = views({
    db,
    e,
    table: "item",
    q: "[:find ?e :where [?e :item/id 7]]",
    data: "[{:item/id 7 :item/size 0}]",
  });
  const more = [{ sort: "item/id", order: "desc" }, { t: 30 }, { filter: `item/kind = ${e}` }].map((view) => [
    "data",
    { db, ...view },
  ]);
  for (const [screen, parameters] of [...all, ...more]) {
    await visit(page, screen, parameters);
    await assertSmall(page);
    if (screen === "entity") assert.deepEqual(await column(page, "References", 0), [":item/kind", ":other/kind"]);
    if (screen === "transactions" && !parameters.from) await page.getByText("Incomplete").waitFor();
  }
  const shapes = (await server.api("query-stats")).servers.flatMap(({ shapes }) => shapes);
  assert.ok(shapes.some(({ text, rows_scanned }) => text.includes(":item/size") && rows_scanned > 0));
  assert.deepEqual(
    shapes.filter(({ rows_scanned, calls }) => rows_scanned / calls > ROWS / 50),
    [],
  );

  await visit(page, "query", { db, q });
  for (let first = 0; first < 3000; first += 100) {
    await eventually(async () => (await column(page, "Results", 0))[0], String(first));
    await button(page, "Next page").click();
  }
  const assertDownloadsAllRows = async () => {
    await button(page, "Download").click();
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, "CSV").click()]);
    let lines = 0;
    for await (const chunk of createReadStream(await download.path(), "latin1")) lines += chunk.split("\n").length - 1;
    assert.equal(lines, ROWS + 1);
    await assertSmall(page);
  };
  await assertDownloadsAllRows();
  await visit(page, "data", { db, table: "item" });
  await button(page, "Count").click();
  await page.getByText("Rows 1–50 of 1,000,000").waitFor();
  await assertDownloadsAllRows();
});

test("the first page of a table with 20 attributes reads only the start of each", async () => {
  const [db, rows, idents] = ["columns", 30_000, range(20, (n) => `item/c${n}`)];
  await server.create(db, `[${idents.map((ident) => attribute(ident, "long")).join("")}]`);
  for (let first = 0; first < rows; first += 3000)
    await server.transact(db, `[${range(3000, (n) => `{${idents.map((ident) => `:${ident} ${n}`)}}`)}]`);
  const page = await open(server);
  await visit(page, "data", { db });
  assert.equal((await cells(page, "Rows")).length, 50);
  const shapes = (await server.api("query-stats")).servers.flatMap(({ shapes }) => shapes);
  const read = shapes.filter(({ database }) => database === db).map(({ rows_scanned, calls }) => rows_scanned / calls);
  assert.ok(read.length > 0 && read.reduce((sum, count) => sum + count) < rows, String(read));
});

test("2,000 attributes, a string of 1 MiB and an attribute with many values", async () => {
  const db = "wide";
  const identOf = (n) => (n < ATTRIBUTES / 2 ? `wide/a${n}` : `table${n >> 2}/a${n}`);
  const schema = range(ATTRIBUTES, (n) => attribute(identOf(n), n % 4 === 3 ? "ref" : "string", n === 1 ? "many" : ""));
  const facts = range(ATTRIBUTES - 2, (n) => `:${identOf(n + 2)} ${n % 4 === 1 ? '"it"' : '"text"'}`);
  const long = "0123456789abcdef".repeat(1 << 16);
  await server.create(
    db,
    `[${schema.join("")}]`,
    `[{:db/id "it" :wide/a0 "${long}" :wide/a1 [${range(30_000, (n) => `"${n}"`)}] ${facts.join(" ")}}]`,
  );
  const e = await server.query(db, "[:find ?e . :where [?e :wide/a0]]");
  const page = await open(server);
  const q = "[:find ?text (count ?e) :where [?e :wide/a0 ?text]]";
  for (const [screen, parameters] of views({ db, e, table: "wide", q, data: `[[:db/retractEntity ${e}]]` })) {
    await visit(page, screen, parameters);
    await assertSmall(page);
  }
  await visit(page, "entity", { db, e });
  assert.ok((await column(page, "Facts", 0)).includes(":wide/a2"), "many values hide no other attribute");
  const shapes = (await server.api("query-stats")).servers.flatMap(({ shapes }) => shapes);
  const isOfEntity = ({ database, operation, text }) =>
    database === db && (operation === "datoms" || text.includes("?added"));
  assert.ok(shapes.some(isOfEntity));
  assert.deepEqual(
    shapes.filter((shape) => isOfEntity(shape) && shape.rows_scanned / shape.calls > 10_000),
    [],
  );
  await link(page, "Read all of it").click();
  await page.getByText("This transaction may have more changes").waitFor();
  await page.getByRole("table", { name: "Facts" }).getByRole("button", { name: "Show all" }).click();
  assert.equal((await page.getByLabel("The whole value").inputValue()).length, long.length);
  await visit(page, "schema", { db, search: "a1999" });
  assert.equal((await cells(page, "Attributes")).length, 1);
});

test("10,000 databases need one request", async () => {
  for (let first = 0; first < DATABASES; first += 50)
    await Promise.all(range(50, (n) => server.create(`tenant-${first + n}`)));
  const page = await open(server);
  await page.getByText(/^10,00\d databases/).waitFor();
  await assertSmall(page);
  await page.getByLabel("Find a database").fill("t-9999");
  await eventually(() => page.locator(".tile strong").allTextContents(), ["tenant-9999"]);
  const requests = await page.evaluate(
    () => performance.getEntries().filter(({ name }) => name.includes("/v1/databases")).length,
  );
  assert.equal(requests, 1);
  for (const screen of ["activity", "cluster"]) {
    await visit(page, screen);
    await assertSmall(page);
  }
});
