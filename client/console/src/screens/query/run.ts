// The requests of the query screen.
import { apiUrl } from "../../api/http.ts";
import { databasePath, type Reader, type Snapshot } from "../../api/reader.ts";
import { session } from "../../api/session.ts";
import type { Column, Page } from "../../api/types.ts";
import { readLines, writeCsv } from "../../model/csv.ts";
import { isSingleForm, type Outline, outline, withoutComments } from "../../model/edn.ts";
import { shellWord } from "../../model/format.ts";
import { type Labels, loadLabels } from "../../model/labels.ts";
import type { Schema } from "../../model/schema.ts";
import { field, idOf, isObject, tagged, toEdn, type Value } from "../../model/value.ts";

export const PAGE_ROWS = 100;
const MAX_SPREAD_COLUMNS = 40;

export interface QuerySpec {
  text: string;
  /** One EDN value for each input. */
  inputs: string[];
  history: boolean;
}

export interface ResultPage {
  /** The elements of `:find`. In `columns`, a pull is replaced by its attributes. */
  found: Column[];
  columns: Column[];
  rows: Value[][];
  labels: Labels;
  next?: string;
  snapshot: Snapshot;
  schema: Schema;
  milliseconds: number;
}

/** The body is EDN, so that inputs can be typed as such. The query is a string, in which errors are then located. */
export function bodyOf({ text, inputs, history }: QuerySpec, more = ""): string {
  const values = outline(text).inputs.map((name, at) => {
    const value = withoutComments(inputs[at] ?? "").trim();
    if (isSingleForm(value)) return value;
    throw new Error(`the input ${name} needs one EDN value, such as 42, "text" or :a/keyword`);
  });
  const fields = [
    `:query ${toEdn(text)}`,
    values.length > 0 && `:inputs [${values.join(" ")}]`,
    history && ":history true",
    more,
  ];
  return `{${fields.filter(Boolean).join(" ")}}`;
}

export async function loadPage(reader: Reader, schema: Schema, spec: QuerySpec, resume?: string): Promise<ResultPage> {
  const started = performance.now();
  const body = bodyOf(spec, `:typed true :page-rows ${PAGE_ROWS} ${resume ? `:resume ${toEdn(resume)}` : ""}`);
  const page = await reader.read<Page<Value>>("query", body);
  const milliseconds = performance.now() - started;
  const { columns, rows } = spread(page.columns, rowsOf(page.result, spec.text), schema);
  const ids = rows.flatMap((row) =>
    row.flatMap((value, at) => (columns[at]?.type === "ref" ? [value ?? []].flat().slice(0, 3).map(idOf) : [])),
  );
  const labels = await loadLabels(reader, schema, ids);
  return {
    found: page.columns,
    columns,
    rows,
    labels,
    next: page.next ?? undefined,
    snapshot: reader.snapshot,
    schema,
    milliseconds,
  };
}

function rowsOf(result: Value, query: string): Value[][] {
  const { shape } = outline(query);
  if (result === null) return [];
  const rows = shape === "scalar" || shape === "tuple" ? [result] : (result as Value[]);
  return rows.map((row) => rowOf(row, shape));
}

function rowOf(row: Value, shape: Outline["shape"]): Value[] {
  if (shape === "scalar" || shape === "collection") return [row];
  return Array.isArray(row) ? row : members(row);
}

/** The values of a row that `:keys`, `:strs` or `:syms` has turned into a map. They are in the order of the columns. */
function members(row: Value): Value[] {
  const pairs = tagged(row)?.[1] as [Value, Value][] | undefined;
  return (pairs ?? Object.entries(row ?? {})).map(([, value]) => value as Value);
}

/** Gives each attribute of a pulled entity a column of its own. */
function spread(columns: Column[], rows: Value[][], schema: Schema): { columns: Column[]; rows: Value[][] } {
  const keysOf = columns.map((column, at) => {
    const isSpread =
      isPull(column) && rows.every(({ [at]: cell }) => cell === null || (isObject(cell) && !tagged(cell)));
    const keys = isSpread ? [...new Set(rows.flatMap((row) => Object.keys(row[at] ?? {})))] : [];
    return keys.length > 0 && keys.length <= MAX_SPREAD_COLUMNS ? keys : undefined;
  });
  const typeOf = (key: string) => (key === "db/id" ? "ref" : (schema.byIdent.get(key)?.type ?? null));
  return {
    columns: columns.flatMap(
      (column, at) => keysOf[at]?.map((key) => ({ name: `:${key}`, type: typeOf(key) })) ?? [column],
    ),
    rows: rows.map((row) => spreadRow(row, keysOf)),
  };
}

const spreadRow = (row: Value[], keysOf: (string[] | undefined)[]): Value[] =>
  row.flatMap((cell, at) => keysOf[at]?.map((key) => field(cell, key)) ?? [cell]);

const isPull = ({ name }: Column): boolean => name.startsWith("(pull ");

/** The whole result. In CSV, each attribute of a pulled entity has a column of its own. */
export async function download(reader: Reader, spec: QuerySpec, found: Column[], format: string): Promise<Blob> {
  if (format !== "csv" || !found.some(isPull)) return reader.download(bodyOf(spec), format);
  const ndjson = await reader.download(bodyOf(spec, ":typed true"), "ndjson");
  const { shape } = outline(spec.text);
  // Any row can have an attribute that the earlier ones do not have.
  const keysOf = found.map((column) => (isPull(column) ? new Set<string>() : undefined));
  for await (const lines of readLines(ndjson, reader.signal)) {
    const rows = lines.map((line) => rowOf(line, shape));
    keysOf.forEach((keys, at) =>
      rows.forEach((row) => keys && Object.keys(row[at] ?? {}).forEach((key) => keys.add(key))),
    );
  }
  const spreadKeys = keysOf.map((keys) =>
    keys?.size && ![...keys].some((key) => key.startsWith("#")) ? [...keys] : undefined,
  );
  const header = found.flatMap(({ name }, at) => spreadKeys[at]?.map((key) => `:${key}`) ?? [name]);
  return writeCsv(header, readLines(ndjson, reader.signal), (line) => spreadRow(rowOf(line, shape), spreadKeys));
}

/** The command leaves out the credential, so that it can be shared. */
export function curlCommand({ name, t, isLive }: Snapshot, spec: QuerySpec): string {
  const lines = [
    `curl ${shellWord(apiUrl(`${databasePath(name)}/query${isLive ? "" : `?as_of=${t}`}`))}`,
    session().credential && '-H "Authorization: Bearer $KEY"',
    "-H 'Content-Type: application/edn'",
    `--data-binary ${shellWord(bodyOf(spec))}`,
  ];
  return lines.filter(Boolean).join(" \\\n  ");
}
