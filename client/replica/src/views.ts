/** The reads and writes of the application, as inputs of the engine. */
import { AnnalsError, Edn, type Entity, type EntityMap, type TxData, type Value } from "annalsdb/browser";
import { encode, raw, type Subject } from "annalsdb/internal";
import type { LocalSubscription, PullResult, QueryResult, Reader, Rejection, View } from "./api.js";
import type { TransactOptions, Transaction } from "./api.js";
import type { Driver } from "./driver.js";
import type { Command } from "./engine/machine.js";
import { isMissingData, pullSubject, querySubject, rowsOf } from "./results.js";
import type { Intent } from "./transactions.js";

/** Which value of the database is read. */
interface Source {
  draft?: string;
  asOfT?: bigint;
}

export class LocalReader implements Reader {
  constructor(
    protected readonly driver: Driver,
    protected readonly source: Source = {},
  ) {
    raw(this);
  }

  query<T = Value[]>(query: string, ...inputs: Value[]): QueryResult<T> {
    return this.#read(querySubject(query, inputs));
  }

  pull<T = EntityMap>(pattern: string, entity: Entity): PullResult<T> {
    const { rows, ...freshness } = this.#read<T | null>(pullSubject(pattern, [entity]));
    return { value: rows[0] ?? null, ...freshness };
  }

  #read<T>(subject: Subject): QueryResult<T> {
    const { complete, basisT } = this.driver.state;
    const t = Number(this.source.asOfT ?? basisT);
    try {
      const value = { subscription: { subject }, ...this.source };
      const { result } = this.driver.call({ case: "read", value }, subject.value);
      return { rows: result ? rowsOf<T>(result, subject) : [], t, complete, pending: result?.pending ?? false };
    } catch (error) {
      if (complete || !isMissingData(error as AnnalsError)) throw error;
      return { rows: [], t, complete, pending: false };
    }
  }
}

export class LocalView extends LocalReader implements View {
  subscribe<T = Value[]>(query: string, ...inputs: Value[]): LocalSubscription<T> {
    return this.#subscribe(querySubject(query, inputs));
  }

  subscribePull<T = EntityMap>(pattern: string, entities: readonly Entity[]): LocalSubscription<T | null> {
    return this.#subscribe(pullSubject(pattern, entities));
  }

  /** Queues a transaction. `command` returns the input for its id. */
  protected enqueue(command: (txId: Uint8Array) => Command, intent: Intent = {}, source?: unknown): Transaction {
    const { driver } = this;
    const txId = driver.transactions.newId();
    const { queued } = driver.call(command(txId), source);
    if (!queued) throw new AnnalsError("fault", "INTERNAL", "the engine has not queued the transaction");
    const [transaction, entry] = driver.transactions.add(txId, queued, intent);
    driver.persistence.append(entry);
    driver.publish();
    return transaction;
  }

  transact(data: TxData, options: TransactOptions = {}): Transaction {
    return this.submit(data, options);
  }

  /** Queues the data of the application, which may resolve a rejection. */
  protected submit(data: TxData, options: TransactOptions, rejection?: Rejection): Transaction {
    const { strong, onConflict, checked = onConflict !== undefined, draft = this.source.draft, label } = options;
    if (draft !== undefined && (checked || !draft)) {
      const message = draft ? "an edit of a draft takes neither checked nor onConflict" : "the name of the draft is empty";
      throw new AnnalsError("incorrect", "INVALID_ARGUMENT", message, { hint: "the edits of a draft are always checked" });
    }
    const [{ rejections }, id] = [this.driver, rejection?.id.text];
    this.driver.checkOpen();
    if (id !== undefined && !rejections.has(id)) {
      const [message, hint] = ["the rejection has already been dismissed or resolved", "pass one of status.rejections"];
      throw new AnnalsError("incorrect", "INVALID_ARGUMENT", message, { hint });
    }
    const resolves = rejection && rejections.settledOf(rejection);
    const retry: Intent["retry"] = (failed) => {
      const next = onConflict?.(failed.conflicts);
      return next && this.submit(next, options, failed);
    };
    const encoded = encode.transaction(data);
    const command = (txId: Uint8Array): Command => {
      const hasHandler = onConflict !== undefined;
      return { case: "transact", value: { txId, data: encoded, strong, checked, draft, resolves, label, hasHandler } };
    };
    const source = { data: data instanceof Edn ? data.text : undefined };
    const intent = { data: draft || resolves?.checks || rejection?.draft ? undefined : data, retry, resolves: id };
    return this.enqueue(command, intent, source);
  }

  #subscribe<T>(subject: Subject): LocalSubscription<T> {
    const { driver } = this;
    driver.checkOpen();
    const { id, subscription } = driver.subscriptions.add<T>(subject, (value) => {
      if (driver.subscribed.delete(value)) driver.feed({ case: "unsubscribe", value });
    });
    const command: Command = { case: "subscribe", value: { subscription: { id, subject }, ...this.source } };
    try {
      // While the engine restarts, the result stays empty and incomplete.
      if (driver.engine.isRunning) driver.call(command, subject.value);
    } catch (error) {
      subscription.close();
      throw error;
    }
    driver.subscribed.set(id, command);
    driver.publish();
    return subscription;
  }
}
