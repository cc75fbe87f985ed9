// The controls of each screen, on the samples.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import {
  assertAccessible,
  attribute,
  button,
  cells,
  column,
  eventually,
  input,
  link,
  open,
  settled,
  shopViews,
  SLOW_CLAUSES,
  startServer,
  visit,
} from "./browser.js";

const server = await startServer("--memory", "--sample");
const db = "sample-shop";
const NOTES = `[${attribute("note/text", "string")} ${attribute("note/rank", "long")} ${attribute("note/tags", "keyword", "many")}]`;

for (const [colorScheme, width] of [
  ["light", 1280],
  ["dark", 820],
]) {
  test(`every screen is accessible and fits, ${colorScheme} at ${width} pixels`, async () => {
    const page = await open(server, { colorScheme, viewport: { width, height: 900 } });
    const others = [
      ["data", { db, t: 5 }],
      ["query", { db, q: "[:find" }],
      ["query", { db }],
      ["entity", { db }],
      ["data", { db: "missing" }],
    ];
    for (const [screen, parameters] of [...(await shopViews(server)), ...others]) {
      await visit(page, screen, parameters);
      await assertAccessible(page);
      assert.ok(await page.locator("main").evaluate((main) => main.scrollWidth <= main.clientWidth), page.url());
    }
    await visit(page, "overview", { db });
    await button(page, "Delete database").click();
    await assertAccessible(page);
    await page.keyboard.press("Escape");
    await button(page, "Sign out").click();
    await button(page, "Sign in").waitFor();
    await assertAccessible(page);
  });
}

test("a value can be changed with the keyboard alone", async () => {
  await server.create("keys", NOTES, '[{:note/text "a" :note/rank 1}]');
  const page = await open(server);
  const activate = async (target) => {
    await target.waitFor();
    for (let presses = 0; !(await target.evaluate((element) => element === document.activeElement)); presses++) {
      assert.ok(presses < 60, `${target} cannot be reached`);
      await page.keyboard.press("Tab");
    }
    await page.keyboard.press("Enter");
  };
  await activate(page.getByRole("link", { name: /^keys/ }));
  await activate(link(page, "Data"));
  await eventually(() => column(page, "Rows", 1), ["a"]);
  await page.keyboard.press("[");
  await page.getByText("There were no rows at t 1").waitFor();
  await activate(button(page, "Live"));
  await activate(page.getByRole("cell").getByRole("link"));
  await activate(button(page, "Edit :note/rank"));
  await page.keyboard.press("Escape");
  assert.ok(await button(page, "Edit :note/rank").evaluate((element) => element === document.activeElement));
  await page.keyboard.press("Enter");
  await page.keyboard.press("End");
  await page.keyboard.type("2\n");
  await page.getByText("1 change").waitFor();
  await activate(button(page, "Commit"));
  await eventually(() => server.query("keys", "[:find ?n . :where [_ :note/rank ?n]]"), 12);
});

test("every example runs", async () => {
  await server.create("examples", NOTES, '[{:note/text "a"}]');
  const page = await open(server);
  for (const name of [db, "sample", "examples"]) {
    await visit(page, "query", { db: name });
    const links = await page.locator(".list a").evaluateAll((all) => all.map(({ href }) => href));
    assert.ok(links.length >= 2);
    for (const href of links) {
      await page.goto(href);
      await settled(page);
      assert.equal(await page.locator("svg.chart, table").count(), 1, href);
    }
  }
});

test("the editor completes attributes, and underlines an error after non-ASCII text", async () => {
  const page = await open(server);
  await visit(page, "query", { db });
  const editor = page.getByRole("textbox", { name: "Query" });
  await editor.pressSequentially("[:find ?p :where [_ :product/pri");
  await page.getByRole("option", { name: /:product\/price/ }).click();
  await editor.pressSequentially(" ?p");
  await editor.press("Control+Enter");
  await eventually(async () => (await cells(page, "Results")).length, 9);
  await editor.fill('[:find ?e :where [?e :product/name "é😀"] [?e :product/prize]]');
  await button(page, "Run").click();
  assert.equal(await page.locator(".cm-lintRange-error").textContent(), ":product/prize");
  await page.getByText("Did you mean :product/price?").waitFor();
  await page.goBack();
  await eventually(() => editor.textContent(), "[:find ?p :where [_ :product/price ?p]]");
});

