import { CommitTime, summary } from "../../components/Annotations.tsx";
import { AttributeName, ChangeView } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Absent, Async, Empty } from "../../components/States.tsx";
import { LabelsContext, TransactionLink } from "../../components/Value.tsx";
import type { Change } from "../../model/changes.ts";
import { isEditable } from "../../model/schema.ts";
import type { Transaction } from "../../model/transactions.ts";
import type { Id } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { hasLongHistory, loadTimeline } from "./load.ts";
import { RestoreButton } from "./RestoreButton.tsx";

export function Timeline({ e, canRestore }: { e: Id; canRestore: boolean }) {
  const route = useRoute();
  const until = route.count("until");
  const { keepsHistory, snapshot } = useDatabase();
  const loaded = useRead(`${e} ${until}`, async (reader, schema) => {
    const isDeferred = until === undefined && (await hasLongHistory(reader, e));
    return isDeferred ? null : loadTimeline(reader, schema, e, until ?? Infinity);
  });
  const newest = until !== undefined && <a href={route.with({ until: undefined })}>Newest changes</a>;
  return (
    <Card title="Timeline" detail={keepsHistory ? undefined : "Replaced values are not kept"} actions={newest}>
      <Async loaded={loaded}>
        {(timeline) =>
          timeline === null ? (
            <Empty icon="history" title="This entity has a long history">
              <a className="button" href={route.with({ until: snapshot.t })}>
                Read all of it
              </a>
            </Empty>
          ) : (
            <LabelsContext value={timeline.labels}>
              {timeline.entries.length === 0 && (
                <Absent things="changes" icon="history" title="No changes until this time" />
              )}
              <ol className="timeline">
                {timeline.entries.map((entry) => (
                  <Entry key={entry.transaction.t} {...entry} canRestore={canRestore} />
                ))}
              </ol>
              {timeline.older !== undefined && (
                <div className="pager">
                  <a href={route.with({ until: timeline.older })}>Older changes</a>
                </div>
              )}
            </LabelsContext>
          )
        }
      </Async>
    </Card>
  );
}

function Entry({
  transaction,
  changes,
  isIncomplete,
  canRestore,
}: {
  transaction: Transaction;
  changes: Change[];
  isIncomplete: boolean;
  canRestore: boolean;
}) {
  const { schema } = useDatabase();
  return (
    <li>
      <div className="entry-head">
        <TransactionLink t={transaction.t} />
        <span className="summary">{summary(transaction)}</span>
        <CommitTime transaction={transaction} />
      </div>
      {changes.map((change, at) => {
        const attribute = schema.byIdent.get(change.a);
        return (
          <div key={at} className="entry-change">
            <AttributeName ident={change.a} />
            <ChangeView change={change} among={changes} />
            {canRestore && change.before !== undefined && attribute && isEditable(attribute) && (
              <RestoreButton e={change.e} attribute={attribute} value={change.before} />
            )}
          </div>
        );
      })}
      {isIncomplete && <p className="muted">This transaction may have more changes.</p>}
    </li>
  );
}
