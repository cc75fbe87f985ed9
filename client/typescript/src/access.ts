/** Access keys, and what a server knows about the caller. */
import { AnnalsError } from "./errors.js";
import type { WhoAmIResponse } from "./generated/annals/v1/access_pb.js";
import { MAX_TIMER_MS } from "./retry.js";
import { Edn } from "./values.js";

/** An access key or a JWT. A function is called before every request, so it should cache its token. */
export type AccessKey = string | (() => string | Promise<string>);

/** A role for some databases. */
export interface Grant {
  /** Empty for the role of a certificate or a key pair. */
  name: string;
  role: "reader" | "writer" | "admin" | "unknown";
  /** Names, or prefixes that end with `*`. Empty for all databases. */
  databases: string[];
  /** Whether a row-level policy restricts the grant. */
  hasPolicy: boolean;
}

/** The caller, as a server sees it. */
export interface Identity {
  /** Such as `key:NAME`, `cert:NAME` or `jwt:SUBJECT`. */
  principal: string;
  /** A description of the credential, without its secret. */
  credential: string;
  expires?: Date;
  claims: Record<string, Edn>;
  grants: Grant[];
}

/** Returns the key for the next attempt. As a closure, it keeps the key out of `util.inspect` and JSON. */
export type Bearer = (deadline: number, signal?: AbortSignal) => string | Promise<string>;

export function bearer(source: AccessKey, origin: string): Bearer {
  if (typeof source === "function") return (deadline, signal) => fromCallback(source, deadline, signal);
  try {
    const key = checked(source);
    return () => key;
  } catch (error) {
    const hint = "use a key from 'annals access key create', a JWT or KEY:SECRET, without the word Bearer";
    throw new AnnalsError("incorrect", "CONFIG", `${origin}: ${(error as Error).message}`, { hint });
  }
}

async function fromCallback(callback: () => unknown, deadline: number, signal?: AbortSignal): Promise<string> {
  let stop = () => {};
  const stopped = new Promise<never>((_, reject) => (stop = () => reject(new Error("no key within the timeout"))));
  const timer = setTimeout(stop, Math.min(deadline - Date.now(), MAX_TIMER_MS));
  signal?.addEventListener("abort", stop);
  try {
    return checked(await Promise.race([callback(), stopped]));
  } catch (cause) {
    const message = `the access key callback failed: ${cause instanceof Error ? cause.message : cause}`;
    throw Object.assign(new AnnalsError("forbidden", "UNAUTHENTICATED", message), { cause });
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", stop);
  }
}

function checked(given: unknown): string {
  if (typeof given !== "string") throw new Error(`the access key must be a string, not ${typeof given}`);
  const key = given.trim();
  if (!key) throw new Error("the access key is empty");
  if (/[^!-~]/.test(key)) throw new Error("the access key contains a space or a character that is not printable ASCII");
  if (key.length > 12 * 1024) throw new Error("the access key exceeds the maximum size of 12288 bytes");
  return key;
}

/** @internal */
export function identity({ principal, credential, expiresMs, claims, grants }: WhoAmIResponse): Identity {
  return {
    principal,
    credential,
    expires: expiresMs ? new Date(Number(expiresMs)) : undefined,
    claims: Object.fromEntries(claims.map(({ name, edn }) => [name, new Edn(edn)])),
    grants: grants.map(({ name, role, databases, policy }) => ({
      name,
      role: (["reader", "writer", "admin"] as const)[role - 1] ?? "unknown",
      databases,
      hasPolicy: policy !== undefined,
    })),
  };
}
