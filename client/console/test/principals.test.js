// What a tab keeps and for whom: across principals, a provider's key rotation, and full storage.
import assert from "node:assert/strict";
import { generateKeyPairSync, sign } from "node:crypto";
import { after, test } from "node:test";
import { serveFiles } from "../../../tests/support/launcher.mjs";
import {
  attribute,
  button,
  column,
  commit,
  directory,
  eventually,
  input,
  link,
  open,
  settled,
  signIn,
  startServer,
  visit,
} from "./browser.js";

/** An identity provider with a discovery document. It publishes only its current signing key. */
async function startProvider() {
  const paths = [];
  let key;
  const rotate = () => (key = { kid: crypto.randomUUID(), ...generateKeyPairSync("ed25519") });
  rotate();
  const { url, close } = await serveFiles(directory, (response, { pathname }) => {
    const documents = {
      "/realm/.well-known/openid-configuration": { issuer, jwks_uri: `${url}/signing-keys` },
      "/signing-keys": { keys: [{ ...key.publicKey.export({ format: "jwk" }), kid: key.kid }] },
    };
    paths.push(pathname);
    response.writeHead(pathname in documents ? 200 : 404, { "Content-Type": "application/json" });
    response.end(JSON.stringify(documents[pathname]));
  });
  after(close);
  const issuer = `${url}/realm`;
  const token = (sub) => {
    const claims = { iss: issuer, aud: "annals", sub, exp: Math.floor(Date.now() / 1000) + 3600 };
    const parts = [{ alg: "EdDSA", kid: key.kid }, claims];
    const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${signed}.${sign(null, Buffer.from(signed), key.privateKey).toString("base64url")}`;
  };
  return { issuer, paths, token, rotate };
}

const provider = await startProvider();
const settings = [`issuer=${provider.issuer}`, "audience=annals", "refresh_ms=1000"];
const server = await startServer("--memory", ...settings.map((setting) => `--set=jwt.${setting}`));
await server.annals(
  "access",
  "grant",
  "create",
  "users",
  "--principal",
  "jwt:*",
  "--role",
  "writer",
  "--database",
  "*",
);
const NOTES = `[${attribute("note/text", "string")}]`;

const editor = (page, name) => page.getByRole("textbox", { name });

async function signInAs(page, user) {
  await signIn(page, provider.token(user));
  await page.getByText(`jwt:${user}`).filter({ visible: true }).waitFor();
}

async function openAs(user) {
  const page = await open({ url: server.url });
  await signInAs(page, user);
  return page;
}

/** Uses up the quota of both storage areas. */
const fillStorage = (page) =>
  page.evaluate(() => {
    for (const area of [localStorage, sessionStorage]) {
      for (let size = 1 << 22; size >= 1;) {
        try {
          area.setItem(String(area.length), "x".repeat(size));
        } catch {
          size >>= 1;
        }
      }
    }
  });

test("a provider's keys are discovered, and after their rotation the same user continues a draft", async () => {
  await server.create("rotated", NOTES);
  const page = await openAs("ann");
  assert.deepEqual(provider.paths.slice(0, 2), ["/realm/.well-known/openid-configuration", "/signing-keys"]);
  await visit(page, "transact", { db: "rotated" });
  await editor(page, "Transaction").fill('[{:note/text "draft"}]');
  provider.rotate();
  await page.getByText("The JWT is signed with an unknown key").filter({ visible: true }).waitFor();
  await signInAs(page, "ann");
  await commit(page);
  assert.deepEqual(await server.query("rotated", "[:find [?text ...] :where [_ :note/text ?text]]"), ["draft"]);
});

test("the next user of a tab gets no draft, form, address or unconfirmed transaction of the former one", async () => {
  const db = "shared";
  await server.create(db, NOTES);
  const page = await openAs("ann");
  await visit(page, "query", { db });
  await editor(page, "Query").fill("[:find ?secret");
  await visit(page, "data", { db });
  await button(page, "Add row").click();
  await input(page, "text").fill("secret");
  await button(page, "Preview").click();
  await page.route("**/transact?*", (route) => route.abort());
  await button(page, "Commit").click();
  await page.getByText("has not been confirmed").waitFor();
  await editor(page, "Transaction").fill('[{:note/text "another secret"}]');
  await page.unrouteAll();

  provider.rotate();
  await signInAs(page, "bob");
  const assertNothingLeaks = async () => {
    await settled(page);
    assert.doesNotMatch(page.url(), /secret/);
    assert.equal(
      await page
        .getByText(/secret|not been confirmed/)
        .or(page.getByRole("dialog"))
        .count(),
      0,
      page.url(),
    );
  };
  for (let steps = 0; steps < 3; steps++) {
    await page.getByRole("heading", { name: "Databases" }).waitFor();
    await assertNothingLeaks();
    await page.goBack();
  }
  for (const screen of ["transact", "query", "data"]) {
    await visit(page, screen, { db });
    await assertNothingLeaks();
  }

  provider.rotate();
  await signInAs(page, "ann");
  await visit(page, "query", { db });
  await eventually(() => editor(page, "Query").textContent(), "[:find ?secret");
  await link(page, "Transact").click();
  await button(page, "Send again").click();
  await page.getByText("committed as transaction 2").waitFor();
  assert.equal(await editor(page, "Transaction").textContent(), '[{:note/text "another secret"}]');
});

test("a transaction in flight is not retried with the credential of the next user", async () => {
  await server.create("flight", NOTES);
  const page = await openAs("ann");
  await visit(page, "transact", { db: "flight", data: '[{:note/text "of Ann"}]' });
  const held = new Promise((resolve) => page.route("**/transact?*", resolve, { times: 1 }));
  await button(page, "Commit").click();
  const route = await held;
  provider.rotate();
  await signInAs(page, "bob");
  const [retry] = await Promise.all([page.waitForResponse("**/transact?*"), route.abort()]);
  assert.deepEqual([retry.status(), (await server.api("databases/flight")).t], [401, 1]);
});

test("a form whose preview is still loading does not open it for the next user", async () => {
  await server.create("slow", NOTES);
  const page = await openAs("ann");
  await visit(page, "data", { db: "slow" });
  await button(page, "Add row").click();
  await input(page, "text").fill("secret");
  const held = new Promise((resolve) => page.route("**/speculate?*", resolve, { times: 1 }));
  await button(page, "Preview").click();
  const route = await held;
  const response = await route.fetch();
  provider.rotate();
  await signInAs(page, "bob");
  await route.fulfill({ response });
  await assert.rejects(page.waitForURL(/secret/, { timeout: 2000 }), { name: "TimeoutError" });
});

test("saved queries belong to their principal, who also keeps those of 0.3.0", async () => {
  const db = "library";
  await server.create(db, NOTES);
  const page = await openAs("ann");
  await page.evaluate(() => localStorage.setItem("annals.queries.library", '[["older", {"q": "[]"}]]'));
  const openSaved = async () => {
    await visit(page, "query", { db, q: '[:find ?e :where [?e :note/text "secret"]]' });
    await button(page, "Saved queries").click();
    await button(page, "Save").waitFor();
  };
  const saved = () => page.getByRole("dialog").getByRole("link").allTextContents();
  await openSaved();
  await page.getByLabel("Name", { exact: true }).fill("mine");
  await button(page, "Save").click();
  await eventually(saved, ["mine", "older"]);
  await button(page, "Close").click();
  provider.rotate();
  await signInAs(page, "bob");
  await openSaved();
  assert.deepEqual(await saved(), []);
});

test("with full storage, input lasts until a reload, and the console claims to have saved nothing", async () => {
  const db = "full";
  await server.create(db, NOTES);
  const page = await open(server);
  await visit(page, "query", { db });
  await editor(page, "Query").fill("[:find ?old");
  await fillStorage(page);
  const q = `[:find ?text :where [_ :note/text ?text]] ; ${"longer than the old one ".repeat(20)}`;
  await editor(page, "Query").fill(q);
  await page.getByText("A reload loses your input").waitFor();
  await button(page, "Saved queries").click();
  await page.getByLabel("Name", { exact: true }).fill("mine");
  await button(page, "Save").click();
  await page.getByText("Nothing was saved").waitFor();
  assert.equal(await link(page, "mine").count(), 0);
  await button(page, "Close").click();

  await link(page, "Data").click();
  await button(page, "Add row").click();
  await input(page, "text").fill("kept");
  await button(page, "Preview").click();
  await page.getByText("1 change").waitFor();
  await page.goBack();
  await button(page, "Preview").click();
  await commit(page);
  await link(page, "Query").click();
  await button(page, "Run").click();
  await eventually(() => column(page, "Results", 0), ["kept"]);

  await link(page, "Query").click();
  await page.reload();
  await page.getByText("Start from an example").waitFor();
  await editor(page, "Query").waitFor();
  assert.equal(await page.getByText("?old").count(), 0, "an outdated draft does not return");
});
