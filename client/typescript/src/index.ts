/**
 * Client for Annals, an immutable, time-aware Datalog database. Start with {@link connect}.
 * @module
 */
export type { AccessKey, Grant, Identity } from "./access.js";
export { Client, connect, type ConnectOptions, type CreateOptions } from "./client.js";
export { Database, View, type Datom, type Index, type LogEntry, type Point, type Report } from "./database.js";
export { AnnalsError, type ErrorKind, type Position } from "./errors.js";
export { add, attribute, cas, lookup, retract, retractEntity, type AttributeOptions, type ValueType } from "./forms.js";
export type { CallOptions } from "./pool.js";
export { Rows } from "./rows.js";
export { BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, kw } from "./values.js";
export type { Entity, EntityMap, TxData, Value } from "./values.js";
