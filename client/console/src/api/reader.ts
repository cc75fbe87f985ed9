// Reads of one database at one time.
import type { Value } from "../model/value.ts";
import { Problem, request, requestBlob } from "./http.ts";
import type { Page } from "./types.ts";

/** The database value that a screen shows. */
export interface Snapshot {
  name: string;
  incarnation: string;
  t: number;
  /** Whether `t` follows the latest transaction. */
  isLive: boolean;
}

export const databasePath = (name: string): string => `databases/${encodeURIComponent(name)}`;

/** The path of an operation on this incarnation of a database. */
export const pathOf = ({ name, incarnation }: Snapshot, operation: string): string =>
  `${databasePath(name)}/${operation}?incarnation=${incarnation}`;

export class Reader {
  constructor(
    readonly snapshot: Snapshot,
    readonly signal?: AbortSignal,
  ) {}

  /** The same database as of an earlier t. */
  at(t: number): Reader {
    return t === this.snapshot.t ? this : new Reader({ ...this.snapshot, t, isLive: false }, this.signal);
  }

  /**
   * Calls `send` with the path of an operation at this time. The present is read at its exact basis, which unlike
   * `as_of` keeps the values without history that have just been replaced. The server can discard an old basis.
   */
  async with<T>(operation: string, send: (path: string) => Promise<T>): Promise<T> {
    const { t, isLive } = this.snapshot;
    const path = pathOf(this.snapshot, operation);
    try {
      if (isLive) return await send(`${path}&t=${t}`);
    } catch (error) {
      if (!(error instanceof Problem && error.body.code === "BASIS_COLLECTED")) throw error;
    }
    return send(`${path}&min_t=${t}&as_of=${t}`);
  }

  read<T>(operation: string, body: object | string): Promise<T> {
    return this.with(operation, (path) => request<T>(path, { body, signal: this.signal }));
  }

  /** The whole result of a query, however many pages it has. */
  download(body: object | string, format: string): Promise<Blob> {
    const options = { body, signal: this.signal };
    return this.with("query", (path) => requestBlob(`${path}&format=${format}&timeout_ms=3600000`, options));
  }

  async query<T>(query: string, inputs: Value[] = [], options: object = {}): Promise<T> {
    return (await this.read<Page<T>>("query", { query, inputs, typed: true, ...options })).result;
  }

  async pull(pattern: string, entities: Value[]): Promise<Value[]> {
    if (entities.length === 0) return [];
    return (await this.read<Page<Value[]>>("pull", { pattern, entities, typed: true })).result;
  }
}
