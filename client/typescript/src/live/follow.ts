/** Following the transaction log over gRPC. */
import * as decode from "../decode.js";
import { formatToken, freshness, parseBasis } from "../freshness.js";
import { LiveService, type FollowResponse } from "../generated/annals/v1/live_pb.js";
import type { Call, CallOptions, Pool } from "../pool.js";
import type { Datom } from "../transactions.js";
import type { Basis, ClientBasis } from "./basis.js";
import { SILENCE_MS } from "./link.js";

/** A committed transaction. */
export interface Transaction {
  t: number;
  /** Store this, and pass it to `follow` to continue after this transaction. It is also a read token. */
  position: string;
  /** The datoms that the caller can read. */
  datoms: Datom[];
  /** Set if a row-level policy hides some of what changed for the caller, so a copy of the data must be read again. */
  needsResync?: true;
}

/** Where a consumer starts. */
interface Origin {
  /** Returns a position or a t. */
  start(): number | string | Promise<string>;
  /** The read token of the handle. */
  token?: Basis;
}

/** Where a stream continues. The server rejects it if its history does not have `seen`. */
interface Cursor {
  afterT: bigint;
  seen?: Basis;
}

/** @internal Yields complete transactions until the consumer stops or the client is closed. */
export async function* follow(
  pool: Pool,
  name: string,
  clientBasis: ClientBasis,
  origin: Origin,
  { signal, timeoutMs = pool.timeoutMs }: CallOptions,
): AsyncGenerator<Transaction, void> {
  let cursor = cursorOf(await origin.start(), origin.token);
  signal?.throwIfAborted();
  let followed: Uint8Array | undefined;
  let received: Transaction[] = [];
  const requests = () => {
    received = []; // A new attempt repeats an incomplete transaction from its start.
    return [{ database: { name, incarnation: followed, ...freshness(clientBasis.required()) }, rowFormat: 3, ...cursor }];
  };
  const call: Call = { method: LiveService.method.follow, requests, isLongLived: true };
  const controller = new AbortController();
  const stop = () => controller.abort();
  const unregister = pool.onClose(stop);
  signal?.addEventListener("abort", stop);
  // A shorter timeout could expire between two heartbeats.
  const options = { signal: controller.signal, timeoutMs: Math.max(timeoutMs, SILENCE_MS) };
  try {
    for await (const response of pool.drive<FollowResponse>(call, options)) {
      const { incarnation, throughT, mark } = response;
      append(received, response);
      followed = Uint8Array.from(incarnation);
      const seen = { incarnation: followed, t: throughT, mark };
      cursor = { afterT: throughT > cursor.afterT ? throughT : cursor.afterT, seen };
      clientBasis.advance(seen);
      yield* received.splice(0, received.findLastIndex(({ t }) => t <= throughT) + 1);
    }
  } catch (error) {
    signal?.throwIfAborted();
    if (!controller.signal.aborted) throw error;
  } finally {
    unregister();
    signal?.removeEventListener("abort", stop);
  }
}

function cursorOf(after: number | string, token?: Basis): Cursor {
  if (typeof after === "string") {
    const seen = parseBasis(after, "position");
    return { afterT: seen.t, seen };
  }
  if (Number.isSafeInteger(after) && after >= 0) return { afterT: BigInt(after), seen: token };
  throw new RangeError(`afterT must be a t, which is a whole number that is not negative, not ${after}`);
}

/** Adds the datoms of a response, whose first may continue the last transaction. */
function append(received: Transaction[], { datoms, incarnation, marks }: FollowResponse): void {
  let current: Transaction | undefined;
  let count = 0;
  for (const [t, ...datom] of (datoms ? decode.rows(datoms) : []) as [number, ...Datom][]) {
    if (current?.t !== t) {
      const position = formatToken({ incarnation, t: BigInt(t), mark: marks[count++] });
      if (received.at(-1)?.t !== t) received.push({ t, position, datoms: [] });
      current = received[received.length - 1];
    }
    current.datoms.push(datom);
    if (datom[1].text === "annals/resync") current.needsResync = true;
  }
}
