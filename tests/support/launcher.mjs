// Runs `annals` and other servers on loopback. It needs only Node.js, so that tests can copy it into a new project.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { dirname, join } from "node:path";
import { promisify, stripVTControlCharacters } from "node:util";

export const ANNALS = process.env.ANNALS || "annals";
/** Variables such as ANNALS_ENDPOINTS must not redirect a test to another cluster. */
export const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ANNALS_")));

/**
 * Starts a command that ends with this process, and resolves when its output matches `ready`. With the option
 * `detached`, `stop` signals its whole process group.
 */
export function start(command, args, ready, options = {}) {
  const child = spawn(command, args, { env, ...options });
  const closed = once(child, "close");
  const stop = (signal = options.detached ? "SIGINT" : "SIGKILL") => {
    const isRunning = child.pid && child.exitCode === null && child.signalCode === null;
    if (isRunning) process.kill(options.detached ? -child.pid : child.pid, signal);
    return closed;
  };
  process.prependListener("exit", () => stop());
  let output = "";
  return new Promise((resolve, reject) => {
    const read = (text) => {
      const match = ready.exec(stripVTControlCharacters((output = (output + text).slice(-20_000))));
      if (match) resolve({ match, stop: () => stop(), terminate: () => stop("SIGTERM") });
    };
    for (const stream of [child.stdout, child.stderr]) stream.on("data", read);
    closed.then(() => reject(new Error(`${command} has ended:\n${output}`)), reject);
  });
}

/** Starts `annals dev`. Unlike the server of annalsdb/testing, it has a store, and can be restarted and backed up. */
export async function startDev(data, ...flags) {
  const server = await start(ANNALS, ["dev", "--listen", "127.0.0.1:0", "--data", data, ...flags], /annals is ready/);
  return { ...server, ...attach(join(data, "profile.toml")) };
}

/** Returns the web listener and admin key of a development server, and a function that runs a command against it. */
export function attach(profile) {
  const { urls, key } = JSON.parse(readFileSync(join(dirname(profile), "web.json"), "utf8"));
  const annals = async (...args) => (await promisify(execFile)(ANNALS, ["--profile", profile, ...args], { env })).stdout.trim();
  return { profile, url: urls[0], key, annals };
}

/** Starts a web server. `respond` also receives the parsed URL, and the file at its path in `directory`, if any. */
export async function serveFiles(directory, respond) {
  const server = createServer(async (request, response) => {
    const url = new URL(request.url, "http://localhost");
    respond(response, url, await readFile(join(directory, url.pathname.replace(/\/$/, "/index.html"))).catch(() => undefined));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address();
  return { port, url: `http://127.0.0.1:${port}`, close: () => server.close().closeAllConnections() };
}
