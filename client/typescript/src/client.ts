/** Connecting, and the catalog of databases. */
/// <reference lib="esnext.disposable" preserve="true" />
import { identity, type Identity } from "./access.js";
import { Database } from "./database.js";
import { AnnalsError, unknownOutcome } from "./errors.js";
import { LATEST, SessionBases, checkReadLevel, type ReadLevel } from "./freshness.js";
import { AccessService, type WhoAmIResponse } from "./generated/annals/v1/access_pb.js";
import * as pb from "./generated/annals/v1/database_pb.js";
import { UnknownIds } from "./outcomes.js";
import { PendingReads } from "./pending-reads.js";
import { Pool, run, type Call, type CallOptions } from "./pool.js";
import { findProfile, type Profile } from "./profile.js";
import type { Schema, Untyped } from "./schema.js";

/** How to connect. Options override `$ANNALS_ENDPOINTS` and the like, which override the profile file. */
export interface ConnectOptions extends Partial<Profile> {
  /** The profile file. Defaults to `$ANNALS_PROFILE`, or else `./.annals/profile.toml`. */
  profile?: string;
  /** The default timeout of calls; 60 seconds if absent. */
  timeoutMs?: number;
  /** The default read level; `linearizable` if absent. */
  readLevel?: ReadLevel;
  /** Whether a busy client sends its short reads on a shared stream; `true` if absent. Disable it if a proxy must see each call. */
  multiplex?: boolean;
  /** Whether the reads of a database prefer one peer server, so that the servers cache different data; `false` if absent. */
  routeByDatabase?: boolean;
}

/** How to create a database. */
export interface CreateOptions extends CallOptions {
  ifNotExists?: boolean;
  /** Whether the first use of an attribute declares it. */
  schemaOnRead?: boolean;
  keepHistory?: boolean;
}

const CATALOG = pb.DatabaseService.method;

/** Returns a client. It connects on first use. If OpenTelemetry is installed, calls carry the current trace context. */
export async function connect(options: ConnectOptions = {}): Promise<Client> {
  checkReadLevel(options.readLevel);
  const telemetry = await import("@opentelemetry/api").catch(() => undefined);
  const headers = () => {
    const carrier = {};
    telemetry?.propagation.inject(telemetry.context.active(), carrier);
    return carrier;
  };
  const pool = new Pool(findProfile(options), options.timeoutMs ?? 60_000, headers, options);
  return new Client(pool, options.readLevel);
}

/**
 * Connections to a cluster. Calls are spread over the peer servers and retried when one fails. At every read level, reads see
 * everything that this client has written or read before.
 */
export class Client implements AsyncDisposable {
  readonly #pool: Pool;
  readonly #bases = new SessionBases();
  readonly #unknownIds = new UnknownIds();
  readonly #pendingReads = new PendingReads();
  readonly #readLevel?: ReadLevel;

  /** @internal */
  constructor(pool: Pool, readLevel?: ReadLevel) {
    [this.#pool, this.#readLevel] = [pool, readLevel];
  }

  /** Returns a handle to a database, without checking that it exists. */
  database<S extends Schema = Untyped>(name: string): Database<S> {
    const context = { bases: this.#bases, unknownIds: this.#unknownIds, pendingReads: this.#pendingReads };
    return new Database<S>(this.#pool, context, { name }, { readLevel: this.#readLevel });
  }

  /** Creates a database. */
  async createDatabase<S extends Schema = Untyped>(name: string, options: CreateOptions = {}): Promise<Database<S>> {
    const { ifNotExists, keepHistory, schemaOnRead } = options;
    const schemaFlexibility = schemaOnRead ? pb.SchemaFlexibility.READ : pb.SchemaFlexibility.WRITE;
    // A retry may find that an attempt whose response was lost has created it.
    const call: Call = {
      method: CATALOG.createDatabase,
      requests: () => [{ name, ifNotExists: ifNotExists || call.inDoubt, options: { schemaFlexibility, keepHistory } }],
    };
    const { database: created } = await run<pb.CreateDatabaseResponse>(this.#pool, call, options).catch((error: unknown) => {
      // After a retry, DB_EXISTS means that it has other options.
      throw error instanceof AnnalsError && error.code === "DB_EXISTS" ? error : catalogError(error, call);
    });
    const database = this.database<S>(name);
    if (created) database.note(created);
    return database;
  }

  /** Deletes a database and its history. */
  async deleteDatabase(name: string, options: CallOptions = {}): Promise<void> {
    const call: Call = { method: CATALOG.deleteDatabase, requests: () => [{ name }] };
    await run(this.#pool, call, options).catch((error: unknown) => {
      if (!(call.inDoubt && error instanceof AnnalsError && error.code === "DB_NOT_FOUND")) throw catalogError(error, call);
    });
    this.#bases.advance(name, LATEST); // A peer server may still know the name.
  }

  /** Returns the names of the databases, in order. The list is linearizable at every read level. */
  async listDatabases(options: CallOptions = {}): Promise<string[]> {
    const call: Call = { method: CATALOG.listDatabases, requests: () => [{}] };
    return (await run<pb.ListDatabasesResponse>(this.#pool, call, options)).databases.map(({ name }) => name);
  }

  /** Returns the principal that the servers take this client for, and its grants. */
  async whoami(options: CallOptions = {}): Promise<Identity> {
    const call: Call = { method: AccessService.method.whoAmI, requests: () => [{}] };
    return identity(await run<WhoAmIResponse>(this.#pool, call, options));
  }

  /** Closes the connections. */
  close(): void {
    this.#pool.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}

/** Returns the error for a failed attempt to create or delete a database. */
function catalogError(error: unknown, call: Call): unknown {
  return call.inDoubt ? unknownOutcome(error, "list the databases to learn the outcome", {}) : error;
}
