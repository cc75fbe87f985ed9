/** Reads the source of a pipeline while its transactions are being committed. */
import { setImmediate } from "node:timers/promises";
import { create, toBinary } from "@bufbuild/protobuf";
import * as encode from "./encode.js";
import { StreamedTransactionSchema, type StreamedTransaction } from "./generated/annals/v1/transact_pb.js";
import { newTxId } from "./transactions.js";
import type { TxData } from "./values.js";

const WINDOW_TRANSACTIONS = 1024;
const WINDOW_BYTES = 8 << 20;
/** How long a synchronous source may keep the event loop from sending. */
const BLOCKING_MS = 50;

/**
 * Yields whatever the source has produced while the previous window was in flight. A transaction therefore waits for at
 * most one round trip, and no stream stays open while the source is idle. An error of the source follows its last window.
 */
export async function* windows(
  source: Iterable<TxData> | AsyncIterable<TxData>,
  signal?: AbortSignal,
): AsyncGenerator<StreamedTransaction[]> {
  const queued: StreamedTransaction[] = [];
  let [bytes, ended, stopped] = [0, false, false];
  let [ready, drained] = [() => {}, () => {}];
  const wake = () => ready();

  async function read(): Promise<void> {
    let pauseAt = 0;
    for await (const data of source) {
      if (stopped) return;
      const transaction = create(StreamedTransactionSchema, { txId: newTxId(), data: encode.transaction(data) });
      bytes += toBinary(StreamedTransactionSchema, transaction).length;
      const full = queued.push(transaction) >= WINDOW_TRANSACTIONS || bytes >= WINDOW_BYTES;
      wake();
      if (!full && (Symbol.asyncIterator in source || performance.now() < pauseAt)) continue;
      await new Promise<void>((resolve) => (drained = resolve));
      if (stopped) return;
      pauseAt = performance.now() + BLOCKING_MS;
    }
  }

  const reading = read().finally(() => (ended = true));
  reading.then(wake, wake);
  signal?.addEventListener("abort", wake);
  try {
    while (queued.length || !ended) {
      signal?.throwIfAborted();
      if (queued.length) {
        await setImmediate(); // lets a fast source fill the window
        bytes = 0;
        yield queued.splice(0);
      } else {
        drained();
        await new Promise<void>((resolve) => (ready = resolve));
      }
    }
    await reading;
  } finally {
    signal?.removeEventListener("abort", wake);
    stopped = true;
    drained();
  }
}
