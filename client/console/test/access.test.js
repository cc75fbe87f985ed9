// Signing in, and every screen with fewer rights than an admin has.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFileSync } from "node:fs";
import { test } from "node:test";
import {
  attribute,
  button,
  column,
  directory,
  eventually,
  newTab,
  input,
  open,
  shopViews,
  signIn,
  startServer,
  views,
  visit,
} from "./browser.js";

const server = await startServer("--memory", "--sample");
const { createKey } = server;

test("a reader sees every screen, and why it cannot write", async () => {
  const page = await open({ url: server.url });
  await signIn(page, "wrong é");
  await page.getByRole("alert").waitFor();
  await signIn(page, ` ${await createKey("reader", "--role", "reader", "--database", "sample-*")} `);
  await eventually(() => page.locator(".tile strong").allTextContents(), ["sample-shop"]);
  assert.ok(await button(page, "New database").isDisabled());
  for (const [screen, parameters] of await shopViews(server)) {
    await visit(page, screen, parameters);
    assert.deepEqual(await page.locator("[role=alert], .warning").allTextContents(), [], page.url());
    if (screen !== "transact") continue;
    await page.getByText("This needs the role writer for sample-shop").waitFor();
    assert.ok(await button(page, "Commit").isDisabled());
  }
  await visit(page, "data", { db: "sample" });
  await page.getByText("ROLE_MISSING").waitFor();
});

test("under a policy, every screen works and none receives a hidden fact", async () => {
  const schema = [attribute("doc/tenant", "string"), attribute("doc/title", "string"), attribute("doc/link", "ref")];
  const predicate = "{:db/ident :doc/of? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}";
  const documents = `[{:db/id "a" :doc/tenant "acme" :doc/title "Anvils"} {:doc/tenant "globex" :doc/title "Secret" :doc/link "a"}]`;
  await server.create("docs", `[${schema.join(" ")} ${predicate}]`, documents);
  const key = await createKey("acme", "--role", "writer", "--database", "docs", "--read-policy", '(doc/of? ?e "acme")');
  const find = (title) => server.query("docs", `[:find ?e . :where [?e :doc/title "${title}"]]`);
  const [e, hidden] = [await find("Anvils"), await find("Secret")];
  const page = await open({ url: server.url, key });
  const bodies = [];
  page.on("response", (response) => response.url().includes("/v1/") && bodies.push(response.text().catch(() => "")));
  const q = "[:find ?title (count ?e) :where [?e :doc/title ?title]]";
  const all = views({ db: "docs", e, table: "doc", q, data: `[[:db/add ${e} :doc/title "Axes"]]` });
  for (const [screen, parameters] of [...all, ["entity", { db: "docs", e: hidden }]]) {
    await visit(page, screen, parameters);
    assert.deepEqual(await page.locator("[role=alert], .warning").allTextContents(), [], page.url());
    if (parameters.view === "plan") await page.getByText("Plans are not available under a policy").waitFor();
    if (screen === "data") assert.deepEqual(await column(page, "Rows", 1), ["Anvils"]);
  }
  const received = (await Promise.all(bodies)).join("\n");
  assert.ok(received.includes("Anvils"));
  assert.doesNotMatch(received, /Secret|globex/);
  await visit(page, "transact", { db: "docs", data: '[{:doc/tenant "globex"}]' });
  await page.getByText("POLICY_DENIED").waitFor();
});

test("a revoked key asks for another, and no result stays visible", async () => {
  const page = await open({ url: server.url, key: await createKey("first", "--role", "reader", "--database", "*") });
  await visit(page, "query", { db: "sample", q: "[:find ?n :where [_ :label/name ?n]]" });
  await server.annals("access", "key", "revoke", "first");
  await button(page, "Sign in").waitFor();
  assert.ok(!(await page.getByText("Blue Kite").isVisible()));
  await page.context().setOffline(true);
  await signIn(page, "garbage");
  await page.getByText("The server did not respond").filter({ visible: true }).waitFor();
  assert.ok(!(await page.getByText("Blue Kite").isVisible()));
  await page.context().setOffline(false);
  await signIn(page, server.key);
  await page.getByText("admin-pair:dev").waitFor();
  await button(page, "Sign out").click();
  await button(page, "Sign in").waitFor();
  assert.deepEqual(await page.evaluate(() => [sessionStorage.length, document.cookie, location.hash]), [0, "", "#/"]);
});

test("a link in a new tab needs no key, and signing out ends every tab", async () => {
  const page = await open(server);
  await button(page, "Sign out").waitFor();
  const other = await newTab(page.context(), server.url);
  await other.goto(`${server.url}/console/#/data?db=sample&table=label`);
  await eventually(async () => (await column(other, "Rows", 1)).length, 4);
  await button(other, "Sign out").click();
  for (const tab of [page, other]) {
    await button(tab, "Sign in").waitFor();
    assert.deepEqual(await tab.evaluate(() => [sessionStorage.length, localStorage.length]), [0, 0]);
  }
});

test("a tab that was on another page during a sign-out is signed out too", async () => {
  const page = await open(server);
  const other = await newTab(page.context(), server.url);
  await other.goto(`${server.url}/console/`);
  await button(other, "Sign out").waitFor();
  await other.goto(`${server.url}/console/licenses.txt`);
  await button(page, "Sign out").click();
  await button(page, "Sign in").waitFor();
  await other.goBack();
  await other.getByRole("button", { name: /^Sign (in|out)$/ }).waitFor();
  assert.deepEqual([await button(other, "Sign in").count(), await other.evaluate(() => sessionStorage.length)], [1, 0]);
});

test("an open edit survives the renewal of a key", async () => {
  const page = await open(server);
  const [, entity] = (await shopViews(server)).find(([screen]) => screen === "entity");
  await visit(page, "entity", entity);
  await button(page, "Edit :product/stock").click();
  await input(page, "stock").fill("123");
  await page.route("**/v1/databases/*", (route) => route.fulfill({ status: 401 }), { times: 1 });
  await signIn(page, server.key);
  assert.equal(await input(page, "stock").inputValue(), "123");
});

test("a JWT signs in from the form, and without it if a proxy adds the header", async () => {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const [file, iss] = [`${directory}/keys.json`, "https://issuer.example"];
  writeFileSync(file, JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "1" }] }));
  const settings = [`issuer=${iss}`, "audience=annals", `jwks_file=${file}`].map((setting) => `--set=jwt.${setting}`);
  const { url, annals } = await startServer("--memory", "--sample", ...settings);
  await annals("access", "grant", "create", "users", "--principal", "jwt:*", "--role", "reader", "--database", "*");
  const parts = [
    { alg: "EdDSA", kid: "1" },
    { iss, aud: "annals", sub: "user", exp: Math.floor(Date.now() / 1000) + 600 },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const token = `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;

  const typed = await open({ url });
  await signIn(typed, token);
  for (const page of [typed, await open({ url }, { extraHTTPHeaders: { Authorization: `Bearer ${token}` } })]) {
    await page.getByText("jwt:user").waitFor();
    await visit(page, "data", { db: "sample", table: "label" });
    assert.equal((await column(page, "Rows", 1)).length, 4);
  }
});

test("without authentication, there is no form", async () => {
  const page = await open({ url: (await startServer("--memory", "--no-auth")).url });
  await page.getByText("No databases yet").waitFor();
  assert.ok(await button(page, "New database").isEnabled());
});
