// Converts a result from typed NDJSON to CSV, for the columns that the server's own CSV would write as one JSON cell.
import { idOf, isNumeric, isObject, plain, tagged, typeOf, type Value } from "./value.ts";

/** What a spreadsheet would evaluate. It is the server's rule (docs/command-line.md#formula-guard). */
const FORMULA = /^[\t\r]|^[\s\u0085]*([=@]|[+-](?!\d*$))/;

/** Reads a part of the lines at a time. */
export async function* readLines(ndjson: Blob, signal?: AbortSignal): AsyncGenerator<Value[]> {
  const reader = ndjson.stream().pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    signal?.throwIfAborted();
    const lines = chunk.value.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    yield lines.map((line) => JSON.parse(line) as Value);
  }
}

/** Each part becomes a blob, which the browser keeps outside the page's memory. */
export async function writeCsv(header: string[], lines: AsyncIterable<Value[]>, rowOf: (line: Value) => Value[]) {
  const parts = [new Blob([csvLine(header)])];
  for await (const part of lines) parts.push(new Blob([part.map((line) => csvLine(rowOf(line))).join("")]));
  return new Blob(parts, { type: "text/csv" });
}

export const csvLine = (row: Value[]): string => `${row.map(csvCell).join(",")}\n`;

function csvCell(value: Value): string {
  if (value === null) return "";
  const simple = untyped(value);
  const text = typeof simple === "object" ? JSON.stringify(simple) : String(simple);
  const guarded = !isNumeric(typeOf(value)) && FORMULA.test(text) ? JSON.stringify(text) : text;
  // Some spreadsheets also split at a semicolon or a tab, after which a formula could start.
  return guarded === "" || /[",;\t\r\n]/.test(guarded) ? `"${guarded.replaceAll('"', '""')}"` : guarded;
}

/** The value as plain JSON has it. A reference without other attributes becomes its id. */
function untyped(value: Value): Value {
  if (Array.isArray(value)) return value.map(untyped);
  if (!isObject(value)) return value;
  const contents = tagged(value)?.[1];
  if (contents !== undefined) return Array.isArray(contents) ? untyped(contents) : plain(value);
  if (Object.keys(value).join() === "db/id") return idOf(value);
  return Object.fromEntries(Object.entries(value).map(([key, member]) => [key, untyped(member)]));
}
