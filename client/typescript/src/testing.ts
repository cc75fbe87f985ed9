/**
 * A disposable server for tests.
 * @module
 */
import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect, type Client, type ConnectOptions } from "./client.js";
import { readProfile } from "./profile.js";

/** A running `annals dev --memory`. */
export interface DevServer extends AsyncDisposable {
  /** The path of its profile. */
  profile: string;
  /** A client of this server, whatever `$ANNALS_ENDPOINTS` and the like are set to. */
  client: Client;
  /** Closes the client, stops the server and deletes its files. */
  close(): Promise<void>;
}

/** The options of a server, and those of its client, such as `timeoutMs`. */
export interface DevServerOptions extends ConnectOptions {
  /** Defaults to `$ANNALS`, or else `annals` on the `PATH`. */
  executable?: string;
}

/** Starts an in-memory server on a free port. A string is the option `executable`. */
export async function startServer(options: string | DevServerOptions = {}): Promise<DevServer> {
  const { executable = process.env.ANNALS || "annals", ...rest } = typeof options === "string" ? { executable: options } : options;
  const data = await mkdtemp(join(tmpdir(), "annals-"));
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ANNALS_")));
  const server = spawn(executable, ["dev", "--memory", "--listen", "127.0.0.1:0", "--data", data], { env });
  let output = "";
  server.on("error", (error) => (output += `${error.message}; put annals on the PATH, or set $ANNALS to its path`));
  server.stderr.on("data", (text) => (output += text));
  const closed = new Promise((resolve) => server.on("close", resolve)).then(() => rm(data, { recursive: true }));
  await new Promise<void>((resolve, reject) => {
    server.stdout.on("data", (text) => (output += text).includes("annals is ready") && resolve());
    closed.then(() => reject(new Error(`annals dev did not start: ${output}`)), reject);
  });
  const profile = join(data, "profile.toml");
  const client = await connect({ ...readProfile(profile), ...rest });
  const close = () => {
    client.close();
    server.kill("SIGKILL");
    return closed;
  };
  return { profile, client, close, [Symbol.asyncDispose]: close };
}
