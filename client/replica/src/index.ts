/**
 * A local replica of an Annals database, for browsers and Node.js. Start with {@link openReplica}.
 * @module
 */
export { AnnalsError, BigInteger, Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, kw } from "annalsdb/browser";
export { add, attribute, call, cas, lookup, patch, retract, retractEntity } from "annalsdb/browser";
export { floats, vector } from "annalsdb/browser";
export type { Entity, EntityId, EntityMap, Forms, Report, TxData, Value } from "annalsdb/browser";
export type * from "./api.js";
export { DRAFT_PATTERN, DRAFT_SCHEMA } from "./draft-schema.js";
export { followStore, type FollowOptions, type Follower } from "./follower.js";
export type { Readable } from "./readable.js";
export { openReplica } from "./replica.js";
export { skip, type Skip } from "./skip.js";
export type { Loading, Local } from "./states.js";
export { indexedDbStore } from "./stores/indexeddb.js";
export { memoryStore } from "./stores/memory.js";
export type { Change, Contents, Entry, OpenStore, Store } from "./stores/store.js";
export { watch, type Watched } from "./watch.js";
