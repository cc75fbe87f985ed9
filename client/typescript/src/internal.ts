/** What the package annalsdb-replica of the same release uses. It is not public, and can change in any release. */
export { bearer } from "./access.js";
export * as decode from "./decode.js";
export * as encode from "./encode.js";
export { embeddedError, fields, unknownOutcome } from "./errors.js";
export type { Carrier } from "./live/carrier.js";
export { Link, broken } from "./live/link.js";
export { Listeners } from "./live/listeners.js";
export { keyOf } from "./live/results/equality.js";
export type { List } from "./live/results/list.js";
export type { Version } from "./live/results/model.js";
export { Result } from "./live/results/result.js";
export { RowsModel } from "./live/results/rows.js";
export type { Subject } from "./live/stream.js";
export { Subscription } from "./live/subscription.js";
export { WebSocketCarrier, socketUrl } from "./live/websocket.js";
export { MAX_TIMER_MS, isTransient } from "./retry.js";
export { asWritten } from "./rows.js";
export { newTxId, report } from "./transactions.js";
