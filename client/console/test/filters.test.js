// Filters, searches, sorting and charts: none of them loses a row.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  addFilter,
  attribute,
  button,
  column,
  downloadCsv,
  eventually,
  link,
  open,
  range,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory");
const db = "orders";
const SCHEMA = [
  attribute("order/number", "long", ":db/unique :db.unique/identity"),
  attribute("order/item", "string"),
  attribute("order/paid-at", "instant"),
  attribute("order/total", "long"),
  attribute("order/customer", "ref"),
  attribute("order/previous", "ref"),
  attribute("customer/company-name", "string"),
  attribute("customer/first-name", "string"),
  attribute("customer/last-name", "string"),
];
await server.create(
  db,
  `[${SCHEMA.join(" ")}]`,
  `[{:db/id "zoe" :customer/first-name "Zoe" :customer/last-name "Abel"} {:db/id "ode" :customer/company-name "Ωδή"}
    {:db/id "emile" :customer/last-name "Émile"} {:db/id "bar" :customer/company-name "bar"}]`,
);
const customer = (name) =>
  server.query(db, `[:find ?e . :where (or [?e :customer/last-name "${name}"] [?e :customer/company-name "${name}"])]`);
await server.transact(
  db,
  `[{:db/id 8 :order/number 8 :order/item "ΚΑΦΕΣ" :order/paid-at #inst "2024-03-04T23:59:59.999Z" :order/total 30
     :order/customer ${await customer("Abel")} :order/previous 10}
    {:db/id 9 :order/number 9 :order/item "καφές" :order/paid-at #inst "2024-03-05T00:00:00Z"
     :order/customer ${await customer("Émile")}}
    {:db/id 10 :order/number 10 :order/item "ΚΑΦΕΣΤΙΑΤΟΡΙΟ" :order/paid-at #inst "2024-03-05T23:59:59.999Z" :order/total 10
     :order/previous 9}
    {:db/id 11 :order/number 11 :order/item "Straße" :order/paid-at #inst "2024-03-06T00:00:00Z" :order/total 20
     :order/customer ${await customer("bar")}}
    {:db/id 12 :order/number 1042}]`,
);

/** The numbers of the orders that a view shows. Its download must have the same ones. */
async function numbers(page, view) {
  await visit(page, "data", { db, table: "order", ...view });
  assert.deepEqual(await page.getByRole("alert").allTextContents(), [], page.url());
  const shown = await column(page, "Rows", 1);
  assert.deepEqual(
    (await downloadCsv(page)).slice(1).map((row) => row[1]),
    shown,
    page.url(),
  );
  return shown.map(Number);
}

const marks = (page) => page.locator(".chart .mark title").allTextContents();

test("contains ignores case and accents, and so does the name of a reference", async () => {
  const page = await open(server);
  for (const text of ["ΚΑΦΕΣ", "καφές"])
    assert.deepEqual(await numbers(page, { filter: `order/item contains ${text}` }), [8, 9, 10]);
  assert.deepEqual(await numbers(page, { filter: "order/item contains STRASSE" }), [11]);
  await addFilter(page, "customer", "ΩΔΗ");
  await link(page, "Remove the filter customer is Ωδή").waitFor();
});

test("a date is a whole day, and is not keeps the rows without a value", async () => {
  const page = await open(server, { timezoneId: "Asia/Tokyo" });
  for (const [condition, expected] of [
    ["= 2024-03-05", [9, 10]],
    ["!= 2024-03-05", [8, 11, 1042]],
    ["< 2024-03-05", [8]],
    ["<= 2024-03-05", [8, 9, 10]],
    ["> 2024-03-05", [11]],
    [">= 2024-03-05", [9, 10, 11]],
    ["= 2024-03-05 23:59", [10]],
    ["= 2024-03-05+01:00", [8, 9]],
  ])
    assert.deepEqual(await numbers(page, { filter: `order/paid-at ${condition}` }), expected, condition);
  assert.deepEqual(await numbers(page, { filter: "order/total != 10" }), [8, 9, 11, 1042]);
  await addFilter(page, "paid-at", "2025-02-30");
  await page.getByText("Enter a time that exists").waitFor();
});

