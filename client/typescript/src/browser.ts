/**
 * Live queries and transactions over a WebSocket, without any dependency on Node.js. Start with {@link connect}.
 * @module
 */
import { bearer, type AccessKey } from "./access.js";
import { AnnalsError } from "./errors.js";
import { SessionBases, checkReadLevel } from "./freshness.js";
import { LiveSession, type LiveOptions } from "./live/session.js";
import { LiveStream } from "./live/stream.js";
import { WebSocketCarrier, socketUrl, type WebSocketClass } from "./live/websocket.js";
import type { Schema, Untyped } from "./schema.js";

export * from "./portable.js";
export type { WebSocketClass };

/** How to reach a database from a browser. */
export interface BrowserOptions extends LiveOptions {
  /** The URL of a web listener, such as `https://db.example.com`. In a page, it can also be a path on the same origin. */
  url: string | URL;
  database: string;
  /**
   * A JWT or an access key. A function is called for every connection, and again before a JWT expires. If it throws, it is
   * retried like a failed connection.
   */
  token?: AccessKey;
  /** The time that a transaction may take, including reconnections; 60 seconds if absent. */
  timeoutMs?: number;
  /** What the first result of a subscription includes; `linearizable` if absent. With `session`, it may miss recent commits. */
  readLevel?: "linearizable" | "session";
  /** An implementation to use instead of the global one, such as that of the package `ws`. */
  WebSocket?: WebSocketClass;
}

/** Returns a live session. It connects on first use, so it is safe to create when a module is loaded. */
export function connect<S extends Schema = Untyped>(options: BrowserOptions): LiveSession<S> {
  const { database, token, minIntervalMs, readLevel, timeoutMs = 60_000 } = options;
  checkReadLevel(readLevel);
  if (typeof database !== "string" || !database) {
    throw new AnnalsError("incorrect", "CONFIG", "the database is missing", { hint: "pass its name as database" });
  }
  const credential = token === undefined ? token : bearer(token, "token");
  const carrier = new WebSocketCarrier(socketUrl(options.url), options.WebSocket, credential, typeof token === "function");
  const clientBasis = new SessionBases().of(database, readLevel);
  return new LiveSession<S>(new LiveStream(carrier, { database, minIntervalMs, timeoutMs, clientBasis }));
}
