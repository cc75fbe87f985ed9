/** Checks the options of a replica, and derives its settings from them. */
import type { MessageInitShape as Init } from "@bufbuild/protobuf";
import { AnnalsError } from "annalsdb/browser";
import { WebSocketCarrier, bearer, encode, socketUrl, type Carrier } from "annalsdb/internal";
import type { ReplicaOptions } from "./api.js";
import type { SettingsSchema } from "./generated/annals/replica/v1/replica_pb.js";
import { claimsOf } from "./jwt.js";
import { Organizations } from "./tabs/organizations.js";

export interface Settings {
  /** Identifies the database, the user and the organization in a store. */
  storeName: string;
  carrier: Carrier;
  organizations: Organizations;
  engine: Init<typeof SettingsSchema>;
  lingerMs: number;
  onRejected: ReplicaOptions["onRejected"];
}

const COUNT_MAX = 2 ** 32 - 1;

export function settingsOf(options: ReplicaOptions): Settings {
  const { database, token, issuer, organization, history = {}, lingerMs = 30_000, onRejected } = options;
  if (typeof database !== "string" || !database) throw invalid("the database is missing", "pass its name as database");
  const url = socketUrl(options.url);
  if (!options.WebSocket && !globalThis.WebSocket) {
    throw invalid("this runtime has no WebSocket", "pass one, such as that of the package ws, as the option WebSocket");
  }
  const own = typeof token === "string" ? claimsOf(token) : undefined;
  const user = options.user ?? (typeof own?.sub === "string" ? own.sub : undefined);
  if (typeof token === "function" && !user) {
    throw invalid("the user is missing", "if token is a function, pass the subject of its JWTs, or any name, as user");
  }
  const hasOrganization = organization !== undefined || options.organizationClaim !== undefined;
  if (hasOrganization && (typeof organization !== "string" || !organization)) {
    throw invalid("the organization is missing or not a string", "pass its id as organization, or omit organizationClaim too");
  }
  const check = (given: string) => checked(given, user, options);
  const usable = typeof token === "function" ? async () => check(await token()) : token && check(token);
  const organizations = new Organizations(organization === undefined ? usable : undefined);
  const admitted = typeof usable !== "function" ? usable : async () => {
    const given = await usable();
    return organizations.admit(given).then(() => given);
  };
  const credential = admitted === undefined ? admitted : bearer(admitted, "token");
  const isKey = typeof token === "string" && !own;
  const name = user === undefined && isKey ? fingerprint(token.trim()) : escaped(user ?? "");
  const engine = {
    database,
    historyCount: count("history.count", history.count ?? 0),
    historyMs: BigInt(count("history.ms", history.ms ?? 0)),
    principal: user ? `${isKey ? "key" : issuer ? `jwt/${issuer}` : "jwt"}:${user}` : "",
    claims: encode.value(new Map(Object.entries(options.claims ?? own ?? {}))),
  };
  const suffix = (issuer ? `@${escaped(issuer)}` : "") + (organization ? `+${escaped(organization)}` : "");
  return {
    storeName: `${escaped(database)}@${name}${suffix}`,
    carrier: new WebSocketCarrier(url, options.WebSocket, credential, typeof token === "function"),
    organizations,
    engine,
    lingerMs: lingerMs === Infinity ? lingerMs : count("lingerMs", lingerMs),
    onRejected,
  };
}

/** A page can outlive its user's session. The next user or organization must neither send the queue nor fill the store. */
function checked(token: string, user: string | undefined, { organization, organizationClaim }: ReplicaOptions): string {
  const claims = claimsOf(token);
  const refuse = (option: string, given: unknown, own: unknown, hint: string) => {
    const [theirs, ours] = [given ?? null, own].map((value) => JSON.stringify(value));
    const message = `the token is for the ${option} ${theirs}, and the replica for ${ours}`;
    return new AnnalsError("forbidden", "UNAUTHENTICATED", message, { hint });
  };
  const subject = claims?.sub;
  if (subject !== undefined && subject !== user) throw refuse("user", subject, user, "pass the token's subject as user");
  if (!claims || organizationClaim === undefined) return token;
  const claim = claims[organizationClaim];
  if ((typeof claim === "string" || typeof claim === "number") && `${claim}` === organization) return token;
  throw refuse("organization", claim, organization, `pass the token's claim ${organizationClaim} as organization`);
}

/** Keeps different names different, also as file names on a file system that ignores case. */
function escaped(name: string): string {
  return name.replace(/[^a-z\d_-]/g, (unit) => `%${unit.charCodeAt(0).toString(16)}%`);
}

/** Tells access keys apart with 32 bits of FNV-1a, which cannot reveal one. */
function fingerprint(key: string): string {
  const hash = [...key].reduce((sum, character) => Math.imul(sum ^ character.charCodeAt(0), 0x01000193), 0x811c9dc5);
  return `key.${(hash >>> 0).toString(16)}`;
}

function count(name: string, value: number): number {
  if (Number.isInteger(value) && value >= 0 && value <= COUNT_MAX) return value;
  throw invalid(`${name} is invalid: ${value}`, `use an integer from 0 to ${COUNT_MAX}`);
}

function invalid(message: string, hint: string): AnnalsError {
  return new AnnalsError("incorrect", "CONFIG", message, { hint });
}
