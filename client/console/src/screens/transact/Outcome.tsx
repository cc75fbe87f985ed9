// What a transaction would change, or has changed.
import type { Report } from "../../api/types.ts";
import { ChangeTable } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Async, Empty, Notice } from "../../components/States.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { plural } from "../../model/format.ts";
import { useDatabase } from "../../state/database.ts";
import type { Loaded } from "../../state/load.ts";
import { TransactionDetails } from "../transactions/Difference.tsx";
import type { Preview } from "./preview.ts";

export function PreviewCard({ loaded }: { loaded: Loaded<Preview | undefined> }) {
  const { data, error, isLoading } = loaded;
  return (
    <Card title="Preview" detail={data && plural(data.changes.length, "change")}>
      {!data && !error && !isLoading ? (
        <Empty icon="edit" title="Write a transaction to see what it would change">
          <p>Or click Edit or Restore on an entity, or Revert on a transaction, which writes one for you.</p>
        </Empty>
      ) : (
        <Async loaded={loaded}>{(preview) => preview && <Changes {...preview} />}</Async>
      )}
    </Card>
  );
}

function Changes({ changes, labels, excises }: Preview) {
  if (changes.length === 0)
    return <Empty icon="check" title="This changes nothing: the database already has these facts" />;
  return (
    <LabelsContext value={labels}>
      {excises && <Notice kind="warning">This transaction erases data permanently, including its history.</Notice>}
      <ChangeTable changes={changes} />
    </LabelsContext>
  );
}

export function Committed({ report: { t, replayed }, hasDetails }: { report: Report; hasDetails: boolean }) {
  const { snapshot } = useDatabase();
  return (
    <>
      <Notice kind="success">
        {replayed
          ? `It had already been committed as transaction ${t}, and was not applied again.`
          : `Committed as transaction ${t}.`}
      </Notice>
      {hasDetails && t <= snapshot.t && <TransactionDetails key={t} t={t} />}
    </>
  );
}
