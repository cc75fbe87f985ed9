// The packed library in Chromium. `check full` runs this in a new project, with the manual's page as quickstart.tsx.
import assert from "node:assert/strict";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { brotliCompressSync } from "node:zlib";
import { fromBinary } from "@bufbuild/protobuf";
import { Edn, add, attribute, connect, lookup, retract } from "annalsdb";
import { chromium } from "playwright-core";
import { build } from "vite";
import { LiveRequestSchema } from "./node_modules/annalsdb/dist/generated/annals/v1/live_pb.js";
import { TOKEN_SECONDS, servePage, startAnnals } from "./servers.js";

const MAX_BUNDLE_BYTES = 40_000;
/** The server accepts a JWT for this long after its expiry. */
const LEEWAY_SECONDS = 30;
const READ = `[{:db/ident :app/read? :db/fn {:params [?e ?sub]
  :where [(or-join [?e ?sub] [?e :list/member ?sub] (and [?e :todo/list ?list] [?list :list/member ?sub]))]}}]`;

// StrictMode repeats effects only in a development build of React.
await build({ logLevel: "error", define: { "process.env.NODE_ENV": '"development"' } });
let server = await startAnnals();
after(() => server.stop());
const client = await connect({ profile: ".annals/profile.toml" });
after(() => client.close());
const db = await client.createDatabase("todos");
await db.transact([
  attribute("list/name", "string", { unique: "identity" }),
  attribute("list/member", "string", { many: true }),
  attribute("list/people", "long"),
  attribute("todo/list", "ref"),
  attribute("todo/title", "string"),
]);
await db.transact(new Edn(READ));
await db.transact([
  { "list/name": "home", "list/member": ["ana", "bob"], "list/people": 2 },
  { "list/name": "work", "list/member": ["bob"] },
]);
await db.transact([{ "todo/title": "report", "todo/list": lookup("list/name", "work") }]);
const policy = ["--database", "*", "--read-policy", "(app/read? ?e ?claim/sub)"];
await server.annals("access", "grant", "create", "users", "--principal", "jwt:*", "--role", "writer", ...policy);

const site = await servePage("dist");
after(() => site.close());
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
after(() => browser.close());
const [ana, bob] = await Promise.all(["ana", "bob"].map((user) => open(`${site.url}/?user=${user}&url=${server.url}`)));
const firstTokenEnd = Date.now() + (TOKEN_SECONDS + LEEWAY_SECONDS) * 1000;

/** Opens a page in a context of its own, and records its errors and the requests on each of its sockets. */
async function open(url) {
  const page = Object.assign(await browser.newPage(), { sockets: [], problems: [] });
  page.on("pageerror", (error) => page.problems.push(error.message));
  page.on("console", (line) => {
    if (line.type() === "error" && !/WebSocket|ERR_INTERNET/.test(line.text())) page.problems.push(line.text());
  });
  page.on("websocket", (socket) => {
    const requests = [];
    page.sockets.push(requests);
    socket.on("framesent", ({ payload }) => requests.push(fromBinary(LiveRequestSchema, payload)));
  });
  await page.goto(url);
  return page;
}

/** Waits until the elements have these texts. */
async function shows(page, selector, ...expected) {
  const matches = ([all, texts]) => `${[...document.querySelectorAll(all)].map((x) => x.textContent).sort()}` === texts;
  await page.waitForFunction(matches, [selector, `${expected}`]).catch(async () => {
    assert.fail(`${selector} is [${await page.locator(selector).allTextContents()}], not [${expected}]; ${page.problems}`);
  });
}

async function enter(page, title) {
  await page.fill("#title", title);
  await page.press("#title", "Enter");
}

test("hooks with equal arguments share one subscription, also under StrictMode", async () => {
  await shows(ana, "#counts", "0 0 0");
  await shows(ana, "#state", "connected");
  assert.equal(ana.sockets.flat().flatMap(({ subscribe }) => subscribe).length, 4);
});

test("two pages stay in sync, and unchanged rows do not render again", async () => {
  await enter(ana, "milk");
  for (const page of [ana, bob]) await shows(page, "li", "milk");
  const commits = await bob.evaluate("observed.commits.milk");
  await enter(bob, "tea");
  for (const page of [ana, bob]) await shows(page, "li", "milk", "tea");
  await shows(ana, "#counts", "2 2 2");
  assert.equal(await bob.evaluate("observed.commits.milk"), commits);
});

