// Chromium with a profile on disk, and pages that report their errors.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

export const TIMEOUT_MS = 60_000;
/** Whether an earlier round of `run` has installed the packages. */
export const IS_REPEATED = Number(process.env.ROUND) > 1;

/** Starts a browser. Two with different profiles share nothing. */
export async function launch(profile) {
  const options = { executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic"] };
  const context = await chromium.launchPersistentContext(profile, options);
  context.setDefaultTimeout(TIMEOUT_MS);
  const errors = [];
  return {
    /** The uncaught exceptions and the logged errors of all its pages, apart from failed connections and icons. */
    errors,
    async open(url) {
      const page = await context.newPage();
      page.on("pageerror", (error) => errors.push(error.stack));
      page.on("console", (line) => {
        const text = `${line.text()} ${line.location().url}`;
        if (line.type() === "error" && !/WebSocket|favicon\.ico/.test(text)) errors.push(text);
      });
      await page.goto(url);
      return page;
    },
    close: () => context.close(),
    /** Ends its processes without letting them write anything. */
    async kill() {
      const session = await context.browser().newBrowserCDPSession();
      const { processInfo } = await session.send("SystemInfo.getProcessInfo");
      const closed = context.waitForEvent("close");
      // Playwright makes the browser the leader of a process group.
      process.kill(-processInfo.find(({ type }) => type === "browser").id, "SIGKILL");
      await closed;
    },
  };
}

/** Chromium caches the free space, so this must precede the first write. Returns a function that changes the quota. */
export async function limitStorage(browser, url, bytes) {
  const settings = await browser.open("about:blank");
  const session = await settings.context().newCDPSession(settings);
  const set = (quotaSize) => session.send("Storage.overrideQuotaForOrigin", { origin: new URL(url).origin, quotaSize });
  await set(bytes);
  return set;
}

/** Waits until the expression is true in the page of page/page.js. It can use `status`. */
export async function until(page, expression) {
  await page.waitForFunction(`window.replica && ((status) => ${expression})(replica.status)`, null, { polling: 20 }).catch(async () => {
    assert.fail(`not true: ${expression}; the status is ${await page.evaluate("JSON.stringify(window.replica?.status)")}`);
  });
}
