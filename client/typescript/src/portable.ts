/** The exports that the entry points for Node.js and for browsers share. */
export type { AccessKey } from "./access.js";
export { AnnalsError, type ErrorKind, type Position } from "./errors.js";
export { add, attribute, cas, lookup, patch, retract, retractEntity, type AttributeOptions, type ValueType } from "./forms.js";
export { LiveSession, type LiveOptions } from "./live/session.js";
export type { Snapshot } from "./live/results/model.js";
export type { RowsSnapshot } from "./live/results/rows.js";
export type { EntityId, Fact, ScopeSnapshot } from "./live/results/scope.js";
export type { ConnectionState } from "./live/stream.js";
export { Subscription } from "./live/subscription.js";
export type { Datom, Report } from "./transactions.js";
export { BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, kw } from "./values.js";
export type { Entity, EntityMap, Input, InputObject, TxData, Value } from "./values.js";
