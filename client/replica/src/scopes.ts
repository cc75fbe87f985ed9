/** The scopes that the application wants, and those that the connection keeps for a while longer. */
import { create, toBinary } from "@bufbuild/protobuf";
import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { AnnalsError, type ErrorKind, type Value } from "annalsdb/browser";
import { MAX_TIMER_MS, decode, dispose, embeddedError, encode, raw } from "annalsdb/internal";
import { LiveScopeSchema, type LiveScope } from "annalsdb/internal/annals/v1/live_pb.js";
import type { Scope } from "./api.js";
import type { ScopeStatus } from "./generated/annals/replica/v1/replica_pb.js";
import type { Ids } from "./ids.js";
import { Deferred } from "./promises.js";
import type { SharedStatus } from "./tabs/messages.js";

/** An encoded `LiveScope` in base64. Equal scopes have equal keys, in all tabs. */
export type ScopeKey = string;

/** Beyond this number of lingering scopes, the oldest are dropped at once. */
const LINGERING_MAX = 1000;
/** The kinds of errors that last until a person acts. */
const NEEDS_PERSON: readonly ErrorKind[] = ["forbidden", "not-found", "incorrect", "unsupported"];

export function scopeKey(scope: LiveScope): ScopeKey {
  return base64Encode(toBinary(LiveScopeSchema, scope));
}

export function scopeOf(key: ScopeKey): LiveScope {
  return decode.message(LiveScopeSchema, base64Decode(key)) as LiveScope;
}

interface Reference {
  key: ScopeKey;
  /** Returns the key with the current ids of the inputs. */
  currentKey(): ScopeKey;
  loaded: Deferred<void>;
  complete: boolean;
  error?: AnnalsError;
}

/** The handles that the application holds. */
export class WantedScopes {
  /** The keys that the engine knows, in the order of its status. */
  keys: ScopeKey[] = [];
  readonly #references = new Set<Reference>();
  #isStale = false;
  #hasChanged = false;
  #statuses: readonly ScopeStatus[] = [];
  /** The lasting error of the connection, and whether it is pointless to wait. */
  #blocker?: { error: AnnalsError; isFinal: boolean };

  constructor(
    private readonly ids: Ids,
    private readonly onRelease: () => void,
  ) {}

  add(query: string, inputs: readonly Value[], pattern: string): Scope {
    const current = (x: Value): Value => {
      if (typeof x === "number" || typeof x === "bigint") return this.ids.current(x);
      return Array.isArray(x) ? x.map(current) : x instanceof Set ? new Set([...x].map(current)) : x;
    };
    const given = [...inputs];
    const currentKey = () => {
      return scopeKey(create(LiveScopeSchema, { query, pattern, inputs: given.map(current).map(encode.input) }));
    };
    const reference: Reference = { key: currentKey(), currentKey, loaded: new Deferred(), complete: false };
    this.#references.add(reference);
    this.#isStale = true;
    const release = () => this.#remove(reference) && this.onRelease();
    return raw({
      loaded: reference.loaded.promise,
      get complete() { return reference.complete; },
      get error() { return reference.error; },
      release,
      [dispose]: release,
    });
  }

  /** Follows the provisional ids in the inputs to their real ids. */
  resolveIds(): void {
    for (const reference of this.#references) {
      const key = reference.currentKey();
      this.#isStale ||= key !== reference.key;
      reference.key = key;
    }
  }

