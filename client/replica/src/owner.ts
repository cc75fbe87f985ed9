/** The work of the one tab that has the connection. It lasts until the tab loses its role or its engine. */
import type { Command, Output } from "./engine/machine.js";
import { Connection } from "./connection.js";
import { HeldScopes, scopeKey, scopeOf, type ScopeKey } from "./scopes.js";
import type { Settings } from "./settings.js";

/** The parts of the driver that the owner uses. */
export interface Host {
  /** Runs an input whose error is only to be reported. */
  feed(command: Command): Output | undefined;
  publish(): void;
  confirmOwnership(): Promise<unknown> | undefined;
}

export class Owner {
  readonly connection: Connection;
  #held?: HeldScopes;
  #wanted = new Set<ScopeKey>();
  #wasConnected = false;

  constructor(
    private readonly settings: Settings,
    private readonly host: Host,
  ) {
    const feed = (command: Command) => {
      host.feed(command);
      if (this.#wasConnected !== (this.connection.state === "connected")) this.#hold();
      host.publish();
    };
    this.connection = new Connection(settings.carrier, {
      opened: () => {
        this.#held ??= this.#storedScopes();
        this.#hold();
        feed({ case: "connected", value: {} });
      },
      approve: () => host.confirmOwnership(),
      received: (value) => feed({ case: "response", value }),
      failed: (value) => feed({ case: "disconnected", value }),
    });
  }

  /** Sets the scopes that any tab wants. */
  want(scopes: ScopeKey[]): void {
    this.#wanted = new Set(scopes);
    this.#hold();
  }

  close(): void {
    this.connection.close();
    this.#held?.stop();
    this.#held = undefined;
  }

  #storedScopes(): HeldScopes | undefined {
    const stored = this.host.feed({ case: "inspect", value: {} })?.report?.scopes.map(scopeKey);
    return stored && new HeldScopes(stored, this.settings.lingerMs, () => {
      this.#hold();
      this.host.publish();
    });
  }

  #hold(): void {
    this.#wasConnected = this.connection.state === "connected";
    const held = this.#held?.update(this.#wanted, this.#wasConnected);
    if (held) this.host.feed({ case: "hold", value: { scopes: held.map(scopeOf) } });
  }
}
