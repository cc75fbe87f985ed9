// What a transaction would change. The preview is the read of a serializable transaction, which Commit completes.
import { Problem, request } from "../../api/http.ts";
import { pathOf, Reader, type Snapshot } from "../../api/reader.ts";
import type { Report } from "../../api/types.ts";
import { type Change, type Datom, datomOf, entitiesOf, netChanges } from "../../model/changes.ts";
import { labelOf, labelAttributes, type Labels, loadLabels } from "../../model/labels.ts";
import { withNames } from "../../model/mentions.ts";
import type { Schema } from "../../model/schema.ts";
import { type Id, idOf, isProvisional, tOf } from "../../model/value.ts";
import { findAbsences, type Reference } from "./absences.ts";
import { describeMissed, findTakenKey, missedRemovals, removalsOf } from "./intent.ts";

export interface Preview {
  text: string;
  /** With this token, the commit fails if anything that the preview has read has changed. */
  transaction?: string;
  changes: Change[];
  labels: Labels;
  excises: boolean;
  /** Equal for previews with the same effect, even if the ids of their new entities differ. */
  effect: string;
  /** The entities that lose all their facts. */
  deleted: Set<Id>;
  /** Why it must not be committed. */
  obstacle?: string;
  /** The parts of it that have no effect. */
  omissions: string[];
}

export async function loadPreview(
  latest: Snapshot,
  schema: Schema,
  text: string,
  signal?: AbortSignal,
): Promise<Preview | undefined> {
  if (!text.trim()) return undefined;
  const report = await speculate(latest, text, signal);
  const datoms = report.datoms.map(datomOf);
  const isAutomatic = ({ e, a }: Change) =>
    tOf(e) === report.t && ["db/txInstant", "annals/principal"].includes(a) && !text.includes(a);
  const changes = netChanges(datoms, schema).filter((change) => !isAutomatic(change));
  const missed = missedRemovals(removalsOf(text, schema), datoms);
  const stored = [...missed.map(({ e }) => e), ...entitiesOf(changes, schema)].filter((id) => !isProvisional(id));
  const [existing, { transaction, deleted, dangling }] = await Promise.all([
    loadLabels(new Reader(latest, signal), schema, stored),
    findAbsences(latest, schema, text, report, signal),
  ]);
  // Like a compare-and-swap, removing a single value requires that it has not changed.
  const [obstacle] = [
    findTakenKey(text, report, schema) ?? [],
    missed.filter(({ attribute }) => !attribute.isMany).map(describeMissed),
    dangling.map(describeDangling),
  ].flat();
  const omissions = missed.filter(({ attribute }) => attribute.isMany).map(describeMissed);
  const tempids = Object.entries(report.tempids).map(([tempid, id]) => [idOf(id), tempid.slice(0, 80)] as const);
  return {
    text,
    transaction,
    changes,
    labels: new Map([...tempids, ...newLabels(datoms, schema), ...existing]),
    excises: datoms.some(({ a }) => a === "db/excise"),
    effect: effectOf(changes, deleted, report.t, schema),
    deleted,
    obstacle: obstacle && withNames(obstacle, existing),
    omissions: omissions.map((omission) => withNames(omission, existing)),
  };
}

const describeDangling = ({ a, target }: Reference): string =>
  `:${a} would refer to entity ${target}, which does not exist after this transaction`;

/** A new token for a preview that has conflicted, if the transaction still has exactly the effect that it showed. */
export async function renewToken(latest: Snapshot, schema: Schema, shown: Preview): Promise<string | undefined> {
  const preview = await loadPreview(latest, schema, shown.text).catch(() => undefined);
  return preview?.effect === shown.effect && !preview.obstacle ? preview.transaction : undefined;
}

async function speculate(latest: Snapshot, data: string, signal?: AbortSignal): Promise<Report> {
  const send = (transaction?: string) =>
    request<Report>(`${pathOf(latest, "speculate")}&typed`, { body: { data, transaction }, signal });
  try {
    return await send("new");
  } catch (error) {
    // A serializable transaction cannot preview an excision, or a change of the schema, an ident or a function.
    if (error instanceof Problem && error.body.code === "INVALID_ARGUMENT") return send();
    throw error;
  }
}

/** Numbers the new entities, including transaction `t`, in the order in which they appear. */
function effectOf(changes: Change[], deleted: Set<Id>, t: number, schema: Schema): string {
  const created = [...new Set(entitiesOf(changes, schema))].filter((id) => isProvisional(id) || tOf(id) === t);
  const numbers = new Map(created.map((id, at) => [id, `new ${at}`]));
  const rows = changes.map(({ e, a, before, after }) => {
    const target = after !== undefined && schema.byIdent.get(a)?.type === "ref" ? numbers.get(idOf(after)) : undefined;
    return [numbers.get(e) ?? e, a, before, target ?? after];
  });
  return JSON.stringify([rows, [...deleted]]);
}

/** New entities get their names from the transaction. */
function newLabels(datoms: Datom[], schema: Schema): [Id, string][] {
  const candidates = labelAttributes(schema);
  const added = datoms.filter(({ added }) => added);
  return [...Map.groupBy(added, ({ e }) => e)].flatMap(([e, own]) => {
    const label = labelOf(Object.fromEntries(own.map(({ a, v }) => [a, v])), candidates);
    return label ? [[e, label.slice(0, 80)]] : [];
  });
}
