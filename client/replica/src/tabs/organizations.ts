/**
 * Keeps tabs from sharing a store if their JWTs name different organizations. Each tab holds a Web Lock whose name has its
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
    if (sharedAs === undefined || this.token === undefined || !this.#locks) return;
    this.#prefix = `${sharedAs} organization `;
    if (typeof this.token === "string") return this.admit(this.token);
    if ((await this.#others()).length) await within(TOKEN_MS, this.check());
  }

  /** Gets a token and admits it, unless this tab has had one. A tab without the connection has no other use for it. */
  check(): Promise<void> {
    const { token } = this;
    if (this.#prefix === undefined || this.#own !== undefined || typeof token !== "function") return Promise.resolve();
    const retryLater = () => void (this.#checking = undefined);
    return (this.#checking ??= Promise.resolve().then(token).then((given) => this.admit(given), retryLater));
  }

  /** Throws if another tab has a token of another organization. */
  async admit(token: string): Promise<void> {
    if (this.#prefix === undefined) return;
    const claims = claimsOf(token) ?? {};
    const present = CLAIMS.filter((name) => claims[name] != null);
    const own = Object.fromEntries(present.map((name) => [name, JSON.stringify(claims[name])]));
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

  close(): void {
    this.#prefix = undefined;
    this.#held.abort();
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
