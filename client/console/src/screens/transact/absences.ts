// The entities that have no facts after a transaction, and the references that would lead to them.
import { request } from "../../api/http.ts";
import { pathOf, type Snapshot } from "../../api/reader.ts";
import type { Page, Report } from "../../api/types.ts";
import { datomOf } from "../../model/changes.ts";
import type { Schema } from "../../model/schema.ts";
import { type Id, idOf, idValue, type Value } from "../../model/value.ts";
import { removalsOf } from "./intent.ts";

export interface Reference {
  a: string;
  target: Id;
}

interface Absences {
  /** The token of the preview, which now also covers these reads. */
  transaction?: string;
  deleted: Set<Id>;
  dangling: Reference[];
}

const WITHOUT_FACTS = "[:find [?e ...] :in $ [?e ...] :where (not [?e _])]";
const ANY_REFERENCE = "[:find ?a ?target :in $ [?target ...] [?a ...] :where [_ ?a ?target] :limit 1]";
/** These references name what an excision erases, which often has only a history. */
const EXCISED = ["db/excise", "annals.excise/parts"];
const IDS_PER_REQUEST = 10_000;

/** Examines the entities that lose a value or become the target of a reference. */
export async function findAbsences(
  latest: Snapshot,
  schema: Schema,
  text: string,
  report: Report,
  signal?: AbortSignal,
): Promise<Absences> {
  const datoms = report.datoms.map(datomOf);
  const [added, removed] = [datoms.filter(({ added }) => added), datoms.filter(({ added }) => !added)];
  const isReference = (ident: string) => !EXCISED.includes(ident) && schema.byIdent.get(ident)?.type === "ref";
  const references = added.filter(({ a }) => isReference(a)).map(({ a, v }) => ({ a, target: idOf(v) }));
  const written = new Set(added.map(({ e }) => e));
  const reduced = new Set(removed.map(({ e }) => e).filter((id) => !written.has(id)));
  let { transaction } = report;
  // Unless an entity loses facts, the result is the same before the transaction, and its text need not be sent.
  const applied = reduced.size > 0 && { [transaction ? "writes" : "with"]: [text] };
  const queryAfter = async <Row>(query: string, ids: Id[], ...inputs: Value[]): Promise<Row[]> => {
    const rows: Row[] = [];
    for (let first = 0; first < ids.length; first += IDS_PER_REQUEST) {
      const part = ids.slice(first, first + IDS_PER_REQUEST).map(idValue);
      const body = { query, inputs: [part, ...inputs], transaction, ...applied };
      const page = await request<Page<Row[]>>(pathOf(latest, "query"), { body, signal });
      rows.push(...page.result);
      transaction = page.transaction;
    }
    return rows;
  };

  const targets = references.map(({ target }) => target).filter((id) => !written.has(id));
  const absent = new Set((await queryAfter<Value>(WITHOUT_FACTS, [...new Set([...reduced, ...targets])])).map(idOf));
  const deleted = new Set([...reduced].filter((id) => absent.has(id)));
  // Unlike :db/retractEntity, retracting the last value of an entity leaves the references to it.
  const emptied = [...new Set(removalsOf(text, schema).map(({ e }) => e))].filter((id) => deleted.has(id));
  const attributes = schema.attributes.filter(({ type }) => type === "ref").map(({ id }) => idValue(id));
  const left = (await queryAfter<[Value, Value]>(ANY_REFERENCE, emptied, attributes)).map(([a, target]) => ({
    a: schema.byId.get(idOf(a))?.ident ?? idOf(a),
    target: idOf(target),
  }));
  return { transaction, deleted, dangling: [...references.filter(({ target }) => absent.has(target)), ...left] };
}