test("Back returns to an edited query, and its link shows the original", async () => {
  const page = await open(server);
  const [q, edited] = ["[:find ?n :where [_ :product/name ?n]]", "[:find ?unfinished"];
  const editor = page.getByRole("textbox", { name: "Query" });
  const leave = async () => {
    await link(page, "Schema").click();
    await editor.waitFor({ state: "detached" });
  };
  await visit(page, "query", { db, q });
  await editor.fill(edited);
  for (const view of ["Table", "Plan"]) {
    await link(page, view).click();
    await leave();
    await page.goBack();
    assert.equal(await editor.textContent(), edited);
  }
  await leave();
  await visit(page, "query", { db, q });
  assert.equal(await editor.textContent(), q);
});

test("on a phone, no button covers the tabs of a result", async () => {
  const page = await open(server, { viewport: { width: 390, height: 800 } });
  await visit(page, "query", { db, q: "[:find ?n :where [_ :product/name ?n]]" });
  const [tab, download] = [await link(page, "Plan").boundingBox(), await button(page, "Download").boundingBox()];
  assert.ok(download.y >= tab.y + tab.height || download.x >= tab.x + tab.width);
});

test("every shape of result is a table", async () => {
  const page = await open(server);
  const where = ':where [?e :supplier/country "Kenya"] [?e :supplier/name ?n] [(ground [1 2]) ?v]';
  const name = "Two Rivers Estate";
  for (const [q, rows] of [
    [`[:find ?n . ${where}]`, [[name]]],
    [`[:find ?v . ${where}]`, [["[1 2]"]]],
    [`[:find [?v ...] ${where}]`, [["[1 2]"]]],
    [`[:find [?n ?v] ${where}]`, [[name, "[1 2]"]]],
    [`[:find ?v ?n :keys z a ${where}]`, [["[1 2]", name]]],
    [`[:find ?v ?n :strs z a ${where}]`, [["[1 2]", name]]],
    [`; a [comment\n{:find [[?e ...]] :where [[?e :supplier/country "Kenya"]]}`, [[name]]],
    [`[:find (pull ?e [:supplier/name :supplier/country]) ${where}]`, [[name, "Kenya"]]],
    ['[:find ?n . :where [?e :supplier/country "Mars"] [?e :supplier/name ?n]]', []],
  ]) {
    await visit(page, "query", { db, q });
    assert.deepEqual([await page.getByRole("alert").allTextContents(), await cells(page, "Results")], [[], rows], q);
  }
});

test("a query takes inputs and the time, also in its download and its curl command", async () => {
  const page = await open(server);
  const q = "[:find ?price :in $ ?name :where [?p :product/name ?name] [?p :product/price ?price]] ; it's $HOME";
  await visit(page, "query", { db, q, t: 24 });
  await page.getByText("The input ?name needs one EDN value").waitFor();
  await page.getByLabel("?name").fill('"Yirgacheffe"');
  await page.keyboard.press("Enter");
  await eventually(() => cells(page, "Results"), [["26.50"]]);
  await button(page, "Download").click();
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "CSV").click()]);
  assert.deepEqual((await readFile(await download.path(), "utf8")).split(/\s+/), ["?price", "26.50", ""]);
  await button(page, "curl").click();
  const command = await page.getByLabel("Command").inputValue();
  assert.ok(!command.includes(server.key));
  const output = execFileSync("sh", ["-c", command], {
    env: { PATH: process.env.PATH, KEY: server.key },
    stdio: "pipe",
  });
  assert.deepEqual(JSON.parse(output).result, [["26.50"]]);
  await button(page, "Close").click();

  await button(page, "Saved queries").click();
  await page.getByLabel("Name", { exact: true }).fill("price");
  await button(page, "Save").click();
  await page.goto("about:blank");
  await page.goto(`${server.url}/console/#/query?db=${db}`);
  await button(page, "Saved queries").click();
  await link(page, "price").click();
  await eventually(() => cells(page, "Results"), [["2.75"]]);
  assert.ok(!(await page.evaluate(() => JSON.stringify(localStorage))).includes(server.key));
});

