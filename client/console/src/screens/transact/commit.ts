// Previews and commits a transaction.
import { useRef, useState } from "react";
import { Problem, request } from "../../api/http.ts";
import { databasePath, Reader, type Snapshot } from "../../api/reader.ts";
import type { Report } from "../../api/types.ts";
import { type Change, datomOf, entitiesOf, netChanges } from "../../model/changes.ts";
import { labelAttributes, type Labels, loadLabels } from "../../model/labels.ts";
import type { Schema } from "../../model/schema.ts";
import { idOf, plain, tOf } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";

export interface Preview {
  text: string;
  changes: Change[];
  labels: Labels;
  excises: boolean;
}

interface Attempt {
  text: string;
  isBusy?: boolean;
  /** Whether an attempt may have been committed, although no report has arrived. */
  isUncertain?: boolean;
  error?: Error;
  report?: Report;
}

export async function loadPreview(
  latest: Snapshot,
  schema: Schema,
  text: string,
  signal: AbortSignal,
): Promise<Preview | undefined> {
  if (!text.trim()) return undefined;
  const report = await request<Report>(pathOf(latest, "speculate"), { body: { data: text }, signal });
  const datoms = report.datoms.map(datomOf);
  const isAutomatic = ({ e, a }: Change) => tOf(e) === report.t && ["db/txInstant", "annals/principal"].includes(a);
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

/** Commits `text`. Each text keeps its id until it is committed, so that no retry applies it twice. */
export function useCommit(text: string, onCommitted: () => void): Omit<Attempt, "text"> & { send: () => void } {
  const { latest, refresh } = useDatabase();
  const [attempt, setAttempt] = useState<Attempt>({ text });
  const ids = useRef(new Map<string, string>());
  const current: Attempt = attempt.text === text ? attempt : { text, isBusy: attempt.isBusy, report: attempt.report };
  const send = async () => {
    const id = ids.current.get(text) ?? randomUuid();
    ids.current.set(text, id);
    setAttempt({ text, isBusy: true, isUncertain: current.isUncertain });
    try {
      const options = { body: { data: text }, headers: { "Idempotency-Key": id } };
      setAttempt({ text, report: await request<Report>(`${pathOf(latest, "transact")}&omit_datoms`, options) });
      ids.current.delete(text);
      refresh();
      onCommitted();
    } catch (error) {
      const isRejected = error instanceof Problem && [400, 409].includes(error.status);
      const isUncertain =
        !isRejected &&
        (current.isUncertain || !(error instanceof Problem) || error.isTransient || error.status === 500);
      setAttempt({ text, error: error as Error, isUncertain });
    }
  };
  return { ...current, send };
}

const pathOf = ({ name, incarnation }: Snapshot, operation: string): string =>
  `${databasePath(name)}/${operation}?incarnation=${incarnation}&typed`;

/** `crypto.randomUUID` does not exist on a page that is served over plain HTTP. */
function randomUuid(): string {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join("").replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
}
