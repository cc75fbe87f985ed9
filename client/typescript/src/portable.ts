/** The exports that the entry points for Node.js and for browsers share. */
export type { AccessKey } from "./access.js";
export { AnnalsError, type ErrorKind, type Position } from "./errors.js";
export { add, attribute, call, cas, lookup, patch, retract, retractEntity } from "./forms.js";
export type { AttributeOptions, ValueType } from "./forms.js";
export { LiveSession, type LiveOptions } from "./live/session.js";
export type { Snapshot } from "./live/results/model.js";
export type { RowsSnapshot } from "./live/results/rows.js";
export type { EntityId, Fact, ScopeSnapshot } from "./live/results/scope.js";
export type { ConnectionState } from "./live/stream.js";
export { Subscription } from "./live/subscription.js";
export { operations } from "./schema.js";
export type { Checked, Exact, Forms, GeneratedSchema, Operation, Operations, Patch, Schema, Target, Untyped } from "./schema.js";
export type { Datom, Report } from "./transactions.js";
export { BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, kw } from "./values.js";
export type { Entity, EntityMap, Input, InputObject, TxData, Value } from "./values.js";
export { floats, vector } from "./vectors.js";