test("a watched query, a table and the log follow new transactions", async () => {
  await server.create("live", NOTES);
  const page = await open(server);
  await visit(page, "query", { db: "live", q: "[:find ?text :where [_ :note/text ?text]]" });
  await server.transact("live", '[{:note/text "one"}]');
  await page.getByText("There are newer transactions").waitFor();
  assert.deepEqual(await cells(page, "Results"), []);
  await page.getByRole("switch", { name: "Watch" }).click();
  await server.transact("live", '[{:note/text "two"}]');
  await eventually(() => column(page, "Results", 0), ["one", "two"]);
  await visit(page, "data", { db: "live" });
  await server.transact("live", '[{:note/text "three"}]');
  await eventually(() => column(page, "Rows", 1), ["one", "two", "three"]);
  await visit(page, "transactions", { db: "live" });
  await server.transact("live", '[{:note/text "four"}]');
  await eventually(() => column(page, "Changes", 2), ["added four"]);
});

test("a table has the entities with any of its attributes, and filters, sorts and searches them", async () => {
  const rows = Array.from(
    { length: 120 },
    (_, n) => `{${n % 2 ? `:note/text "Note ${n}"` : ""} ${n % 3 ? `:note/rank ${n}` : ":note/tags [:x]"}}`,
  );
  await server.create("table", NOTES, `[${rows.join(" ")}]`);
  const page = await open(server);
  await visit(page, "data", { db: "table" });
  const ids = [];
  for (const range of ["1–50", "51–100", "101–120"]) {
    await page.getByText(`Rows ${range}`).waitFor();
    ids.push(...(await column(page, "Rows", 0)));
    await button(page, "Next page").click({ force: true });
  }
  assert.equal(new Set(ids).size, 120);

  await button(page, "Add filter").click();
  await page.getByLabel("Attribute").selectOption("rank");
  await page.getByLabel("Operator").selectOption("<");
  await page.getByLabel("Value").fill("ten");
  await button(page, "Apply").click();
  await page.getByText("Enter a whole number").waitFor();
  await page.getByLabel("Value").fill("10");
  await button(page, "Apply").click();
  await page.getByRole("link", { name: /^rank/ }).click();
  await page
    .getByRole("columnheader", { name: /^rank/ })
    .and(page.locator("[aria-sort=ascending]"))
    .getByRole("link")
    .click();
  await eventually(() => column(page, "Rows", 2), ["8", "7", "5", "4", "2", "1"]);
  await link(page, "Open as query").click();
  await eventually(
    async () => (await cells(page, "Results")).map((row) => row.find((cell) => /^\d$/.test(cell))),
    ["8", "7", "5", "4", "2", "1"],
  );

  for (const [parameters, count] of [
    [{ search: "note 11" }, 6],
    [{ search: "note 11 " }, 1],
    [{ search: " " }, 50],
    [{ search: '"( +' }, 0],
    [{ filter: "note/text contains TE 11" }, 6],
    [{ filter: ["note/text unset", "note/rank unset"] }, 20],
    [{ filter: ["note/tags = :x", "note/text != Note 3"] }, 39],
    [{ filter: 'note/text = "] [?x' }, 0],
  ]) {
    await visit(page, "data", { db: "table", ...parameters });
    assert.deepEqual(
      [await page.getByRole("alert").count(), (await cells(page, "Rows")).length],
      [0, count],
      page.url(),
    );
  }
  await visit(page, "data", { db: "table", filter: "note/gone = 1" });
  await page.getByText("does not fit the schema").waitFor();
});

test("a time selects the last transaction until then, and a diff has only net changes", async () => {
  const page = await open(server);
  await visit(page, "transactions", { db });
  await page.getByLabel("From").fill("2025-03-03 05:59:59");
  await page.getByLabel("to", { exact: true }).fill("2025-11-03 06:00");
  await button(page, "Compare").click();
  await page.getByText("Net changes from t 6 to t 25").waitFor();
  await settled(page);
  const changes = await column(page, "Changes", 2);
  assert.ok(changes.includes("removed 24.50added 2.75") && !changes.some((change) => change.includes("26.50")));
  await page.getByTitle("Go to a time").click();
  await page.getByRole("dialog").getByRole("textbox").fill("2025-01-06");
  await button(page, "Go").click();
  await link(page, "Schema").click();
  await page.waitForURL(/schema.*t=1$/);
  await button(page, "Count facts").click();
  await eventually(
    async () => (await cells(page, "Attributes")).find(([name]) => name === ":product/name").slice(4),
    ["0", "0", "0"],
  );
});

test("the diagram shows the neighbors of a namespace", async () => {
  const page = await open(server);
  await visit(page, "schema", { db, view: "diagram", table: "order" });
  assert.deepEqual((await page.locator(".box .name").allTextContents()).sort(), [
    "customer",
    "line",
    "order",
    "status",
  ]);
});

