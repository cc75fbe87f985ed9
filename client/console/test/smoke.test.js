// A first visit, and each screen once.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  assertAccessible,
  button,
  cells,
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

test("an ambiguous query is underlined, and its error has the correction", async () => {
  const page = await open(server);
  await visit(page, "query", { db: "sample", q: "[:find (count ?year) . :where [?r :release/year ?year]]" });
  const error = page.getByRole("alert");
  await error.getByText(/AMBIGUOUS_AGGREGATE · query, line 1/).waitFor();
  assert.match(await error.textContent(), /:with \?r/);
  await eventually(async () => (await page.locator(".cm-lintRange-error").allTextContents()).join(""), "(count ?year)");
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
