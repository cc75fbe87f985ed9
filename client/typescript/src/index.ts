/**
 * Client for Annals, an immutable, time-aware Datalog database. Start with {@link connect}.
 * @module
 */
export type { Grant, Identity } from "./access.js";
export { Client, connect, type ConnectOptions, type CreateOptions } from "./client.js";
export { Database } from "./database.js";
export type { ReadLevel } from "./freshness.js";
export type { Transaction } from "./live/follow.js";
export type { CallOptions } from "./pool.js";
export * from "./portable.js";
export { Rows } from "./rows.js";
export { SerializableTransaction } from "./serializable.js";
export { View, type Index, type LogEntry, type Point, type ReadOptions } from "./view.js";