test("an edit does not overwrite a concurrent change, and a lost response does not commit twice", async () => {
  await server.create("writes", NOTES, "[{:note/rank 1}]");
  const e = await server.query("writes", "[:find ?e . :where [?e :note/rank]]");
  const page = await open(server);
  await visit(page, "entity", { db: "writes", e });
  await button(page, "Edit :note/rank").click();
  await input(page, "rank").fill("2");
  await server.transact("writes", `[[:db/add ${e} :note/rank 7]]`);
  await button(page, "Preview").click();
  await page.getByRole("dialog").getByText("CAS_FAILED").waitFor();

  await visit(page, "transact", { db: "writes", data: '[{:note/text "once"}]' });
  await page.route("**/transact?*", (route) => route.abort());
  await button(page, "Commit").click();
  await page.getByText("has not been confirmed").waitFor();
  await page.getByRole("textbox", { name: "Transaction" }).press("Enter");
  assert.ok(await button(page, "Commit").isDisabled());
  await page.route("**/transact?*", async (route) => (await route.fetch(), route.abort()));
  await page.reload();
  await button(page, "Send again").click();
  await page.getByText("committed earlier, as transaction 4.").waitFor();
  assert.equal((await server.api("databases/writes")).t, 4);
});

test("a revert is previewed before it is committed, and a rejection lists the later changes", async () => {
  const note = (rank) => `[{:db/id 1 :note/text "a; ${rank}" :note/rank ${rank}}]`;
  await server.create("revert", NOTES, note(1), note(2), note(3));
  const page = await open(server);
  const revert = async (tx) => {
    await visit(page, "transactions", { db: "revert", tx, t: tx });
    await link(page, "Revert").click();
  };
  await revert(3);
  await eventually(
    () => page.getByRole("alert").getByRole("listitem").allTextContents(),
    ['[1 :note/text "a; 2"] was replaced by "a; 3" at t 4', "[1 :note/rank 2] was replaced by 3 at t 4"],
  );
  assert.equal(await button(page, "Commit").isDisabled(), true);
  await assertAccessible(page);

  await revert(4);
  await eventually(() => column(page, "Changes", 2), ["removed a; 3added a; 2", "removed 3added 2"]);
  assert.equal((await server.api("databases/revert")).t, 4, "a link commits nothing");
  await button(page, "Commit").click();
  await page.getByText("Committed as transaction 5.").waitFor();
  assert.equal(await server.query("revert", "[:find ?text . :where [1 :note/text ?text]]"), "a; 2");
});

test("a dismissed transaction keeps its id, also when the browser's storage is full", async () => {
  await server.create("dismissed", NOTES);
  const page = await open(server);
  const view = { db: "dismissed", data: "[{:note/rank 1}]" };
  await visit(page, "transact", view);
  await page.evaluate(() => {
    Storage.prototype.setItem = () => {
      throw new DOMException("full", "QuotaExceededError");
    };
  });
  await page.route("**/transact?*", async (route) => (await route.fetch(), route.abort()));
  await page.route("**/transactions/*", (route) => route.abort());
  await button(page, "Commit").click();
  await page.getByText("could not be looked up").waitFor();
  await button(page, "Dismiss").click();
  await page.unrouteAll();
  await visit(page, "schema", { db: "dismissed" });
  await visit(page, "transact", view);
  await button(page, "Commit").click();
  await page.getByText("already been committed as transaction 2").waitFor();
  assert.equal((await server.api("databases/dismissed")).t, 2);
});

test("a slow commit keeps newer text, and does not interrupt another screen", async () => {
  await server.create("slow", NOTES);
  const page = await open(server);
  const editor = page.getByRole("textbox", { name: "Transaction" });
  const commitWhile = async (meanwhile) => {
    const held = new Promise((resolve) => page.route("**/transact?*", resolve, { times: 1 }));
    await button(page, "Commit").click();
    await meanwhile();
    await Promise.all([page.waitForResponse("**/transact?*"), (await held).continue()]);
  };
  await visit(page, "transact", { db: "slow", data: "[{:note/rank 1}]" });
  await commitWhile(() => editor.fill("[{:note/rank 2}]"));
  await page.getByText("Committed as transaction 2.").waitFor();
  await page.reload();
  await eventually(() => editor.textContent(), "[{:note/rank 2}]");
  await commitWhile(() => link(page, "Schema").click());
  await page.getByText("t 3").waitFor();
  assert.match(page.url(), /schema/);
  await link(page, "Transact").click();
  await page.getByText("committed earlier, as transaction 3.").waitFor();
  await button(page, "Dismiss").click();
  await page.getByText("Write a transaction to see").waitFor();

  await editor.fill("[{:note/rank 3}]");
  await visit(page, "transact", { db: "slow", data: "[{:note/rank 4}]" });
  await button(page, "Commit").click();
  await page.getByText("Committed as transaction 4.").waitFor();
  await eventually(() => editor.textContent(), "[{:note/rank 3}]");
});