test("the policy applies to changing inputs, to writes and to changed rights", async () => {
  for (const page of [ana, bob]) await page.fill("#list", "work");
  await shows(bob, "li", "report");
  await shows(ana, "#counts", "0 0 0");
  await enter(ana, "intrusion");
  await shows(ana, "#outcome", "NOT_AN_ENTITY");
  await db.transact([add(["list/name", "work"], "list/member", "ana")]);
  await shows(ana, "li", "report");
  await db.transact([retract(["list/name", "work"], "list/member", "ana")]);
  await shows(ana, "li");
  assert.equal(ana.sockets.flat().flatMap(({ unsubscribe }) => unsubscribe).length, 3);
  for (const page of [ana, bob]) await page.fill("#list", "home");
});

test("a hook reports the error of its query, and recovers", async () => {
  for (const [people, expected] of [[0, "DIVISION_BY_ZERO"], [3, "4"]]) {
    await db.transact([{ "list/name": "home", "list/people": people }]);
    await shows(ana, "#share", expected);
  }
});

test("the browser entry point is small", async (t) => {
  await writeFile("size.js", 'import * as all from "annalsdb/browser"; globalThis.all = all;');
  const { output } = await build({ logLevel: "warn", build: { write: false, rollupOptions: { input: "size.js" } } });
  const bytes = brotliCompressSync(output[0].code).length;
  t.diagnostic(`${bytes} bytes with Brotli`);
  assert.deepEqual(output[0].moduleIds.filter((id) => /grpc|toml|external|node:/.test(id)), []);
  assert.ok(output.length === 1 && bytes <= MAX_BUNDLE_BYTES, `${bytes} bytes`);
});

test("the quick start of the manual works", async (t) => {
  await client.createDatabase("chat").then((chat) => chat.transact([attribute("message/text", "string")]));
  const [key] = /annals_\S+/.exec(await server.annals("access", "key", "create", "web", "--role", "writer", "--database", "chat"));
  const source = await readFile("quickstart.tsx", "utf8");
  await mkdir("quickstart");
  await writeFile("quickstart/app.tsx", source.replace("http://127.0.0.1:7090", server.url));
  await writeFile("quickstart/index.html", await readFile("index.html"));
  await writeFile("quickstart/.env.local", `VITE_ANNALS_KEY=${key}`);
  await build({ root: "quickstart", logLevel: "warn" });
  const chat = await servePage("quickstart/dist");
  t.after(() => chat.close());
  const pages = [await open(chat.url), await open(chat.url)];
  await pages[0].fill("input", "hello");
  await pages[0].press("input", "Enter");
  for (const page of pages) await shows(page, "li", "hello").finally(() => page.close());
});

test("a socket outlives its first token", async () => {
  await setTimeout(firstTokenEnd + 1000 - Date.now());
  await enter(ana, "bread");
  await shows(bob, "li", "bread", "milk", "tea");
  assert.deepEqual([ana.sockets.length, bob.sockets.length], [1, 1]);
});

test("pages keep their rows during a restart of the server, and then commit what was entered", async () => {
  const commits = await bob.evaluate("observed.commits.milk");
  await server.stop();
  await shows(ana, "#state", "reconnecting");
  await shows(ana, "li", "bread", "milk", "tea");
  await enter(ana, "salt");
  server = await startAnnals(new URL(server.url).host);
  await shows(ana, "#outcome", "added salt");
  for (const page of [ana, bob]) await shows(page, "li", "bread", "milk", "salt", "tea");
  assert.equal(await bob.evaluate("observed.commits.milk"), commits);
});

test("a page reconnects when it comes online", async () => {
  const sockets = bob.sockets.length;
  await bob.context().setOffline(true);
  await enter(ana, "wine");
  await shows(ana, "#outcome", "added wine");
  await Promise.all([bob.waitForEvent("websocket", { timeout: 5000 }), bob.context().setOffline(false)]);
  await shows(bob, "li", "bread", "milk", "salt", "tea", "wine");
  assert.ok(bob.sockets.length > sockets);
});

test("no render mixed two bases, and no page logged an error", async () => {
  for (const page of [ana, bob]) assert.deepEqual([await page.evaluate("observed.torn"), page.problems], [0, []]);
});
