// The console behind nginx at a subpath, while servers fail.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { serveFiles, start } from "../../../tests/support/launcher.mjs";
import { button, cells, column, directory, eventually, open, shopViews, startServer, visit } from "./browser.js";

const server = await startServer("--sample", "--nodes", "3", "--peers", "2");
const { urls } = JSON.parse(readFileSync(join(dirname(server.profile), "web.json"), "utf8"));
const { port, close } = await serveFiles(directory, () => {});
close();
const proxied = { url: `http://127.0.0.1:${port}/tools/db`, key: server.key };
writeFileSync(
  join(directory, "nginx.conf"),
  `daemon off; master_process off; pid nginx.pid; error_log stderr notice; events {}
   http {
     access_log off;
     client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
     upstream annals { ${urls.map((url) => `server ${new URL(url).host};`).join(" ")} }
     server { listen 127.0.0.1:${port}; location /tools/db/ { proxy_pass http://annals/; proxy_http_version 1.1; } }
   }`,
);
const startProxy = () => start("nginx", ["-p", directory, "-c", "nginx.conf", "-e", "stderr"], /getrlimit/);
let proxy = await startProxy();
after(() => proxy.stop());

/** The process ids of the transactors or of the peer servers. */
async function processes(kind) {
  const status = await server.annals("status", "--format", "json");
  return JSON.parse(status)[kind].map(({ pid }) => pid);
}

test("a lost connection is shown, and the screen recovers", async () => {
  const page = await open(proxied);
  await page.goto(`${proxied.url}/console#/data?db=sample&table=label`);
  await eventually(async () => (await cells(page, "Rows")).length, 4);
  await proxy.stop();
  await page.getByText("Disconnected.").waitFor();
  assert.equal((await cells(page, "Rows")).length, 4);
  await server.transact("sample", '[{:label/name "Night Owl"}]');
  proxy = await startProxy();
  await eventually(async () => (await column(page, "Rows", 1)).at(-1), "Night Owl");
  await page.getByRole("alert").waitFor({ state: "detached" });
});

test("every screen works while a peer server is killed, and the cluster screen without transactors", async () => {
  const [peers, transactors] = [await processes("peers"), await processes("members")];
  const all = await shopViews(server);
  const page = await open(proxied);
  await visit(page, "cluster");
  assert.deepEqual((await column(page, "Transactors", 1)).sort(), ["follower", "follower", "leader"]);
  assert.deepEqual(await column(page, "Peer servers", 0), ["peer-1", "peer-2"]);
  await visit(page, "query", { db: "sample", q: "[:find ?n :where [(range 250) [?n ...]] [_ :label/name]]" });
  process.kill(peers[1], "SIGKILL");
  await button(page, "Next page").click();
  await eventually(async () => (await column(page, "Results", 0))[0], "100");
  for (const [screen, parameters] of all) {
    await visit(page, screen, parameters);
    assert.deepEqual(await page.getByRole("alert").allTextContents(), [], page.url());
  }

  try {
    for (const pid of transactors) process.kill(pid, "SIGSTOP");
    await page.getByText("No transactor reported its status").waitFor();
    assert.deepEqual(await column(page, "Transactors", 1), ["unreachable", "unreachable", "unreachable"]);
  } finally {
    for (const pid of transactors) process.kill(pid, "SIGCONT");
  }
  await page.getByText("3 of 3").waitFor();
});

test("without a majority, the cluster screen names no leader and warns that commits are impossible", async () => {
  const page = await open(proxied);
  await visit(page, "cluster");
  await eventually(async () => (await column(page, "Transactors", 1)).sort(), ["follower", "follower", "leader"]);
  const roles = await column(page, "Transactors", 1);
  const followers = (await processes("members")).filter((_, at) => roles[at] === "follower");
  const warning = page.getByText("Commits are impossible.");
  try {
    process.kill(followers[0], "SIGSTOP");
    await page.getByText("2 of 3").waitFor();
    assert.equal(await warning.count(), 0);
    process.kill(followers[1], "SIGSTOP");
    await warning.waitFor();
    assert.equal(await page.getByText(/^(Transactor \d|leader)$/).count(), 0);
  } finally {
    for (const pid of followers) process.kill(pid, "SIGCONT");
  }
  await page.getByText(/^Transactor \d$/).waitFor();
  assert.equal(await warning.count(), 0);
});

test("learners that cannot be reached do not count toward a majority", async () => {
  const page = await open(proxied);
  await page.route("**/v1/status", async (route) => {
    const status = await (await route.fetch()).json();
    const learner = { ...status.transactors[0], role: null, voter: false, reachable: false };
    status.transactors.push(...["4", "5", "6"].map((id) => ({ ...learner, id })));
    await route.fulfill({ json: status });
  });
  await visit(page, "cluster");
  await page.getByText("3 of 6").waitFor();
  await page.getByText(/^Transactor \d$/).waitFor();
  assert.equal(await page.getByText("Commits are impossible.").count(), 0);
  await page.unrouteAll({ behavior: "wait" });
});

test("once a server rejects its clients for lack of a majority, the cluster screen warns, and later recovers", async () => {
  const cluster = await startServer("--nodes", "3", "--set", "peer-server.auth.stale_after_ms=10000");
  const { members } = JSON.parse(await cluster.annals("status", "--format", "json"));
  const page = await open(cluster);
  await visit(page, "cluster");
  const [leader, warning] = [page.getByText(/^Transactor \d$/), page.getByText("Commits are impossible.")];
  await leader.waitFor();
  try {
    for (const { pid } of members) process.kill(pid, "SIGSTOP");
    await page.getByText("This server has no contact with a majority of the transactors.").waitFor();
    assert.deepEqual([await warning.count(), await leader.count()], [1, 0]);
  } finally {
    for (const { pid } of members) process.kill(pid, "SIGCONT");
  }
  await leader.waitFor();
  await warning.waitFor({ state: "detached" });
});
