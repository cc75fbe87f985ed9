// Follows docs/replica.md in an empty folder. Only the ports differ, so that it can run next to other servers.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { renameSync } from "node:fs";
import { mkdtemp, readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { IS_REPEATED, launch } from "./browser.js";
import { ANNALS, env } from "./launcher.mjs";
import { background } from "./servers.js";

const { ROOT } = process.env;
const [mainPort, webPort, pagePort] = await freePorts(3);
const guide = (await readFile(`${ROOT}/docs/replica.md`, "utf8"))
  .replace(/^## In Node\.js\n.*?(?=^## )/ms, "") // client/replica/check runs this section.
  .replaceAll("/path/to/annals", ROOT).replaceAll("7090", webPort).replaceAll("5173", pagePort);
const blocks = (language) => [...guide.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)\n\`\`\`$`, "gms"))].map(([, code]) => code);
const [serve, setUp, startPage] = blocks("sh");

const folder = await mkdtemp(join(tmpdir(), "guide-"));
// A repeated round takes over the packages that the first has installed.
const modules = resolve("../guide-modules");
const npm = IS_REPEATED ? `npm() { [ -d node_modules ] || mv "${modules}" node_modules; }` : "";
const shell = (script) => ["-ec", `annals() { "${ANNALS}" "$@"; }\n${npm}\n${script}`];
const run = (script, cwd = folder) => execFileSync("bash", shell(script), { cwd, env, encoding: "utf8" });
const startAnnals = () =>
  background("bash", shell(`${serve} --listen 127.0.0.1:${mainPort} --web 127.0.0.1:${webPort}`), { cwd: folder, env }, /annals is ready/);

const server = await startAnnals();
run(setUp);
const web = join(folder, "web");
process.on("exit", () => renameSync(join(web, "node_modules"), modules));
await writeFile(join(web, "app.tsx"), blocks("tsx")[0]);
await background("bash", shell(`${startPage} --port ${pagePort}`), { cwd: web, env }, /Local:/);
const browsers = [await launch("normal"), await launch("private")];
after(() => Promise.all(browsers.map((browser) => browser.close())));
const pages = await Promise.all(browsers.map((browser) => browser.open(`http://localhost:${pagePort}`)));

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  for (const server of servers) server.close();
  return ports;
}

async function enter(page, text) {
  await page.getByPlaceholder("New todo").fill(text);
  await page.keyboard.press("Enter");
}

const shows = (page, text) => page.getByText(text).waitFor();

test("two windows stay in sync, also across an outage and a reload", async () => {
  await shows(pages[0], "connected, synced");
  await enter(pages[0], "first");
  await shows(pages[1], "first");

  await server.stop();
  for (const [at, page] of pages.entries()) {
    await shows(page, "offline");
    await enter(page, `window ${at}`);
    await page.getByText(`window ${at}`).getByRole("checkbox").check();
    await shows(page, "offline, 2 saved on this device");
    await page.reload();
    await shows(page, `window ${at}`);
  }

  await startAnnals();
  for (const page of pages) {
    for (const text of ["connected, synced", "window 0", "window 1"]) await shows(page, text);
    await page.waitForFunction("document.querySelectorAll(':checked').length === 2");
  }
  assert.deepEqual(browsers.flatMap(({ errors }) => errors), []);
});

test("the other examples type-check and run", async () => {
  await startAnnals(); // The server that the previous test started has ended with it.
  run(`annals transact todos < "${ROOT}/client/annals-replica/drafts.edn"`);
  const opening = blocks("tsx")[0].split("\n").filter((line) => /^(import \{ add|const )/.test(line));
  const results = "Object.assign(window, { results: [rows, complete, pending, before.rows, preview.rows, edits.length] });";
  await writeFile(join(web, "more.ts"), [...opening, ...blocks("ts"), results].join("\n"));
  await writeFile(join(web, "more.html"), '<script type="module" src="/more.ts"></script>');
  await writeFile(join(web, "all.tsx"), blocks("tsx").join("\n"));
  const options = "--strict --noEmit --module preserve --target es2022 --jsx react-jsx --types vite/client";
  run(`npm install typescript@7 @types/react @types/react-dom && npx tsc ${options} all.tsx more.ts`, web);
  const browser = await launch("examples");
  after(() => browser.close());
  const page = await browser.open(`http://localhost:${pagePort}/more.html`);
  const found = await (await page.waitForFunction("window.results")).jsonValue();
  assert.deepEqual([found, browser.errors], [[["first"], true, false, [2], ["Paint the fence", "first"], 2], []]);
  await shows(pages[0], "Paint the fence");
  await shows(pages[0], "Buy oat milk");
});
