/** The ids and reports of transactions. */
import * as decode from "./decode.js";
import { AnnalsError } from "./errors.js";
import { formatToken } from "./freshness.js";
import type { TransactionReport } from "./generated/annals/v1/common_pb.js";
import type { Keyword, Value } from "./values.js";

/** A fact: entity, attribute, value, transaction, and whether it was asserted or retracted. */
export type Datom = [e: number | bigint, a: Keyword, v: Value, tx: number | bigint, added: boolean];

/** The outcome of a transaction. */
export interface Report {
  /** The sequence number of the transaction, as `asOf` takes it. */
  t: number;
  /** The entity id of the transaction. */
  tx: number | bigint;
  instant: Date;
  tempids: Record<string, number | bigint>;
  /** Empty in a pipeline or a live session, and for reports over 64 MiB; the log has them. */
  datoms: Datom[];
  /** Makes `atLeast` of any client read this transaction. Empty in the report of `speculate` or `preview`. */
  readToken: string;
}

export function report(message: TransactionReport | undefined): Report {
  if (!message) throw new AnnalsError("fault", "INTERNAL", "the response has no report");
  return {
    t: Number(message.t),
    tx: decode.integer(message.tx),
    instant: decode.instant(message.instantMs),
    tempids: Object.fromEntries(message.tempids.map(({ name, entity }) => [name, decode.integer(entity)])),
    datoms: message.datoms ? (decode.rows(message.datoms) as Datom[]) : [],
    readToken: formatToken(message),
  };
}

/** Returns a report without a read token, because the database may never reach its `t`. */
export function uncommittedReport(message: TransactionReport | undefined): Report {
  return { ...report(message), readToken: "" };
}

/** Random bytes for 256 ids, because each call of the generator is slow. */
const random = new Uint8Array(4096);
let randomUsed = random.length;

/** Returns a version 7 UUID. */
export function newTxId(): Uint8Array {
  if (randomUsed === random.length) {
    crypto.getRandomValues(random);
    randomUsed = 0;
  }
  const id = random.slice(randomUsed, (randomUsed += 16));
  for (let at = 5, millis = Date.now(); at >= 0; at--, millis /= 256) id[at] = millis % 256;
  id[6] = (id[6] & 0x0f) | 0x70;
  id[8] = (id[8] & 0x3f) | 0x80;
  return id;
}
