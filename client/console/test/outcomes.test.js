// Writes whose response is lost or replaced by a proxy: docs/contract.md, "Unknown outcomes".
import assert from "node:assert/strict";
import { test } from "node:test";
import { attribute, button, open, startServer, visit } from "./browser.js";

const server = await startServer("--memory");
const SCHEMA = `[${attribute("note/text", "string", ":db/unique :db.unique/value")}]`;
const NOTE = '[{:note/text "once"}]';
const problem = (status, json) => ({ status, contentType: "application/problem+json", json });
const errorPage = (status) => ({ status, contentType: "text/html", body: `<h1>${status}</h1>` });
const passThen = (response) => async (route) => (await route.fetch(), route.fulfill(response));

/** Clicks Commit, and handles the attempts in turn. Later ones reach the server. Returns a growing list of them. */
async function commitThrough(page, db, ...handlers) {
  await server.create(db, SCHEMA);
  await visit(page, "transact", { db, data: NOTE });
  const attempts = [];
  await page.unrouteAll();
  await page.route("**/transactions/*", (route) => route.abort());
  await page.route("**/transact?*", (route) => {
    const request = route.request();
    attempts.push([request.headers()["idempotency-key"], new URL(request.url()).searchParams.has("resent")]);
    return handlers.shift()?.(route) ?? route.continue();
  });
  await button(page, "Commit").click();
  return attempts;
}

test("a response that is not from the server leaves the outcome open, and the id is resent", async () => {
  const page = await open(server);
  const responses = [
    ...[200, 400, 403, 404, 409, 413, 429, 500, 504].map(errorPage),
    problem(409, { type: "about:blank", code: "TX_CONFLICT", detail: "from a gateway" }),
    { status: 200, json: {} },
  ];
  for (const [at, response] of responses.entries()) {
    const retry = (route) => route.fulfill(response);
    const retries = response.body && response.status === 200 ? [retry, retry] : [];
    const attempts = await commitThrough(page, `replaced-${at}`, passThen(response), ...retries);
    await page.getByText("UNKNOWN_OUTCOME").waitFor();
    await button(page, "Send again").click();
    await page.getByText("already been committed as transaction 2").waitFor();
    assert.deepEqual(
      attempts,
      attempts.map((_, number) => [attempts[0][0], number > 0]),
    );
  }
});

test("after an unanswered attempt, an error that is not final decides nothing", async () => {
  const page = await open(server);
  const conflict = problem(409, { type: "urn:annals:error:TX_CONFLICT", code: "TX_CONFLICT", detail: "changed" });
  const attempts = await commitThrough(page, "open", passThen(errorPage(502)), (route) => route.fulfill(conflict));
  await page.getByText("has not been confirmed").waitFor();
  assert.equal(attempts.length, 2);
});

test("a retry is rejected with its real code, and a late first attempt does not commit", async () => {
  const page = await open(server);
  let late;
  await commitThrough(page, "late", async (route) => {
    late = route.request();
    await server.transact("late", NOTE);
    await route.fulfill(errorPage(503));
  });
  await page
    .getByText(/UNIQUE_CONFLICT|Nothing was committed/)
    .first()
    .waitFor();
  assert.equal(await page.getByText("has not been confirmed").count(), 0);
  await server.transact("late", '[[:db/retractEntity [:note/text "once"]]]');
  const response = await fetch(late.url(), { method: "POST", headers: late.headers(), body: late.postData() });
  const { code, details } = await response.json();
  assert.deepEqual([code, details.cause, details.final], ["TX_CONFLICT", "interrupted", "true"]);
});

test("a proxy's error does not hide that a database was created", async () => {
  const page = await open(server);
  await page.route("**/databases/created", passThen(errorPage(403)), { times: 1 });
  await button(page, "New database").click();
  await page.getByLabel("Name", { exact: true }).fill("created");
  await page.keyboard.press("Enter");
  await page.getByText("UNKNOWN_OUTCOME").waitFor();
});
