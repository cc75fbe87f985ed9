/**
 * Finds the organization that the JWTs name, if the application has not. The engine keeps the data and the transactions of
 * one from reaching another. Tabs with different ones cannot share a store, so each tab holds a Web Lock whose name has its
 * claims, which the others see even while it is frozen.
 */
import { AnnalsError, type AccessKey } from "annalsdb/browser";
import { claimsOf } from "../jwt.js";
import { within } from "../promises.js";
import { heldWith, hold } from "./locks.js";

const CLAIMS = ["org_id", "org", "org_code", "organization", "organization_id", "tenant", "tenant_id", "tid"];
/** How long opening waits for a token, which may need the network. */
const TOKEN_MS = 1000;

export class Organizations {
  /** The organization of the latest JWT that was admitted, or "" if that names none. */
  current?: string;
  /** Called when `current` has changed, before the JWT is used. */
  onChange?: () => void;
  readonly #locks: LockManager | undefined = globalThis.navigator?.locks;
  readonly #id = crypto.getRandomValues(new Uint32Array(2)).join("-");
  /** The start of the names of the locks, while this tab shares a store. */
  #prefix?: string;
  /** The claims of the latest token, as JSON. */
  #own?: string;
  #held = new AbortController();
  #checking?: Promise<void>;

  /** Without a token, nothing is checked. */
  constructor(private readonly token?: AccessKey) {}

  /** Throws if this tab must not use the store with this name. */
  async join(sharedAs?: string): Promise<void> {
    if (this.token === undefined) return;
    if (sharedAs !== undefined && this.#locks) this.#prefix = `${sharedAs} organization `;
    if (typeof this.token === "string") return this.admit(this.token);
    if ((await this.#others()).length) await this.checkBriefly();
  }

  /** As `check`, but stops waiting for a token that takes long. */
  async checkBriefly(): Promise<void> {
    await within(TOKEN_MS, this.check());
  }

  /** Gets a token and admits it, unless this tab has had one. A tab without the connection has no other use for it. */
  check(): Promise<void> {
    const { token } = this;
    if (this.current !== undefined || typeof token !== "function") return Promise.resolve();
    const retryLater = () => void (this.#checking = undefined);
    // The connection may have got a newer token meanwhile.
    const admit = (given: string) => (this.current === undefined ? this.admit(given) : undefined);
    return (this.#checking ??= Promise.resolve().then(token).then(admit, retryLater));
  }

  /** Throws if another tab has a token of another organization. */
  async admit(token: string): Promise<void> {
    const claims = this.token === undefined ? undefined : claimsOf(token);
    if (!claims) return;
    const present = CLAIMS.filter((name) => claims[name] != null);
    const own = Object.fromEntries(present.map((name) => [name, JSON.stringify(claims[name])]));
    if (this.#prefix !== undefined) await this.#compareWithTabs(own);
    const [before, [current = ""]] = [this.current, Object.values(own)];
    this.current = current;
    if (current !== before) this.onChange?.();
  }

  close(): void {
    this.#prefix = undefined;
    this.#held.abort();
  }

  async #compareWithTabs(own: Record<string, string>): Promise<void> {
    const present = Object.keys(own);
    if (JSON.stringify(own) === this.#own) return;
    this.#own = JSON.stringify(own);
    this.#held.abort();
    if (!present.length) return;
    // The lock comes first, so that of two tabs that open at once, at least one sees the other.
    await this.#announce(`${this.#prefix}${this.#id} ${this.#own}`);
    for (const other of await this.#others()) {
      const name = present.find((claim) => claim in other && other[claim] !== own[claim]);
      if (name === undefined) continue;
      this.#held.abort();
      this.#own = undefined;
      const message = `the token has the ${name} ${own[name]}, and that of another tab ${other[name]}`;
      const hint = "pass the option organization, which gives each organization its own store";
      throw new AnnalsError("incorrect", "CONFIG", `${message}, but the option organization is not set`, { hint });
    }
  }

  #announce(name: string): Promise<void> {
    const { signal } = (this.#held = new AbortController());
    return new Promise((resolve) => {
      hold(this.#locks as LockManager, name, false, signal, resolve).then(() => resolve(), () => resolve());
    });
  }

  /** Returns the claims of the other tabs. */
  async #others(): Promise<Record<string, string>[]> {
    const names = this.#prefix === undefined ? [] : await heldWith(this.#locks, this.#prefix);
    return names.filter((name) => !name.startsWith(`${this.#id} `)).map((name) => JSON.parse(name.slice(name.indexOf(" "))));
  }
}
