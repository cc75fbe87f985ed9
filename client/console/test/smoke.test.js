// A first visit, and each screen once.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  assertAccessible,
  attribute,
  button,
  cells,
  commit,
  downloadCsv,
  eventually,
  link,
  open,
  settled,
  shopViews,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory", "--sample");

test("a wrong value is found, explained and restored without typing", async () => {
  const page = await open(server);
  const price = async () => (await cells(page, "Rows")).find((row) => row[1] === "Yirgacheffe")?.[2];
  await page.getByRole("link", { name: /sample-shop/ }).click();
  assert.ok(!page.url().includes(server.key));
  await link(page, "product table").click();
  await eventually(price, "2.75");
  await page.getByRole("slider").fill("24");
  await eventually(price, "26.50");
  await button(page, "Live").click();
  await eventually(price, "2.75");

  await page.getByRole("cell", { name: "Yirgacheffe" }).click();
  await page.getByRole("row", { name: /price/ }).getByRole("link", { name: "t 25" }).click();
  await page.getByRole("definition").getByText("price-import").waitFor();
  await eventually(
    async () => (await cells(page, "Changes"))[0],
    ["Yirgacheffe", ":product/price", "removed 26.50added 2.75"],
  );
  await page.goBack();
  await button(page, "Restore :product/price to 26.50").click();
  await eventually(() => cells(page, "Changes"), [["Yirgacheffe", ":product/price", "removed 2.75added 26.50"]]);
  assert.equal((await server.api("databases/sample-shop")).t, 29, "a link commits nothing");
  await button(page, "Commit").click();
  await page.getByText("Committed as transaction 30.").waitFor();
  await page.getByRole("definition").getByText("admin-pair:dev").waitFor();
  await link(page, "Data").click();
  await eventually(price, "26.50");
});

test("the warnings of a query and of a transaction are shown", async () => {
  await server.create("warned", `[${attribute("p/born", "instant")}]`);
  const { tempids } = await server.transact("warned", '[{:db/id "e" :p/born #inst "2024-01-01"}]');
  const page = await open(server);
  const q = '[:find ?e :where [(str "é😀") ?s] [?e :p/born ?b] [(< ?b "2020-01-01")]]';
  await visit(page, "query", { db: "warned", q });
  await page.getByText(/INCOMPARABLE_TYPES · query, line 1/).waitFor();
  assert.match((await page.locator(".cm-lintRange-warning").allTextContents()).join(""), /^[[(<?"].*2020-01-01"/);

  await server.transact(
    "warned",
    `[{:db/ident :p/tags :db/valueType :db.type/long :db/cardinality :db.cardinality/many}]`,
  );
  await server.transact(
    "warned",
    `[{:db/id ${tempids.e} :p/tags [${[...Array(1001).keys()].join(" ")}]}
    {:db/ident :p/count-tags :db/fn {:params [?e] :where [[(pull $ [:p/tags] ?e) ?p]] :tx [[:db/add ?e :db/doc "counted"]]}}]`,
  );
  await visit(page, "transact", { db: "warned", data: `[[:p/count-tags ${tempids.e}]]` });
  await page.getByText(/PULL_TRUNCATED/).waitFor();
  await commit(page);
  await eventually(() => page.getByText(/PULL_TRUNCATED/).count(), 1);
});

test("a download shows the warning of a row far beyond the first page", async () => {
  const tags = "{:db/ident :p/tags :db/valueType :db.type/long :db/cardinality :db.cardinality/many}";
  await server.create("tagged", `[${attribute("p/n", "long")} ${attribute("p/text", "string")} ${tags}]`);
  const rows = Array.from({ length: 300 }, (_, n) => `{:p/n ${n} :p/text "${"x".repeat(2000)}"}`);
  await server.transact("tagged", `[${rows.join(" ")} {:p/n 300 :p/tags [${[...Array(1001).keys()].join(" ")}]}]`);
  const page = await open(server);
  await visit(page, "query", { db: "tagged", q: "[:find ?n (pull ?e [*]) :where [?e :p/n ?n] :order-by ?n]" });
  assert.equal((await downloadCsv(page)).length, 302);
  const dialog = page.getByRole("dialog");
  await dialog.getByText(/PULL_TRUNCATED/).waitFor();
});

test("every screen loads without an error, within the download budget", async () => {
  const page = await open(server);
  const downloaded = () =>
    page.evaluate(() => {
      const files = performance
        .getEntries()
        .filter(({ name, encodedBodySize }) => name.includes("/console/") && encodedBodySize);
      return files.reduce((sum, { encodedBodySize }) => sum + encodedBodySize, 0);
    });
  await settled(page);
  await assertAccessible(page);
  const first = await downloaded();
  for (const [screen, parameters] of await shopViews(server)) {
    await visit(page, screen, parameters);
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], page.url());
  }
  const all = await downloaded();
  console.log(`first screen ${first} bytes, all screens ${all} bytes`);
  assert.ok(first > 50_000 && first <= 150_000 && all > first && all <= 400_000, `${first} and ${all} bytes`);
});
