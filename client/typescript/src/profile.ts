/** Where the peer servers are, and which certificate to present to them. */
import { existsSync, readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { parse } from "smol-toml";
import { AnnalsError } from "./errors.js";

/** Endpoints, and the paths of the PEM files. */
export interface Profile {
  /** Peer servers as `HOST:PORT`. */
  endpoints: readonly string[];
  ca: string;
  cert: string;
  key: string;
}

const DEFAULT = ".annals/profile.toml";
const NAMES = ["endpoints", "ca", "cert", "key"] as const;

/** Merges settings: options override `ANNALS_ENDPOINTS` and the like, which override the profile file. */
export function findProfile(options: Partial<Profile> & { profile?: string }): Profile {
  const given = NAMES.map((name) => options[name] || process.env[`ANNALS_${name.toUpperCase()}`]);
  const file = options.profile || process.env.ANNALS_PROFILE;
  const needsFile = !given.every(Boolean) && (file || !given.some(Boolean) || existsSync(DEFAULT));
  const saved = needsFile ? readProfile(file || DEFAULT) : {};
  const [listed, ca, cert, key] = NAMES.map((name, at) => {
    const setting = given[at] || saved[name];
    if (setting) return setting;
    const hint = "set endpoints, ca, cert and key in the profile, or pass them to connect()";
    throw new AnnalsError("incorrect", "CONFIG", `the connection settings lack ${name}`, { hint });
  });
  const endpoints = `${listed}`.replace(/^\s*\[(.*)\]\s*$/, "$1").match(/[^\s,"']+/g);
  if (!endpoints?.every((endpoint) => /^[^/]+:\d+$/.test(endpoint))) {
    throw new AnnalsError("incorrect", "CONFIG", `the endpoints "${listed}" are not a list of HOST:PORT`);
  }
  return { endpoints, ca: resolve(`${ca}`), cert: resolve(`${cert}`), key: resolve(`${key}`) };
}

/** Returns the settings in a profile file, with paths resolved against its directory. */
export function readProfile(file: string): Partial<Profile> {
  if (!existsSync(file)) {
    const hint = "start a server with 'annals dev', or name a profile in connect() or $ANNALS_PROFILE";
    throw new AnnalsError("not-found", "FILE_NOT_FOUND", `there is no profile ${file}`, { hint });
  }
  try {
    const table: Partial<Profile> = parse(new TextDecoder("utf-8", { fatal: true }).decode(readFileSync(file)));
    const [ca, cert, key] = [table.ca, table.cert, table.key].map((path) => path && resolve(dirname(file), path));
    return { endpoints: table.endpoints, ca, cert, key };
  } catch (error) {
    throw new AnnalsError("incorrect", "CONFIG", `cannot read the profile ${file}: ${error}`);
  }
}