test("the time shown for a transaction selects it, and a range includes its days", async () => {
  const at = (time) => `[[:db/add "annals.tx" :db/txInstant #inst "${time}Z"]]`;
  const times = ["2025-03-01T08:00:00", "2025-03-02T09:00:00.250", "2025-03-02T09:00:00.750", "2025-03-03T00:00:00"];
  await server.create("log", ...times.map(at));
  const page = await open(server);
  const go = async (text) => {
    await visit(page, "transactions", { db: "log" });
    await page.getByTitle("Go to a time").click();
    await page.getByRole("dialog").getByRole("textbox").fill(text);
    await button(page, "Go").click();
  };
  await visit(page, "transactions", { db: "log" });
  const shown = (await page.locator(".log time").allTextContents()).reverse();
  for (const [text, t] of [...range(4, (n) => [shown[n], n + 1]), ["2025-03-02 09:00:00", 3], ["2025-03-02", 3]]) {
    await go(text);
    await page.waitForURL(new RegExp(`t=${t}$`));
  }
  await visit(page, "transactions", { db: "log" });
  await page.getByLabel("From").fill("2025-03-02");
  await page.getByLabel("to", { exact: true }).fill("2025-03-02");
  await button(page, "Compare").click();
  await page.getByText("Net changes from t 1 to t 3").waitFor();
  await go("2025-02-30");
  await page.getByText("a time that exists").waitFor();
});

test("sorting puts the rows without a value last, and orders references by their names", async () => {
  const page = await open(server);
  for (const [view, expected] of [
    [{ sort: "order/total" }, [10, 11, 8, 9, 1042]],
    [{ sort: "order/total", order: "desc" }, [8, 11, 10, 9, 1042]],
    [{ sort: "order/total", filter: "order/total unset" }, [9, 1042]],
    [{ sort: "order/previous" }, [10, 8, 9, 11, 1042]],
    [{ sort: "order/customer", search: "καφες " }, [9, 8]],
    [{ sort: "order/customer" }, [11, 9, 8, 10, 1042]],
  ])
    assert.deepEqual(await numbers(page, view), expected, JSON.stringify(view));
  await link(page, "Open as query").click();
  await page.getByText("5 rows at t").waitFor();
});

test("a search finds a row by its number", async () => {
  const page = await open(server);
  for (const [search, expected] of [
    ["1042", [1042]],
    ["#1042 ", [1042]],
    ["strasse 11", [11]],
    ["strasse 1042", []],
    ["9".repeat(30), []],
  ])
    assert.deepEqual(await numbers(page, { search }), expected, search);
});

test("a chart has a mark for every row, and its labels can be chosen", async () => {
  const page = await open(server);
  const q = `[:find ?number ?item ?total :where [?o :order/number ?number]
    (optional [?o :order/item ?item]) (optional [?o :order/total ?total]) :order-by ?number]`;
  await visit(page, "query", { db, q, view: "chart" });
  const labelled = ["ΚΑΦΕΣ: 30", "καφές: no value", "ΚΑΦΕΣΤΙΑΤΟΡΙΟ: 10", "Straße: 20", "(no value): no value"];
  await eventually(() => marks(page), labelled);
  await page.getByLabel("Labels").selectOption("?number");
  await page.getByLabel("Kind of chart").selectOption("Line");
  await eventually(() => marks(page), ["8: 30", "9: no value", "10: 10", "11: 20", "1042: no value"]);
  await eventually(() => page.locator(".chart polyline").count(), 2);
});

test("a chart labels local months in their zone, and other times with their clock", async () => {
  const page = await open(server);
  const axis = () => page.locator(".chart > text").allTextContents();
  const times = '[(ground [#inst "2024-02-29T23:00Z" #inst "2024-03-31T22:00Z"]) [?t ...]] [(ground 1) ?n]';
  const monthly = `[:find ?month ?n :in $ ?zone :where ${times} [(date-trunc :month ?t ?zone) ?month]]`;
  await visit(page, "query", { db, q: monthly, in: '"Europe/Berlin"', view: "chart" });
  await eventually(axis, ["2024-03-01", "2024-04-01"]);
  assert.equal((await marks(page))[0], "2024-03-01 00:00:00 Europe/Berlin: 1");
  await page.getByText("in Europe/Berlin").waitFor();
  await visit(page, "query", { db, q: `[:find ?t ?n :where ${times}]`, view: "chart" });
  await eventually(axis, ["2024-02-29 23:00", "2024-03-31 22:00"]);
  await page.getByText("in UTC").waitFor();
});
