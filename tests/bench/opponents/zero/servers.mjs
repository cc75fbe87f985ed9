// zero-cache and the API server as child processes, and their resource use.
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { SignJWT, exportJWK, generateKeyPair } from "jose";

const START_TIMEOUT_MS = 300_000;
const TICKS_PER_SECOND = 100;
const PAGE_BYTES = 4096;
const HEAP = "--max-old-space-size=8192";

/** Starts the servers for the database at `url`, with their files in `directory`. They end with this process. */
export async function startServers(url, directory) {
  const { publicKey, privateKey } = await generateKeyPair("EdDSA");
  const [apiPort, port, streamerPort] = await freePorts(3);
  const api = start(["api.mjs", apiPort, url, JSON.stringify(await exportJWK(publicKey))], {});
  const cache = start(["node_modules/.bin/zero-cache"], {
    NODE_OPTIONS: `${HEAP} --import=./loopback.mjs`,
    DO_NOT_TRACK: "1",
    ZERO_ENABLE_TELEMETRY: "false",
    ZERO_ADMIN_PASSWORD: randomUUID(),
    ZERO_LOG_LEVEL: "warn",
    ZERO_PORT: port,
    ZERO_CHANGE_STREAMER_PORT: streamerPort,
    ZERO_CHANGE_STREAMER_ADDRESS: `127.0.0.1:${streamerPort}`,
    ZERO_UPSTREAM_DB: url,
    ZERO_REPLICA_FILE: `${directory}/replica.db`,
    ZERO_STORAGE_DB_TMP_DIR: directory,
    ZERO_QUERY_URL: `http://127.0.0.1:${apiPort}/query`,
    ZERO_MUTATE_URL: `http://127.0.0.1:${apiPort}/mutate`,
  });
  await listening(apiPort);
  await listening(port);
  const postgres = Number.parseInt(readFileSync(`${directory}/data/postmaster.pid`, "utf8"));
  return {
    url: `http://127.0.0.1:${port}`,
    token: (user) => new SignJWT({ sub: user }).setProtectedHeader({ alg: "EdDSA" }).sign(privateKey),
    /** Of zero-cache and its workers. */
    residentBytes: () => sum(processes([cache.pid]), "residentBytes"),
    /** Of zero-cache, the API server and PostgreSQL. */
    cpuSeconds: () => sum(processes([cache.pid, api.pid, postgres]), "cpuSeconds"),
  };
}

/** Runs a script without this process's environment, so that it has no exporter of traces or metrics. */
function start(args, env) {
  const child = spawn(process.execPath, args, { env: { NODE_ENV: "production", ...env }, stdio: ["ignore", 2, 2] });
  child.on("exit", (code, signal) => {
    throw new Error(`${args[0]} ended with ${signal ?? code}`);
  });
  // The workers of zero-cache are in process groups of their own.
  process.on("exit", () => processes([child.pid]).forEach(({ pid }) => process.kill(pid, "SIGKILL")));
  return child;
}

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => once(server.close(), "close")));
  return ports;
}

async function listening(port) {
  for (const deadline = Date.now() + START_TIMEOUT_MS; ; await sleep(200)) {
    const socket = connect(port, "127.0.0.1");
    try {
      return await once(socket, "connect");
    } catch (error) {
      if (Date.now() > deadline) throw error;
    } finally {
      socket.destroy();
    }
  }
}

/** The processes `pids` and their descendants. The CPU time of each includes its children that have ended. */
function processes(pids) {
  return pids.flatMap((pid) => {
    try {
      const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1).split(" ").map(Number);
      const cpuSeconds = (fields[11] + fields[12] + fields[13] + fields[14]) / TICKS_PER_SECOND;
      const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").match(/\d+/g) ?? [];
      return [{ pid, cpuSeconds, residentBytes: fields[21] * PAGE_BYTES }, ...processes(children.map(Number))];
    } catch (error) {
      if (error.code === "ENOENT" || error.code === "ESRCH") return [];
      throw error;
    }
  });
}

const sum = (list, field) => list.reduce((total, item) => total + item[field], 0);
