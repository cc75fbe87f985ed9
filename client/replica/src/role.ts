/** The part that this tab plays among those that share a store, and its connection while it is their owner. */
import { Owner, type Host } from "./owner.js";
import type { ScopeKey } from "./scopes.js";
import type { Settings } from "./settings.js";
import type { Tabs } from "./tabs.js";
import type { SharedStatus } from "./tabs/messages.js";

export class Role {
  /** An elected tab becomes the owner once it has the store's epoch. */
  state: "reader" | "elected" | "owner" = "reader";
  /** Unset if the store is not shared. */
  tabs?: Tabs;
  owner?: Owner;
  #scopes: ScopeKey[] = [];

  constructor(
    private readonly settings: Settings,
    private readonly host: Host,
  ) {}

  /** The state of the connection, in whichever tab that is. */
  get status(): SharedStatus {
    if (this.state === "reader" && this.tabs) return this.tabs.status;
    const { state = "connecting", error, isLasting } = this.owner?.connection ?? {};
    return { connection: state, error, isLasting };
  }

  /** Sets the scopes of this tab. */
  want(scopes: ScopeKey[]): void {
    this.tabs?.want(scopes);
    this.#scopes = scopes;
    this.holdScopes();
  }

  /** Passes the scopes of all tabs to the connection. */
  holdScopes(): void {
    this.owner?.want([this.#scopes, ...(this.tabs?.scopes.values() ?? [])].flat());
  }

  connect(): void {
    if (this.state !== "owner") return;
    this.owner ??= new Owner(this.settings, this.host);
    this.holdScopes();
  }

  disconnect(): void {
    this.owner?.close();
    this.owner = undefined;
  }
}
