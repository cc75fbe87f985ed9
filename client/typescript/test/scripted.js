// A carrier whose server side is played by the test.
import { setImmediate } from "node:timers/promises";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as encode from "../dist/encode.js";
import { SessionBases } from "../dist/freshness.js";
import { ResultShape } from "../dist/generated/annals/v1/common_pb.js";
import { LiveRequestSchema, LiveResponseSchema } from "../dist/generated/annals/v1/live_pb.js";
import { LiveSession } from "../dist/live/session.js";
import { LiveStream } from "../dist/live/stream.js";
import { Backoff } from "../dist/retry.js";

export const INCARNATION = new Uint8Array(16).fill(7);
export const HEADER = { shape: ResultShape.BAG };

/** Waits until all promise callbacks have run. It is not affected by mocked timers. */
export const settled = setImmediate;

export const parseRequest = (bytes) => fromBinary(LiveRequestSchema, bytes);
export const response = (fields) => toBinary(LiveResponseSchema, create(LiveResponseSchema, fields));
export const advance = (t) => ({ incarnation: INCARNATION, basisT: BigInt(t) });

/** Returns a session, and the server side of its latest connection. Timers must be mocked. */
export function scripted(context, settings = {}) {
  const server = {
    connections: 0,
    requests: [],
    part: (fields) => server.connection.received(response(fields)),
    update: (t, changes = [], outcomes = []) => server.part({ changes, outcomes, advance: advance(t) }),
    fail: (kind, code, details) => server.part({ error: status(kind, code, details) }),
    /** Fails the connection, and returns the first request of the next one. */
    async reconnect(kind = "unavailable", code = "DRAINING", details = {}) {
      server.fail(kind, code, details);
      context.mock.timers.tick(1000);
      await settled();
      return server.requests[0];
    },
  };
  const carrier = {
    failover: new Backoff(),
    async connect(connection) {
      const requests = [];
      Object.assign(server, { connection, requests, connections: server.connections + 1 });
      connection.opened((bytes) => requests.push(parseRequest(bytes)));
    },
  };
  const clientBasis = new SessionBases().of("db", "session");
  const session = new LiveSession(new LiveStream(carrier, { database: "db", timeoutMs: 600_000, clientBasis, ...settings }));
  context.after(() => session.close());
  return { session, server };
}

/** Encodes a google.rpc.Status. */
export function status(anomaly, code, details = {}) {
  const message = (...fields) => {
    const writer = new BinaryWriter();
    for (const [number, x] of fields) writer.tag(number, WireType.LengthDelimited).bytes(Buffer.from(x));
    return writer.finish();
  };
  const metadata = Object.entries({ anomaly, ...details }).map(([key, x]) => [3, message([1, key], [2, x])]);
  const info = message([1, code], [2, "annals"], ...metadata);
  return message([2, code.toLowerCase()], [3, message([1, "type.googleapis.com/google.rpc.ErrorInfo"], [2, info])]);
}

export function chunk(rows) {
  const column = (_, at) => ({ kind: { case: "values", value: { values: rows.map((row) => encode.value(row[at])) } } });
  return { rowCount: rows.length, columns: rows[0]?.map(column) };
}

export function splice(id, at, removed, rows, more = {}) {
  return { id: BigInt(id), splices: [{ at, removed, inserted: rows.length }], rows: chunk(rows), ...more };
}

export function reset(id, rows, more = {}) {
  return splice(id, 0, 0, rows, { reset: true, header: HEADER, ...more });
}

export function committed({ txId }, t) {
  return { txId, outcome: { case: "committed", value: { t: BigInt(t) } } };
}

/** Returns a function that yields pseudorandom integers below its argument. */
export function random(seed) {
  let state = Math.imul(seed + 1, 0x9e3779b1);
  return (bound) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return Math.floor((state / 2 ** 32) * bound);
  };
}
