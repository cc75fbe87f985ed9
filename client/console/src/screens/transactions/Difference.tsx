import type { Reader } from "../../api/reader.ts";
import type { LogEntry, Page } from "../../api/types.ts";
import { Annotations } from "../../components/Annotations.tsx";
import { ChangeTable } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Async, Empty, Notice } from "../../components/States.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { datomOf, entitiesOf, netChanges } from "../../model/changes.ts";
import { formatCount, plural } from "../../model/format.ts";
import { loadLabels } from "../../model/labels.ts";
import type { Schema } from "../../model/schema.ts";
import { loadTransactions } from "../../model/transactions.ts";
import { idOf, tOf } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { reversal } from "../entity/edits.ts";

const MAX_DATOMS = 10_000;

export function TransactionDetails({ t }: { t: number }) {
  const [route, { snapshot, keepsHistory }] = [useRoute(), useDatabase()];
  // The newest transaction is a moving target, which is refreshed instead of loaded again.
  const loaded = useRead(route.get("tx") ?? "newest", async (reader, schema) => {
    const [[transaction], difference] = await Promise.all([
      loadTransactions(reader, schema, [t]),
      loadDifference(reader, schema, t - 1, t),
    ]);
    return { transaction, difference };
  });
  const shown = loaded.data?.transaction?.t ?? t;
  const actions = t > 0 && t <= snapshot.t && (
    <>
      {keepsHistory && (
        <>
          <a className="button" href={route.to("data", { t: t - 1 })}>
            Data before
          </a>
          <a className="button" href={route.to("data", { t })}>
            Data after
          </a>
        </>
      )}
      <a
        className="button"
        title="Preview a transaction that undoes this one"
        href={route.to("transact", { t: undefined, data: reversal(shown) })}
      >
        Revert
      </a>
    </>
  );
  return (
    <Card title={`Transaction ${shown}`} actions={actions}>
      {t > snapshot.t ? (
        <Later />
      ) : (
        <Async loaded={loaded}>
          {({ transaction, difference }) => (
            <LabelsContext value={difference.labels}>
              {transaction && <Annotations transaction={transaction} />}
              <Changes {...difference} />
            </LabelsContext>
          )}
        </Async>
      )}
    </Card>
  );
}

export function Difference({ from, to }: { from: number; to: number }) {
  const { snapshot } = useDatabase();
  const loaded = useRead(`${from} ${to}`, (reader, schema) => loadDifference(reader, schema, from, to));
  // Reading ends at the selected time, and at the limit of datoms.
  const whole = to <= snapshot.t && !loaded.isLoading && loaded.data?.stoppedAt === undefined ? loaded.data : undefined;
  return (
    <Card title={`Net changes from t ${from} to t ${to}`} detail={whole && plural(whole.changes.length, "change")}>
      {to > snapshot.t ? (
        <Later />
      ) : (
        <Async loaded={loaded}>
          {(difference) => (
            <LabelsContext value={difference.labels}>
              <Changes {...difference} />
            </LabelsContext>
          )}
        </Async>
      )}
    </Card>
  );
}

function Later() {
  const { snapshot } = useDatabase();
  return <Empty icon="history" title={`This is after t ${snapshot.t}, the selected time`} />;
}

function Changes({ changes, stoppedAt, range }: Awaited<ReturnType<typeof loadDifference>>) {
  return (
    <>
      {stoppedAt !== undefined && (
        <Notice kind="warning">
          Incomplete: reading stopped within transaction {stoppedAt}, at the limit of {formatCount(MAX_DATOMS)} datoms
          or 8 MiB. <code>annals log</code> has no such limit.
        </Notice>
      )}
      {changes.length > 0 ? (
        <ChangeTable key={range} changes={changes} />
      ) : (
        <Empty icon="check" title="No visible fact has changed" />
      )}
    </>
  );
}

/** The net changes of the transactions after `from`, up to and including `to`, without their annotations. */
async function loadDifference(reader: Reader, schema: Schema, from: number, to: number) {
  const window = { start: from + 1, end: Math.max(to, from) + 1, page_rows: MAX_DATOMS, typed: true };
  const { result, next } = await reader.read<Page<LogEntry[]>>("log", window);
  const datoms = result.flatMap(({ t, datoms }) => datoms.filter(([e]) => tOf(idOf(e)) !== t).map(datomOf));
  const changes = netChanges(datoms, schema);
  const ids = entitiesOf(changes, schema);
  // An entity that has since been retracted had its name earlier.
  const earlier = reader.at(Math.max(Math.min(from, reader.snapshot.t), 0));
  const labels = await loadLabels(reader, schema, ids);
  const former = await loadLabels(
    earlier,
    schema,
    ids.filter((id) => !labels.has(id)),
  );
  return {
    changes,
    labels: new Map([...former, ...labels]),
    stoppedAt: next ? result.at(-1)?.t : undefined,
    range: `${from} ${to}`,
  };
}
