// What a transaction would change, or has changed.
import type { Report } from "../../api/types.ts";
import { ChangeTable } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Async, Empty, Notice } from "../../components/States.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import type { Change } from "../../model/changes.ts";
import { plural, sentence } from "../../model/format.ts";
import { namespaceOf } from "../../model/schema.ts";
import type { Id } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import type { Loaded } from "../../state/load.ts";
import { TransactionDetails } from "../transactions/Difference.tsx";
import type { Preview } from "./preview.ts";

const MAX_OMISSIONS = 5;

export function PreviewCard({ loaded }: { loaded: Loaded<Preview | undefined> }) {
  const { data, error, isLoading } = loaded;
  return (
    <Card title="Preview" detail={data && !isLoading && plural(data.changes.length, "change")}>
      {!data && !error && !isLoading ? (
        <Empty icon="edit" title="Write a transaction to see what it would change">
          <p>Add row, Edit, Delete, Restore and Revert write one for you.</p>
        </Empty>
      ) : (
        <Async loaded={loaded}>{(preview) => preview && <Changes {...preview} />}</Async>
      )}
    </Card>
  );
}

function Changes({ changes, labels, excises, deleted, obstacle, omissions }: Preview) {
  return (
    <LabelsContext value={labels}>
      {obstacle && <Notice kind="warning">This cannot be committed: {obstacle}.</Notice>}
      {omissions.slice(0, MAX_OMISSIONS).map((omission, at) => (
        <Notice key={at} kind="warning">
          {sentence(omission)}.
        </Notice>
      ))}
      {excises && <Notice kind="warning">This transaction erases data permanently, including its history.</Notice>}
      {deleted.size > 0 && <Notice kind="warning">{describeDeletion(changes, deleted)}</Notice>}
      {changes.length > 0 ? (
        <ChangeTable changes={changes} />
      ) : (
        <Empty icon="check" title="This changes nothing">
          <p>The database already has the facts to add, and no longer has those to remove.</p>
        </Empty>
      )}
    </LabelsContext>
  );
}

function describeDeletion(changes: Change[], deleted: Set<Id>): string {
  const tables = new Map(changes.filter(({ e }) => deleted.has(e)).map(({ e, a }) => [e, namespaceOf(a)]));
  const counts = [...Map.groupBy(tables.values(), (table) => table)].map(
    ([table, rows]) => `${plural(rows.length, "row")} of ${table}`,
  );
  const others = new Set(changes.map(({ e }) => e)).size - tables.size;
  const rest = others > 0 ? ` It also changes ${plural(others, "other row")}.` : "";
  return `This deletes ${new Intl.ListFormat("en").format(counts)}.${rest}`;
}

/** With `hasDraft`, the editor has another text, which must not appear to be committed. */
export function Committed({ report, hasDraft }: { report: Report; hasDraft: boolean }) {
  const { t, replayed } = report;
  const { snapshot } = useDatabase();
  if (hasDraft) {
    return (
      <Notice>Your previous text was committed as transaction {t}. The text in the editor is not committed.</Notice>
    );
  }
  return (
    <>
      <Notice kind="success">
        {replayed
          ? `It had already been committed as transaction ${t}, and was not applied again.`
          : `Committed as transaction ${t}.`}
      </Notice>
      {t <= snapshot.t && <TransactionDetails key={t} t={t} />}
    </>
  );
}
