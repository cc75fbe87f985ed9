/** Errors, and their translation from google.rpc.Status messages. */
import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { ErrorDetailSchema, type SourcePlace } from "./generated/annals/v1/error_pb.js";

/** What the caller can do about an error. */
export type ErrorKind =
  | "unavailable" | "interrupted" | "incorrect" | "forbidden" | "unsupported"
  | "not-found" | "conflict" | "fault" | "busy";

/** The part of a request that caused an error. Lines and columns count from 1, and are 0 if the field is not text. */
export interface Position {
  /** For example `query`, `pattern` or `inputs[1]`. */
  field: string;
  line: number;
  column: number;
  length: number;
  sourceLine: string;
}

/** The results of `invalid`. */
const rejectedArguments = new WeakSet<object>();

/** A rejected or failed call. With the code `UNKNOWN_OUTCOME`, a write may have been committed. */
export class AnnalsError extends Error {
  override name = "AnnalsError";
  /** How to fix the problem. */
  readonly hint?: string;
  /** The facts in the message, by name. */
  readonly details: Readonly<Record<string, string>>;
  readonly position?: Position;
  /** The id of the request in the server's logs, if a server responded. */
  readonly requestId?: string;
  /** For an error from `pipeline`: how many of its transactions are known to be committed. */
  declare committed?: number;

  constructor(
    readonly kind: ErrorKind,
    /** A stable name such as `UNIQUE_CONFLICT`. */
    readonly code: string,
    message: string,
    more: { hint?: string; details?: Record<string, string>; position?: Position; cause?: unknown } = {},
  ) {
    super(message, "cause" in more ? { cause: more.cause } : undefined);
    [this.hint, this.details, this.position] = [more.hint, more.details ?? {}, more.position];
    this.requestId = this.details.request_id;
  }

  /** @internal */
  static [Symbol.hasInstance](x: unknown): boolean {
    return Object.prototype.isPrototypeOf.call(this.prototype, x as object) || (this === AnnalsError && rejectedArguments.has(x as object));
  }

  /** Returns the source line that caused the error with `^^^` under the position, if the cause is in a text. */
  where(): string | undefined {
    return markedLine(this.position);
  }
}

/** @internal */
function markedLine(at?: Position): string | undefined {
  if (!at?.line) return undefined;
  const { sourceLine, column, length } = at;
  const characters = [...sourceLine];
  const indent = characters.slice(0, column - 1).join("").replace(/[^\t]/gu, " ");
  return `${sourceLine}\n${indent}${"^".repeat(Math.max(1, Math.min(length, characters.length - indent.length)))}`;
}

/** @internal Returns an `AnnalsError` for an argument, which applications may also catch as the built-in error. */
export function invalid(BuiltIn: typeof TypeError | typeof RangeError, message: string, code = "INVALID_ARGUMENT", hint?: string): Error {
  const error = Object.assign(new BuiltIn(message), { kind: "incorrect", code, hint, details: {} });
  rejectedArguments.add(Object.defineProperty(error, "where", { value: AnnalsError.prototype.where }));
  return error;
}

/** Hints of the server that use protobuf or EDN, in the terms of this library. */
const HINTS = new Map([
  ["use string_value for arbitrary text", "for arbitrary text, use a string instead of a keyword or a Sym"],
  [
    "to remove a value, use [:db/retract e a] or [:db/retract e a v]",
    "to remove a value, use retract(entity, attribute) or null in patch(...); to omit it, use undefined",
  ],
  [
    "specify an attribute by its ident, such as :person/name",
    'specify an attribute by its ident, as in kw("person/name") or lookup("person/name", value)',
  ],
]);