test("a failing query is not repeated, and a failing poll keeps the screen", async () => {
  const page = await open(server);
  const polls = async (count) => {
    while (count-- > 0) await page.waitForResponse(`**/databases/${db}?*`);
  };
  let sent = 0;
  await page.route("**/query?*", (route) =>
    route.request().postData().includes("?slow") ? (sent++, route.fulfill({ status: 504 })) : route.fallback(),
  );
  await visit(page, "query", { db, q: "[:find ?slow :where [?slow :product/name]]" });
  await button(page, "Examples").click();
  const overloaded = {
    status: 429,
    contentType: "application/problem+json",
    json: { type: "urn:annals:error:OVERLOADED", code: "OVERLOADED", detail: "busy" },
  };
  await page.route(`**/databases/${db}?*`, (route) => route.fulfill(overloaded), { times: 1 });
  await polls(4);
  assert.deepEqual([sent, await page.getByRole("dialog").count()], [1, 1]);
});

test("an excision and a deletion need the name of the database", async () => {
  const page = await open(server);
  await button(page, "New database").click();
  await page.getByLabel("Name").fill("doomed");
  await button(page, "Create").click();
  await page.getByText("This database is empty").waitFor();
  await link(page, "declare a first attribute").click();
  await button(page, "Commit").click();
  await page.getByText("Committed as transaction 1.").waitFor();
  await server.transact("doomed", '[{:note/text "secret"}]');
  await visit(page, "transact", { db: "doomed", data: "[{:db/excise :note/text}]" });
  await button(page, "Commit").click();
  await page.goBack();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await page.goForward();
  await button(page, "Commit").click();
  await page.getByLabel("Type doomed").fill("doome");
  await page.keyboard.press("Enter");
  assert.equal((await server.api("databases/doomed")).t, 2);
  await page.keyboard.type("d\n");
  await page.getByText("Committed as transaction 3.").waitFor();
  await visit(page, "transactions", { db: "doomed", tx: 2 });
  await page.getByText("No visible fact has changed").waitFor();

  await link(page, "Overview").click();
  await button(page, "Delete database").click();
  assert.ok(await button(page, "Delete").isDisabled());
  await page.keyboard.type("doomed\n");
  await page.getByRole("heading", { name: "Databases" }).waitFor();
  assert.ok(!(await server.api("databases")).databases.some(({ name }) => name === "doomed"));
});

test("a query can be cancelled from its editor and from the activity screen", async () => {
  const q = `[:find ?a :where ${SLOW_CLAUSES}]`;
  const running = async () =>
    (await server.api("queries")).servers.flatMap(({ queries }) => queries).filter(({ text }) => text === q).length;
  const page = await open(server);
  await page.goto(`${server.url}/console/#/query?${new URLSearchParams({ db, q })}`);
  await eventually(running, 1);
  await button(page, "Cancel").click();
  await eventually(running, 0);
  await button(page, "Run").click();
  const other = await open(server);
  await visit(other, "activity");
  await other.getByRole("row", { name: /range/ }).getByRole("button", { name: "Details" }).click();
  await other.getByRole("dialog").getByText(/steps/).waitFor();
  await assertAccessible(other);
  await button(other, "Close").click();
  await other.getByRole("row", { name: /range/ }).getByRole("button", { name: "Cancel" }).click();
  await page.getByText("The query was cancelled by admin-pair:dev").waitFor();
  await eventually(running, 0);
});

test("a file that another release lacks leads to a reload", async () => {
  const page = await open(server);
  await page.route("**/Diagram-*.js", (route) => route.fulfill({ status: 404 }));
  await page.evaluate(() => (console.error = () => {}));
  await visit(page, "schema", { db, view: "diagram" });
  await page.getByText("This part of the console did not load").waitFor();
  await page.unrouteAll();
  await button(page, "Reload").click();
  await page.locator(".diagram").waitFor();
});
