// The packed library in a new Vite project without a configuration. `check full` runs this.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { startServer } from "annalsdb/testing";
import { chromium } from "playwright-core";
import { build, createServer, preview } from "vite";
import { createServer as createServer7 } from "vite7";
import { attach } from "./launcher.mjs";

const server = await startServer();
after(() => server.close());
const { url: target, key } = attach(server.profile);
const browser = await chromium.launch({ executablePath: process.env.CHROMIUM });
after(() => browser.close());

const proxy = { "/v1": { target, ws: true, rewriteWsOrigin: true, changeOrigin: true } };
const address = { host: "127.0.0.1", port: 0, proxy };
// Each version must pre-bundle the package itself.
const development = { logLevel: "error", server: address, optimizeDeps: { force: true } };
const SITES = {
  dev: async () => (await createServer(development)).listen(),
  dev7: async () => (await createServer7(development)).listen(),
  build: async () => (await build({ logLevel: "error" })) && preview({ logLevel: "error", preview: address }),
};

for (const [database, serve] of Object.entries(SITES)) {
  test(`vite ${database}: two tabs find the engine, share a store, and hand over the connection`, async (t) => {
    await server.client.createDatabase(database);
    const [site, context, errors] = [await serve(), await browser.newContext(), []];
    t.after(() => context.close().then(() => site.close()));
    const open = async (note) => {
      const page = (await context.newPage()).on("pageerror", (error) => errors.push(error.message));
      await page.goto(`${site.resolvedUrls.local[0]}?${new URLSearchParams({ url: "/", database, token: key, note })}`);
      return page;
    };
    const shows = (page, text) => page.getByText(text, { exact: true }).waitFor().catch(async () => {
      assert.fail(`expected "${text}", found "${await page.textContent("output")}" and the errors [${errors}]`);
    });
    const first = await open("a");
    await shows(first, "a 0 owner");
    const second = await open("b");
    await Promise.all([shows(first, "a,b 0 owner"), shows(second, "a,b 0 reader")]);
    await first.close();
    await shows(await open("c"), "a,b,c 0 reader");
    await shows(second, "a,b,c 0 owner");
    assert.deepEqual(errors, []);
  });
}
