import type { Reader } from "../../api/reader.ts";
import { readLines, writeCsv } from "../../model/csv.ts";
import { labelAttributes, labelOf, labelPattern } from "../../model/labels.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { field, idOf, type Value } from "../../model/value.ts";
import { type TableView, wholeQuery } from "./tableQuery.ts";

/** All rows and attributes of a table, as CSV. A reference has the name that the table shows, or else its id. */
export async function downloadTable(reader: Reader, schema: Schema, view: TableView): Promise<Blob> {
  const candidates = labelAttributes(schema);
  const query = wholeQuery(view, labelPattern(schema, candidates));
  const ndjson = await reader.download({ query, typed: true }, "ndjson");
  const nameOf = (target: Value) => labelOf(target, candidates) || idOf(target);
  const cellOf = (entity: Value, { ident, type }: Attribute): Value => {
    const value = field(entity, ident);
    if (type !== "ref" || value === null) return value;
    return Array.isArray(value) ? value.map(nameOf) : nameOf(value);
  };
  const header = ["db/id", ...view.attributes.map(({ name }) => name)];
  return writeCsv(header, readLines(ndjson, reader.signal), (line) => {
    const [e, entity] = line as [Value, Value];
    return [e, ...view.attributes.map((attribute) => cellOf(entity, attribute))];
  });
}