/** @internal Returns the error in an encoded google.rpc.Status, unless it does not come from Annals. */
export function parseStatus(encoded: Uint8Array | undefined, request: unknown): AnnalsError | undefined {
  const rpcStatus = fields(encoded);
  const details = pairs(rpcStatus[3]);
  const info = fields(details.get("type.googleapis.com/google.rpc.ErrorInfo"));
  if (text(info[2]?.[0]) !== "annals") return undefined;
  const facts = Object.fromEntries([...pairs(info[3])].map(([key, bytes]) => [key, text(bytes)]));
  const { anomaly = "fault", hint, ...rest } = facts;
  const detail = details.get("type.googleapis.com/annals.v1.ErrorDetail");
  const place = detail && fromBinary(ErrorDetailSchema, detail).place;
  const more = { hint: HINTS.get(hint) ?? hint, details: rest, position: place && position(place, request) };
  const message = text(rpcStatus[2]?.[0]) + (rest.request_id ? ` (request ${rest.request_id})` : "");
  return new AnnalsError(anomaly as ErrorKind, text(info[1]?.[0]), message, more);
}

/** Returns the error in a field of a response. */
export function embeddedError(encoded: Uint8Array, request?: unknown): AnnalsError {
  return parseStatus(encoded, request) ?? new AnnalsError("fault", "INTERNAL", text(fields(encoded)[2]?.[0]));
}

/** Returns the error for a write that got no response because of `cause`, which can be the reason of an `AbortSignal`. */
export function unknownOutcome(cause: unknown, hint: string, details: Record<string, string>): AnnalsError {
  // The message of an `AnnalsError` already ends with its request id.
  const code = cause instanceof AnnalsError && cause.code !== "UNKNOWN_OUTCOME" ? `${cause.code}: ` : "";
  const message = `the write may have been committed: ${code}${Object(cause).message ?? String(cause)}`;
  if (cause instanceof AnnalsError && cause.requestId) details = { ...details, request_id: cause.requestId };
  return new AnnalsError("unavailable", "UNKNOWN_OUTCOME", message, { hint, details, cause });
}

/** @internal */
export function unreachable(
  endpoint: string,
  reason: string,
  hint = "check that the server is running, and the endpoints and certificates in the profile",
): AnnalsError {
  return new AnnalsError("unavailable", "UNREACHABLE", `no response from ${endpoint}: ${reason}`, { hint });
}

/** The length-delimited fields of a message by number: enough to read google.rpc.Status without its schema. */
export function fields(message?: Uint8Array): Partial<Record<number, Uint8Array[]>> {
  const found: Record<number, Uint8Array[]> = {};
  for (const reader = new BinaryReader(message ?? new Uint8Array()); reader.pos < reader.len; ) {
    const [number, type] = reader.tag();
    if (type === WireType.LengthDelimited) (found[number] ??= []).push(reader.bytes());
    else reader.skip(type);
  }
  return found;
}

/** Map entries and google.protobuf.Any both have a name in field 1 and a value in field 2. */
function pairs(messages: Uint8Array[] = []): Map<string, Uint8Array | undefined> {
  return new Map(messages.map(fields).map((pair) => [text(pair[1]?.[0]), pair[2]?.[0]]));
}

function text(bytes?: Uint8Array): string {
  return new TextDecoder().decode(bytes);
}

/** @internal */
function position({ field, line, column, startByte, endByte }: SourcePlace, request: unknown): Position {
  // The server names the text of a transaction by its older field.
  const source = (field === "tx_data" ? ["data"] : (field.match(/\w+/g) ?? [])).reduce(child, request);
  const found = typeof source === "string" ? source : child(source, "edn");
  if (typeof found !== "string" || !line) return { field, line: 0, column: 0, length: 0, sourceLine: "" };
  const length = [...text(new TextEncoder().encode(found).subarray(startByte, endByte))].length;
  return { field, line, column, length, sourceLine: found.split(/\r?\n/)[line - 1] ?? "" };
}

/** Returns a field of a message, which may be part of a oneof. */
function child(message: unknown, name: string): unknown {
  const key = name.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
  const all = Object(message);
  return all[key] ?? Object.values<{ case?: string; value?: unknown }>(all).find((part) => part?.case === key)?.value;
}
