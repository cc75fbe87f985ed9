/** Passes the contents of the store to the engine, and starts a new instance of the engine with them. */
import { AnnalsError } from "annalsdb/browser";
import type { Driver } from "./driver.js";
import type { Command } from "./engine/machine.js";
import { scopeOf } from "./scopes.js";
import type { Contents } from "./stores/store.js";

export class Loader {
  #hasBadRecords = false;

  constructor(private readonly driver: Driver) {}

  /** The contents may lack the entries `late`, although those are stored. */
  load({ whole, records, entries, erased }: Contents, late: readonly string[]): void {
    const { driver } = this;
    const { engine, report, transactions } = driver;
    const isStarting = whole && engine.start();
    if (isStarting) {
      driver.rejections.clear();
      driver.feed({ case: "start", value: { ...driver.settings.engine, generation: engine.generation } });
      driver.feedOrganization();
      driver.feed({ case: "want", value: { scopes: driver.scopes.keys.map(scopeOf) } });
    }
    if (!engine.isRunning || !(whole || records.length || entries.length)) return;
    // An invalid record makes the engine load its scopes from the server again.
    const usable = this.#hasBadRecords ? [new Uint8Array()] : records;
    const value = { isWhole: whole, records: usable, entries: entries.map(({ bytes }) => bytes) };
    this.#hasBadRecords = !driver.feed({ case: "storeRead", value }) && isStarting;
    driver.pending.invalidate();
    if (whole && engine.isRunning) driver.withdraw(transactions.forgetMissing([...entries.map(({ id }) => id), ...late]));
    if (erased) report.error = new AnnalsError("fault", "DATA_LOSS", "the store was erased, including its queue");
    if (erased && !driver.state.complete) report.erasure = report.error;
    if (!isStarting) return;
    for (const [id, command] of driver.subscribed) this.#resubscribe(id, command);
    driver.connect();
  }

  #resubscribe(id: bigint, command: Command): void {
    const { driver } = this;
    if (!driver.engine.isRunning) return;
    try {
      driver.call(command);
    } catch (error) {
      driver.subscribed.delete(id);
      driver.subscriptions.fail(id, error as Error);
    }
  }
}
