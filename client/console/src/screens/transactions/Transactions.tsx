// The log, newest first, next to one transaction or the difference between two times.
import { CommitTime, summary } from "../../components/Annotations.tsx";
import { Button } from "../../components/Button.tsx";
import { Form } from "../../components/Form.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { Async, Empty } from "../../components/States.tsx";
import { Pager } from "../../components/Table.tsx";
import { formatCount, sentence } from "../../model/format.ts";
import { countDown, loadTransactions, resolveRange } from "../../model/transactions.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { Difference, TransactionDetails } from "./Difference.tsx";

const PAGE_SIZE = 20;

export function Transactions() {
  const [route, { snapshot }] = [useRoute(), useDatabase()];
  const [from, to] = [route.count("from"), route.count("to")].sort((x = 0, y = 0) => x - y);
  const isComparing = from !== undefined && to !== undefined;
  const selected = route.count("tx") ?? snapshot.t;
  if (snapshot.t === 0) {
    return (
      <Page title="Transactions">
        <Empty icon="history" title="No transactions until this time" />
      </Page>
    );
  }
  return (
    <Page title="Transactions" actions={<CompareForm key={`${from} ${to}`} from={from} to={to} />}>
      <div className="split">
        <Log isSelected={(t) => (isComparing ? t > from && t <= to : t === selected)} />
        {isComparing ? <Difference from={from} to={to} /> : <TransactionDetails t={selected} />}
      </div>
    </Page>
  );
}

function Log({ isSelected }: { isSelected: (t: number) => boolean }) {
  const [route, { snapshot }] = [useRoute(), useDatabase()];
  const linked = route.count("tx");
  const until =
    route.count("until") ?? (linked !== undefined && linked <= snapshot.t - PAGE_SIZE ? linked + 2 : Infinity);
  const newest = Math.min(until, snapshot.t);
  const loaded = useRead(String(until), (reader, schema) =>
    loadTransactions(reader, schema, countDown(Math.min(until, reader.snapshot.t), PAGE_SIZE)),
  );
  const pageAt = (t: number) => () =>
    navigate(route.with({ until: t, ...(t >= snapshot.t && { until: undefined, tx: undefined }) }));
  return (
    <Card>
      <Async loaded={loaded}>
        {(transactions) => (
          <nav className="list log" aria-label="Transactions">
            {transactions.map((transaction) => (
              <a
                key={transaction.t}
                href={route.with({
                  tx: transaction.t,
                  from: undefined,
                  to: undefined,
                  until: until < Infinity ? until : undefined,
                })}
                aria-current={isSelected(transaction.t) || undefined}
              >
                <span className="chip transaction">t {transaction.t}</span>
                <CommitTime transaction={transaction} />
                <span className="clipped">{summary(transaction)}</span>
              </a>
            ))}
          </nav>
        )}
      </Async>
      <Pager
        onPrevious={newest < snapshot.t ? pageAt(newest + PAGE_SIZE) : undefined}
        onNext={newest > PAGE_SIZE ? pageAt(newest - PAGE_SIZE) : undefined}
      >
        {snapshot.isLive && until === Infinity
          ? "Following new transactions"
          : `From t ${formatCount(newest)} backward`}
      </Pager>
    </Card>
  );
}

function CompareForm({ from, to }: { from?: number; to?: number }) {
  const [route, { snapshot, latest }, action] = [useRoute(), useDatabase(), useAction()];
  const compare = async (texts: string[]) => {
    const bounds = texts.map((text) => text || String(snapshot.t));
    navigate(route.with({ ...(await resolveRange(latest, bounds)), tx: undefined }));
  };
  return (
    <Form className="row" onSubmit={(field) => action.run(() => compare([field("from"), field("to")]))}>
      <span className="invalid" role="status">
        {action.error && sentence(action.error.message)}
      </span>
      <label className="row">
        From <input name="from" size={12} placeholder="t or time" defaultValue={from} autoComplete="off" required />
      </label>
      <label className="row">
        to <input name="to" size={12} placeholder={String(snapshot.t)} defaultValue={to} autoComplete="off" />
      </label>
      <small>UTC</small>
      <Button type="submit">Compare</Button>
    </Form>
  );
}
