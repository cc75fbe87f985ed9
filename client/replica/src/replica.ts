/** The application's handle to a replica. */
import { AnnalsError, Edn, type EntityId, type Schema, type TxData, type Untyped, type Value } from "annalsdb/browser";
import { asyncDispose, decode } from "annalsdb/internal";
import type { LiveScope } from "annalsdb/internal/annals/v1/live_pb.js";
import type { Draft, Inspection, PendingWrite, Reader, Rejection, Replica, ReplicaOptions, Scope, Status } from "./api.js";
import type { ResolveOptions, SignOutOptions, Transaction } from "./api.js";
import { LocalDraft } from "./drafts.js";
import { Driver } from "./driver.js";
import { Instance, compile } from "./engine/module.js";
import type { Report } from "./generated/annals/replica/v1/replica_pb.js";
import { settingsOf } from "./settings.js";
import { signOut } from "./sign-out.js";
import { storageError } from "./stores/errors.js";
import { indexedDbStore } from "./stores/indexeddb.js";
import { memoryStore } from "./stores/memory.js";
import { LocalReader, LocalView } from "./views.js";

/** Opens a replica with the data and the pending transactions in its store. It does not wait for the server. */
export async function openReplica<S extends Schema = Untyped>(options: ReplicaOptions): Promise<Replica<S>> {
  const settings = settingsOf(options);
  const { store = globalThis.indexedDB ? indexedDbStore() : memoryStore() } = options;
  const rethrow = (error: unknown) => Promise.reject(storageError(error));
  const opening = store.open(settings.storeName).catch(rethrow);
  try {
    const reading = opening.then((open) => open.read(true).catch(rethrow));
    const joining = opening.then((open) => settings.organizations.join(open.sharedAs));
    const [module, open, contents] = await Promise.all([compile(options.wasm), opening, reading, joining]);
    const driver = new Driver(settings, open, module, await Instance.of(module));
    driver.start(contents, open.sharedAs);
    await driver.confirmOrganization();
    return new LocalReplica(driver) as unknown as Replica<S>;
  } catch (error) {
    await opening.then((open) => open.close()).catch(() => {});
    settings.organizations.close();
    throw error;
  }
}

class LocalReplica extends LocalView implements Replica {
  get status(): Status {
    return this.driver.report.current;
  }

  listen(listener: () => void): () => void {
    return this.driver.listeners.add(listener);
  }

  scope(query: string, inputs: readonly Value[] = [], pattern = ""): Scope {
    this.driver.checkOpen();
    const scope = this.driver.scopes.add(query, inputs, pattern);
    this.driver.publish();
    return scope;
  }

  key(id: EntityId): string {
    return this.driver.ids.key(id);
  }

  draft(name: string): Draft {
    return new LocalDraft(this.driver, this, name);
  }

  asOf(t: number): Reader {
    if (Number.isSafeInteger(t) && t >= 0) return new LocalReader(this.driver, { asOfT: BigInt(t) });
    throw new AnnalsError("incorrect", "INVALID_ARGUMENT", `${t} is not a basis`, { hint: "pass one of bases()" });
  }

  bases(): number[] {
    return this.#report().bases.map(Number);
  }

  inspect(): Inspection {
    const { entities, datoms, digest, scopes } = this.#report();
    return {
      t: this.status.t,
      entities: Number(entities),
      datoms: Number(datoms),
      digest: decode.uuid(digest).text.replaceAll("-", ""),
      scopes: scopes.map(({ query, inputs, pattern }) => ({ query, inputs: inputs.map(inputOf), pattern })),
      memoryBytes: this.driver.engine.memoryBytes,
    };
  }

  pending(): readonly PendingWrite[] {
    return this.driver.pending.list;
  }

  dismiss({ id }: Rejection): void {
    const { rejections, role } = this.driver;
    if (!rejections.has(id.text)) return;
    rejections.dismiss(id.text);
    role.tabs?.dismiss([id.text]);
    this.driver.publish();
  }

  resolve(rejection: Rejection, data: TxData = [], options: ResolveOptions = {}): Transaction {
    const { strong, onConflict, checked = true, label } = options;
    const draft = options.draft === null ? undefined : this.#editedDraft(rejection);
    const how = draft ? { draft } : { onConflict, checked };
    return this.submit(data, { ...how, strong, label }, rejection);
  }

  signOut({ discard }: SignOutOptions = {}): Promise<void> {
    return signOut(this.driver, discard === true);
  }

  close(): Promise<void> {
    return this.driver.close();
  }

  [asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Asks the engine, because a rejection has no `draft` if it was listed while the engine was restarting. */
  #editedDraft(rejection: Rejection): string | undefined {
    const value = this.driver.rejections.settledOf(rejection);
    return value && this.driver.call({ case: "describe", value }).described?.description?.editedDraft;
  }

  #report(): Report {
    return this.driver.call({ case: "inspect", value: {} }).report as Report;
  }
}

function inputOf({ input }: LiveScope["inputs"][number]): Value {
  return input.case === "value" ? decode.value(input.value) : input.case === "edn" ? new Edn(input.value) : null;
}
