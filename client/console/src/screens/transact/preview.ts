// What a transaction would change.
import { request } from "../../api/http.ts";
import { databasePath, Reader, type Snapshot } from "../../api/reader.ts";
import type { Report } from "../../api/types.ts";
import { type Change, datomOf, entitiesOf, netChanges } from "../../model/changes.ts";
import { labelAttributes, type Labels, loadLabels } from "../../model/labels.ts";
import type { Schema } from "../../model/schema.ts";
import { idOf, plain, tOf } from "../../model/value.ts";

export interface Preview {
  text: string;
  changes: Change[];
  labels: Labels;
  excises: boolean;
}

export async function loadPreview(
  latest: Snapshot,
  schema: Schema,
  text: string,
  signal: AbortSignal,
): Promise<Preview | undefined> {
  if (!text.trim()) return undefined;
  const report = await request<Report>(`${pathOf(latest, "speculate")}&typed`, { body: { data: text }, signal });
  const datoms = report.datoms.map(datomOf);
  const isAutomatic = ({ e, a }: Change) =>
    tOf(e) === report.t && ["db/txInstant", "annals/principal"].includes(a) && !text.includes(a);
  const changes = netChanges(datoms, schema).filter((change) => !isAutomatic(change));
  const existing = await loadLabels(new Reader(latest, signal), schema, entitiesOf(changes, schema));
  // New entities get their names from this transaction.
  const naming = new Set(labelAttributes(schema).map(({ ident }) => ident));
  const names = datoms.filter(({ a, added }) => added && naming.has(a)).map(({ e, v }) => [e, plain(v)] as const);
  const tempids = Object.entries(report.tempids).map(([tempid, id]) => [idOf(id), tempid] as const);
  const labels = new Map(
    [...tempids, ...names.reverse(), ...existing].map(([id, name]) => [id, name.slice(0, 80) || id]),
  );
  return { text, changes, labels, excises: datoms.some(({ a }) => a === "db/excise") };
}

export const pathOf = ({ name, incarnation }: Snapshot, operation: string): string =>
  `${databasePath(name)}/${operation}?incarnation=${incarnation}`;
