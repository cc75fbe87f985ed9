/**
 * A disposable server for tests.
 * @module
 */
import { execFile, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { connect, type Client, type ConnectOptions } from "./client.js";
import { invalid } from "./errors.js";
import { readProfile } from "./profile.js";
import { Edn } from "./values.js";

/** A running `annals dev --memory`. If a command fails, the error has its output. */
export interface DevServer extends AsyncDisposable {
  /** The path of its profile. */
  profile: string;
  /** A client of its administrator, whatever `$ANNALS_ENDPOINTS` and the like are set to. */
  client: Client;
  /** Returns another client, which is closed with the server. With `accessKey`, it has only the rights of that key. */
  connect(options?: ConnectOptions): Promise<Client>;
  /** Applies a schema file as `annals schema apply` does. Creates the database if it does not exist. */
  applySchema(database: string, file: string | URL): Promise<void>;
  /** Returns a new access key. */
  createKey(key: Key): Promise<string>;
  /** Closes the clients, stops the server and deletes its files. */
  close(): Promise<void>;
}

/** The options of a server, and those of its clients, such as `timeoutMs`. */
export interface DevServerOptions extends ConnectOptions {
  /** Defaults to `$ANNALS`, or else `annals` on the `PATH`. */
  executable?: string;
  /** Configuration keys and their values, such as `{ "limits.transaction_datoms": 100 }`. */
  settings?: Readonly<Record<string, string | number | boolean>>;
}

/** Describes an access key with the arguments of `annals access key create`. */
export interface Key {
  name: string;
  database: string;
  /** Defaults to `"writer"`. */
  role?: "reader" | "writer" | "admin";
  claims?: Readonly<Record<string, string | number | bigint | boolean | Edn>>;
  readPolicy?: string;
  writePolicy?: string;
  functions?: readonly string[];
}

/** Starts an in-memory server on a free port. A string is the option `executable`. */
export async function startServer(options: string | DevServerOptions = {}): Promise<DevServer> {
  const given: DevServerOptions = typeof options === "string" ? { executable: options } : options;
  const { executable = process.env.ANNALS || "annals", settings = {}, ...defaults } = given;
  const data = await mkdtemp(join(tmpdir(), "annals-"));
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ANNALS_")));
  const sets = Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`);
  const server = spawn(executable, ["dev", "--memory", "--listen", "127.0.0.1:0", "--data", data, ...sets], { env });
  let output = "";
  server.on("error", (error) => (output += `${error.message}; put annals on the PATH, or set $ANNALS to its path`));
  server.stderr.on("data", (text) => (output += text));
  const closed = new Promise((resolve) => server.on("close", resolve)).then(() => rm(data, { recursive: true }));
  await new Promise<void>((resolve, reject) => {
    server.stdout.on("data", (text) => (output += text).includes("annals is ready") && resolve());
    closed.then(() => reject(new Error(`annals dev did not start: ${output}`)), reject);
  });
  const [profile, clients] = [join(data, "profile.toml"), [] as Client[]];
  const connectWith = async (own: ConnectOptions = {}) => {
    const client = await connect({ ...readProfile(profile), ...defaults, ...own });
    clients.push(client);
    return client;
  };
  const run = (...args: string[]) => new Promise<string>((resolve, reject) => {
    execFile(executable, ["--profile", profile, ...args], { env, maxBuffer: Infinity }, (error, printed, errors) =>
      error ? reject(new Error(`annals failed: ${printed}${errors.trimEnd()}`)) : resolve(printed)).stdin?.end();
  });
  const applySchema = async (database: string, file: string | URL) => {
    if (!(await run("db", "list")).split("\n").includes(database)) await run("db", "create", "--", database);
    await run("schema", "apply", "--yes", "--", database, typeof file === "string" ? file : fileURLToPath(file));
  };
  const createKey = async (key: Key) => (await run("access", "key", "create", ...keyArguments(key))).trim();
  const close = () => {
    for (const client of clients) client.close();
    server.kill("SIGKILL");
    return closed;
  };
  return { profile, client: await connectWith(), connect: connectWith, applySchema, createKey, close, [Symbol.asyncDispose]: close };
}

function keyArguments({ name, database, role = "writer", claims = {}, readPolicy, writePolicy, functions = [] }: Key): string[] {
  const options = Object.entries({ database, role, "read-policy": readPolicy, "write-policy": writePolicy });
  for (const [claim, value] of Object.entries(claims)) {
    if (value === undefined || (typeof value === "object" && !(value instanceof Edn))) {
      throw invalid(TypeError, `the claim ${claim} is not a string, a number, a boolean or Edn`);
    }
    options.push(["claim", `${claim}${typeof value === "string" ? "=" : ":="}${value}`]);
  }
  for (const each of functions) options.push(["function", each]);
  return [...options.filter(([, value]) => value !== undefined).map(([option, value]) => `--${option}=${value}`), "--", name];
}
