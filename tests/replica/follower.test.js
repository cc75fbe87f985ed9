// A page follows a store that `annals publish` writes, and that a web server on another origin serves.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { after, test } from "node:test";
import { attribute, connect } from "annalsdb";
import { preview } from "vite";
import { launch } from "./browser.js";
import { ANNALS, serveFiles, startDev } from "./launcher.mjs";

const ITEMS = 5000;

const { profile, annals, stop, terminate } = await startDev("shop-data");
after(stop);
const client = await connect({ profile });
const db = await client.createDatabase("shop");
await db.transact([attribute("item/name", "string", { unique: "identity" })]);
await db.transact(Array.from({ length: ITEMS }, (_, n) => ({ "item/name": `item ${n}` })));
await annals("publish", "shop", "published");

// It lets the browser cache every response, as a careless CDN does.
const files = await serveFiles("published", (response, { search }, content) => {
  if (search !== "?private") response.setHeader("Access-Control-Allow-Origin", "*");
  response.writeHead(content ? 200 : 404, { "Cache-Control": "max-age=3600" }).end(content);
});
const store = files.url;
const pages = await preview({ logLevel: "silent", preview: { host: "127.0.0.1", port: 0 } });
const browser = await launch("follower");
after(() => (client.close(), files.close(), Promise.all([pages.close(), browser.close()])));
const page = await browser.open(`${pages.resolvedUrls.local[0]}follower.html`);

test("a store on another origin needs the header that allows it", async () => {
  const failure = await page.evaluate((url) => window.followStore(url).catch(({ code, hint }) => [code, hint]), `${store}?private`);
  assert.equal(failure[0], "UNREACHABLE");
  assert.match(failure[1], /Access-Control-Allow-Origin/);
});

test("a subscription follows the store, and reads need no server", async (t) => {
  await page.evaluate(async (url) => {
    window.shop = await window.followStore(url, { database: "shop", pollMs: 100 });
    window.count = await window.shop.subscribe("[:find (count ?e) . :where [?e :item/name]]");
  }, store);
  assert.deepEqual(await page.evaluate("count.current.rows"), [ITEMS]);

  const follow = spawn(ANNALS, ["publish", "shop", "published", "--follow", "--every", "1s", "--profile", profile], { stdio: "ignore" });
  t.after(() => follow.kill());
  for (const added of [1, 2]) {
    await db.transact([{ "item/name": `new ${added}` }]);
    await page.waitForFunction(`count.current.rows[0] === ${ITEMS + added}`);
  }
  await terminate();
  const named = (name) => page.evaluate((name) => window.shop.pull("[:item/name]", ["item/name", name]), name);
  for (const name of ["item 4321", "new 2"]) assert.deepEqual((await named(name)).value, { "item/name": name });
});
