// Loading the engine from a web server.
import assert from "node:assert/strict";
import { test } from "node:test";
import { serveFiles } from "../../../tests/support/launcher.mjs";
import { memoryStore, openReplica } from "../dist/index.js";

test("a page in place of the engine is named, with the remedy", async (t) => {
  const site = await serveFiles(".", (response) => response.writeHead(200, { "Content-Type": "text/html" }).end("<!doctype html>"));
  t.after(site.close);
  const options = { url: site.url, database: "any", store: memoryStore(), wasm: `${site.url}/annals.wasm` };
  await assert.rejects(openReplica(options), { code: "CONFIG", message: /annals\.wasm responded with an HTML page/, hint: /\?url/ });
});
