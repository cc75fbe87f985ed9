/** Messages to JavaScript values, a column at a time. */
import { fromBinary, type DescMessage } from "@bufbuild/protobuf";
import { configureTextEncoding, getTextEncoding } from "@bufbuild/protobuf/wire";
import { AnnalsError } from "./errors.js";
import * as pb from "./generated/annals/v1/value_pb.js";
import { Decimal, Edn, Keyword, Sym, Tagged, Uri, Uuid, type Value } from "./values.js";

const TEXTS: Partial<Record<pb.TextKind, (text: string) => Value>> = {
  [pb.TextKind.STRING]: (text) => text,
  [pb.TextKind.KEYWORD]: (text) => new Keyword(text),
  [pb.TextKind.SYMBOL]: (text) => new Sym(text),
  [pb.TextKind.URI]: (text) => new Uri(text),
  [pb.TextKind.BIGINT]: BigInt,
  [pb.TextKind.BIGDEC]: (text) => new Decimal(text),
};

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });
const BYTE_ORDER_MARK = Uint8Array.of(0xef, 0xbb, 0xbf);
const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** Parses a response. Before 2.17, the runtime drops U+FEFF from the start of a string unless it gets another decoder. */
export function message(schema: DescMessage, bytes: Uint8Array): unknown {
  const encoding = getTextEncoding();
  if (encoding.decodeUtf8(BYTE_ORDER_MARK)) return fromBinary(schema, bytes);
  configureTextEncoding({ ...encoding, decodeUtf8: (text) => UTF8.decode(text) });
  try {
    return fromBinary(schema, bytes);
  } finally {
    configureTextEncoding(encoding); // the setting is shared with the rest of the program
  }
}

export function value({ kind }: pb.Value): Value {
  switch (kind.case) {
    case "nilValue": return null;
    case "keywordValue": return new Keyword(kind.value);
    case "symbolValue": return new Sym(kind.value);
    case "uriValue": return new Uri(kind.value);
    case "ednValue": return new Edn(kind.value);
    case "bigdecValue": return new Decimal(kind.value);
    case "bigintValue": return BigInt(kind.value);
    case "longValue": case "refValue": return integer(kind.value);
    case "instantValue": return instant(kind.value);
    case "uuidValue": return uuid(kind.value);
    case "charValue": return String.fromCodePoint(kind.value);
    case "tupleValue": case "listValue": case "vectorValue": case "setValue": return kind.value.values.map(value);
    case "mapValue": return map(kind.value);
    case "taggedValue": return new Tagged(kind.value.tag, kind.value.value ? value(kind.value.value) : null);
    case undefined: throw unknownFormat();
    default: return kind.value;
  }
}

export function rows({ columns, rowCount }: pb.Chunk): Value[][] {
  const decoded = columns.map(column);
  const all = [];
  for (let row = 0; row < rowCount; row++) all.push(decoded.map((cells) => cells[row]));
  return all;
}

function column({ kind }: pb.Column): Value[] {
  switch (kind.case) {
    case "refs": return kind.value.ids.map(integer);
    case "longs": return kind.value.values.map(integer);
    case "instants": return kind.value.millis.map(instant);
    case "uuids": return Array.from({ length: kind.value.length / 16 }, (_, at) => uuid(kind.value.subarray(at * 16)));
    case "texts": return texts(kind.value);
    case "dictionary": {
      const entries = kind.value.entries ? texts(kind.value.entries) : [];
      return kind.value.codes.map((code) => entries[code]);
    }
    case "values": return kind.value.values.map(value);
    case "records": return records(kind.value);
    case undefined: throw unknownFormat();
    default: return kind.value.values;
  }
}

/** A number where that is exact, and a bigint otherwise. */
export function integer(x: bigint): number | bigint {
  const number = Number(x);
  return Number.isSafeInteger(number) ? number : x;
}

export function instant(millis: bigint): Date {
  const date = new Date(Number(millis));
  if (Number.isNaN(date.getTime())) throw new RangeError(`the instant ${millis} ms is outside the range of Date`);
  return date;
}

export function uuid(bytes: Uint8Array): Uuid {
  let text = "";
  for (let at = 0; at < 16; at++) text += (at === 4 || at === 6 || at === 8 || at === 10 ? "-" : "") + HEX[bytes[at]];
  return new Uuid(text);
}

/** An object if all keys are keywords, and a `Map` otherwise. */
function map({ keys, values }: pb.ValueMap): Value {
  const entries = keys.map((key, at) => [value(key), value(values[at])] as const);
  return entries.every(([key]) => key instanceof Keyword) ? Object.fromEntries(entries) : new Map(entries);
}

function texts({ kind, data, lengths }: pb.TextColumn): Value[] {
  let end = 0;
  if (kind === pb.TextKind.BYTES) return lengths.map((length) => Uint8Array.from(data.subarray(end, (end += length))));
  const convert = TEXTS[kind];
  if (!convert) throw unknownFormat();
  const whole = UTF8.decode(data);
  const units = whole.length === data.length ? lengths : utf16Lengths(data, lengths);
  return units.map((length) => convert(whole.slice(end, (end += length))));
}

/** Converts the lengths of consecutive UTF-8 strings from bytes to UTF-16 code units. */
function utf16Lengths(data: Uint8Array, lengths: number[]): number[] {
  let at = 0;
  return lengths.map((length) => {
    let units = 0;
    for (const end = at + length; at < end; at++) units += data[at] >= 0xf0 ? 2 : Number((data[at] & 0xc0) !== 0x80);
    return units;
  });
}

function records({ rowCount, fields }: pb.RecordColumn): Value[] {
  const entries = Array.from({ length: rowCount }, (): [string, Value][] => []);
  for (const { key, values, present } of fields) {
    const holders = present.length ? entries.filter((_, row) => present[row]) : entries;
    if (values) column(values).forEach((cell, at) => holders[at].push([key, cell]));
  }
  return entries.map((record) => (record.length ? Object.fromEntries(record) : null));
}

function unknownFormat(): AnnalsError {
  const text = "the server sent a kind of value that this client does not know";
  return new AnnalsError("incorrect", "FORMAT_UNSUPPORTED", text, { hint: "upgrade the annalsdb package" });
}
