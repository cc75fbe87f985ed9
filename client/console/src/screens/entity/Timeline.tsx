import { CommitTime, summary } from "../../components/Annotations.tsx";
import { AttributeName, ChangeView } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Async, Empty } from "../../components/States.tsx";
import { LabelsContext, TransactionLink } from "../../components/Value.tsx";
import type { Change } from "../../model/changes.ts";
import type { Transaction } from "../../model/transactions.ts";
import type { Id } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { isEditable } from "./edits.ts";
import { loadTimeline } from "./load.ts";
import { RestoreButton } from "./RestoreButton.tsx";

export function Timeline({ e }: { e: Id }) {
  const route = useRoute();
  const until = route.count("until");
  const { keepsHistory } = useDatabase();
  const loaded = useRead(`${e} ${until}`, (reader, schema) => loadTimeline(reader, schema, e, until ?? Infinity));
  const newest = until !== undefined && <a href={route.with({ until: undefined })}>Newest changes</a>;
  return (
    <Card title="Timeline" detail={keepsHistory ? undefined : "Replaced values are not kept"} actions={newest}>
      <Async loaded={loaded}>
        {({ entries, labels, older }) => (
          <LabelsContext value={labels}>
            {entries.length === 0 && <Empty icon="history" title="No changes until this time" />}
            <ol className="timeline">
              {entries.map((entry) => (
                <Entry key={entry.transaction.t} {...entry} />
              ))}
            </ol>
            {older !== undefined && (
              <div className="pager">
                <a href={route.with({ until: older })}>Older changes</a>
              </div>
            )}
          </LabelsContext>
        )}
      </Async>
    </Card>
  );
}

function Entry({
  transaction,
  changes,
  isIncomplete,
}: {
  transaction: Transaction;
  changes: Change[];
  isIncomplete: boolean;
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
            <ChangeView change={change} />
            {change.before !== undefined && attribute && isEditable(attribute) && (
              <RestoreButton e={change.e} attribute={attribute} value={change.before} />
            )}
          </div>
        );
      })}
      {isIncomplete && <p className="muted">This transaction may have more changes.</p>}
    </li>
  );
}