  /** Updates `keys`, and returns whether handles have been added, removed or changed. */
  refresh(): boolean {
    if (!this.#isStale) return false;
    this.#isStale = false;
    this.keys = [...new Set(Array.from(this.#references, ({ key }) => key))];
    return true;
  }

  /** Applies the engine's status for `keys`. */
  update(statuses: readonly ScopeStatus[]): void {
    this.#statuses = statuses;
    const byKey = new Map(this.keys.map((key, at) => [key, statuses.at(at)]));
    for (const reference of this.#references) {
      const status = byKey.get(reference.key);
      const complete = status?.loaded ?? false;
      const own = status?.error.length ? embeddedError(status.error, scopeOf(reference.key)) : undefined;
      const failure = own && { error: own, isFinal: !status?.retrying };
      const { error, isFinal } = (complete || failure?.isFinal ? failure : (this.#blocker ?? failure)) ?? {};
      if (complete) reference.loaded.resolve();
      else if (isFinal) reference.loaded.reject(error);
      if (complete === reference.complete && error?.message === reference.error?.message) continue;
      [reference.complete, reference.error, this.#hasChanged] = [complete, error, true];
    }
  }

  /** Applies the state of the connection. Another tab's rejected token is not final, because this tab then takes over. */
  blockedBy({ error, isLasting }: SharedStatus, isOwn: boolean): void {
    const isFinal = error !== undefined && NEEDS_PERSON.includes(error.kind) && (isOwn || error.code !== "UNAUTHENTICATED");
    const blocker = error && isLasting ? { error, isFinal } : undefined;
    if (blocker?.error === this.#blocker?.error && blocker?.isFinal === this.#blocker?.isFinal) return;
    this.#blocker = blocker;
    this.update(this.#statuses);
  }

  /** Returns whether a handle has changed since the previous call. */
  takeChange(): boolean {
    const hasChanged = this.#hasChanged;
    this.#hasChanged = false;
    return hasChanged;
  }

  /** Releases all handles. They show the `error` that has closed the replica. */
  close(error?: AnnalsError): void {
    for (const reference of this.#references) {
      if (error) reference.loaded.reject((reference.error = error));
      this.#remove(reference);
    }
  }

  #remove(reference: Reference): boolean {
    if (!this.#references.delete(reference)) return false;
    reference.loaded.reject(new AnnalsError("interrupted", "CANCELLED", "the scope was released before it was loaded"));
    reference.complete = false;
    return (this.#isStale = true);
  }
}

/** The scopes that any tab wants or has recently wanted. Their time runs only while there is a connection. */
export class HeldScopes {
  #wanted = new Set<ScopeKey>();
  /** The remaining milliseconds of each scope that nobody wants, as of `#runningSince`. */
  readonly #lingering: Map<ScopeKey, number>;
  #runningSince?: number;
  #timer?: ReturnType<typeof setTimeout>;
  #held?: Set<ScopeKey>;

  constructor(
    stored: ScopeKey[],
    private readonly lingerMs: number,
    private readonly onExpiry: () => void,
  ) {
    this.#lingering = new Map(stored.map((key) => [key, lingerMs]));
  }

  /** Returns the scopes to hold, if they differ from those that it returned last. */
  update(wanted: Set<ScopeKey>, isConnected: boolean): ScopeKey[] | undefined {
    const elapsedMs = this.#runningSince === undefined ? 0 : performance.now() - this.#runningSince;
    for (const [key, ms] of this.#lingering) this.#lingering.set(key, ms - elapsedMs);
    for (const key of this.#wanted) if (!wanted.has(key)) this.#lingering.set(key, this.lingerMs);
    for (const key of wanted) this.#lingering.delete(key);
    for (const [key, ms] of this.#lingering) {
      if ((isConnected && ms <= 0) || this.#lingering.size > LINGERING_MAX) this.#lingering.delete(key);
    }
    [this.#wanted, this.#runningSince] = [wanted, isConnected ? performance.now() : undefined];
    this.stop();
    if (isConnected && this.#lingering.size) {
      this.#timer = setTimeout(this.onExpiry, Math.min(MAX_TIMER_MS, ...this.#lingering.values()));
    }
    const [old, held] = [this.#held, [...wanted, ...this.#lingering.keys()]];
    this.#held = new Set(held);
    return old?.size === held.length && held.every((key) => old.has(key)) ? undefined : held;
  }

  stop(): void {
    clearTimeout(this.#timer);
  }
}
