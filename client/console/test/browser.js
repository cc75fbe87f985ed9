// A development server and Chromium, and pages that record what a console must never do.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, afterEach } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { startDev } from "../../../tests/support/launcher.mjs";

export const TIMEOUT_MS = 60_000;

export const directory = mkdtempSync(join(tmpdir(), "annals-console-"));
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu"] });
const [servers, violations] = [[], []];

afterEach(async () => {
  await Promise.all(browser.contexts().map((context) => context.close()));
  assert.deepEqual(violations.splice(0), []);
});
after(async () => {
  await Promise.all([browser.close(), ...servers.map((server) => server.terminate())]);
  rmSync(directory, { recursive: true, force: true });
});

/** Starts `annals dev`. `api` sends a request below /v1 as its admin, and `transact` commits EDN. */
export async function startServer(...flags) {
  const server = await startDev(join(directory, `server-${servers.length}`), ...flags);
  servers.push(server);
  const api = async (path, body, method = body ? "POST" : "GET") => {
    const headers = { Authorization: `Bearer ${server.key}`, "Content-Type": "application/json" };
    const response = await fetch(`${server.url}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, response.ok ? "" : await response.text());
    return response.json();
  };
  const transact = (name, data) => api(`databases/${name}/transact?omit_datoms`, { data });
  const query = async (name, query) => (await api(`databases/${name}/query`, { query, typed: true })).result;
  const create = async (name, ...transactions) => {
    await api(`databases/${name}`, undefined, "PUT");
    for (const data of transactions) await transact(name, data);
  };
  const createKey = (name, ...flags) => server.annals("access", "key", "create", name, ...flags);
  return { ...server, api, transact, query, create, createKey };
}

export const range = (count, of) => Array.from({ length: count }, (_, at) => of(at));

/** Clauses on ?a that run for many minutes, without reaching the memory limit of a query. */
export const SLOW_CLAUSES = `[(range 100000) [?a ...]]
  [(q [:find (count-distinct ?s) . :in ?a :where [(range 100000) [?b ...]] [(+ ?a ?b) ?s]] ?a) ?n] [(< ?n 0)]`;

export const attribute = (ident, type, more = "") =>
  `{:db/ident :${ident} :db/valueType :db.type/${type} :db/cardinality :db.cardinality/${more.includes("many") ? "many" : "one"} ${more.replace("many", "")}}`;

/** Opens the console in a new profile. Exceptions, policy violations and requests to other origins fail the test. */
export async function open({ url, key }, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options });
  context.setDefaultTimeout(TIMEOUT_MS);
  const page = await newTab(context, url);
  await page.goto(`${url}/console/${key ? `#key=${key}` : ""}`);
  return page;
}

export async function newTab(context, url) {
  const page = await context.newPage();
  page.on("pageerror", (error) => violations.push(error.stack));
  page.on("dialog", (dialog) => violations.push(`a dialog opened: ${dialog.message()}`));
  page.on("console", (line) => {
    if (line.type() === "error" && !line.text().startsWith("Failed to load resource")) violations.push(line.text());
  });
  page.on("request", (request) => {
    if (
      !request
        .url()
        .replace(/^blob:/, "")
        .startsWith(`${url}/`)
    )
      violations.push(`requested ${request.url()}`);
  });
  return page;
}

/** Goes to a screen, and waits until it has loaded. */
export async function visit(page, screen, parameters = {}) {
  const pairs = Object.entries(parameters).flatMap(([name, values]) => [values].flat().map((value) => [name, value]));
  await page.goto(`${page.url().split("#")[0]}#/${screen}?${new URLSearchParams(pairs)}`);
  await settled(page);
}

export async function settled(page) {
  await page.evaluate(() => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve))));
  await page.waitForFunction(
    () => document.querySelector("h1") && !document.querySelector("[aria-busy=true], .skeleton"),
  );
}

export const button = (page, name) => page.getByRole("button", { name, exact: true });
export const link = (page, name) => page.getByRole("link", { name, exact: true });

export async function signIn(page, key) {
  await page.getByLabel("Access key").fill(key);
  await page.keyboard.press("Enter");
}

/** An input of the form for a row. */
export const input = (page, name) => page.getByRole("dialog").getByLabel(name, { exact: true });

/** The texts of a table's cells. */
export const cells = (page, label) =>
  page
    .locator(`table[aria-label="${label}"] tbody tr`)
    .evaluateAll((rows) => rows.map((row) => [...row.cells].map((cell) => cell.textContent)));

export const column = async (page, label, at) => (await cells(page, label)).map((row) => row[at]);

/** Commits the transaction that is previewed. */
export async function commit(page) {
  await button(page, "Commit").click();
  await page.getByText("Committed as transaction").waitFor();
}

/** Commits what is previewed, after `meanwhile` has made a change that the page has not yet seen. */
export async function commitAfter(page, meanwhile) {
  const held = new Promise((resolve) => page.route("**/transact?*", resolve, { times: 1 }));
  await button(page, "Commit").click();
  const route = await held;
  await meanwhile();
  await route.continue();
}

export async function addFilter(page, name, text) {
  await button(page, "Add filter").click();
  await page.getByLabel("Attribute").selectOption(name);
  await page.getByLabel("Value").fill(text);
  await button(page, "Apply").click();
}

/** The cells of the CSV file that the screen offers, with the header. */
export async function downloadCsv(page) {
  await button(page, "Download").click();
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "CSV").click()]);
  const text = readFileSync(await download.path(), "utf8");
  const rows = [[]];
  for (const [, quoted, bare, end] of text.matchAll(/(?:"((?:[^"]|"")*)"|([^",\r\n]*))(,|\r?\n)/gy)) {
    rows.at(-1).push(bare ?? quoted.replaceAll('""', '"'));
    if (end !== ",") rows.push([]);
  }
  return rows.slice(0, -1);
}

/** Waits until `read` returns the expected value. */
export async function eventually(read, expected) {
  for (const deadline = Date.now() + TIMEOUT_MS; ; await new Promise((resolve) => setTimeout(resolve, 50))) {
    try {
      return assert.deepEqual(await read(), expected);
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

export async function assertAccessible(page) {
  await page.evaluate(`window.axe || (() => { ${axe.source} })()`);
  await page.waitForFunction(() => document.getAnimations().every(({ playState }) => playState !== "running"));
  const { violations } = await page.evaluate(() => window.axe.run({ preload: false }));
  const found = violations.flatMap(({ id, nodes }) =>
    nodes.map(({ html, failureSummary }) => `${id}: ${html} ${failureSummary}`),
  );
  assert.deepEqual(found, [], page.url());
}

/** The parameters that show something on each screen, for an entity, a query and a transaction of a database. */
export const views = ({ db, e, table, q, data }) => [
  ["", {}],
  ["overview", { db }],
  ["data", { db, table }],
  ["entity", { db, e }],
  ["query", { db, q }],
  ["query", { db, q, view: "chart" }],
  ["query", { db, q, view: "plan" }],
  ["schema", { db }],
  ["schema", { db, table, view: "diagram" }],
  ["schema", { db, view: "functions" }],
  ["transactions", { db }],
  ["transactions", { db, from: 1, to: 2 }],
  ["transact", { db, data }],
  ["activity", { db }],
  ["cluster", { db }],
];

export async function shopViews(server) {
  const e = await server.query("sample-shop", '[:find ?e . :where [?e :product/name "Yirgacheffe"]]');
  const q = "[:find ?name ?price :where [?p :product/name ?name] [?p :product/price ?price]]";
  return views({ db: "sample-shop", e, table: "product", q, data: `[[:db/add ${e} :product/stock 1]]` });
}
