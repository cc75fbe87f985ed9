// The first screen of a database. It reads only the schema and the latest transactions.
import { CommitTime, summary } from "../../components/Annotations.tsx";
import { Icon } from "../../components/Icon.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { Async } from "../../components/States.tsx";
import { Paged } from "../../components/Table.tsx";
import { plural } from "../../model/format.ts";
import { countDown, loadTransactions } from "../../model/transactions.ts";
import { useDatabase, useHasPolicy, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { DeleteButton } from "./DeleteButton.tsx";
import { EmptyDatabase } from "./EmptyDatabase.tsx";
import { examplesOf, sampleOf } from "./examples.ts";

export function Overview() {
  const { snapshot, schema } = useDatabase();
  const detail = `${plural(schema.attributes.length, "attribute")}, ${plural(snapshot.t, "transaction")}`;
  return (
    <Page title={snapshot.name} detail={detail} actions={<DeleteButton />}>
      {schema.attributes.length === 0 ? (
        <EmptyDatabase />
      ) : (
        <>
          {snapshot.name === "sample-shop" && sampleOf(snapshot.name, schema) && <Exercise />}
          <Tables />
          <div className="columns">
            <RecentTransactions />
            <Card title="Example queries">
              <ExampleList />
            </Card>
          </div>
        </>
      )}
    </Page>
  );
}

function Exercise() {
  const route = useRoute();
  return (
    <div className="exercise">
      <h2>One of the prices is wrong. Find out why, and correct it.</h2>
      <ol>
        <li>
          Open the <a href={route.to("data", { table: "product" })}>product table</a>, and drag the time slider to see
          when a price dropped.
        </li>
        <li>Click that product. Its timeline shows every change, who made it, and why.</li>
        <li>Click Restore next to the change, check the preview, and commit.</li>
      </ol>
    </div>
  );
}

function Tables() {
  const [route, { schema }] = [useRoute(), useDatabase()];
  return (
    <Paged items={[...schema.namespaces]} size={24}>
      {(page) => (
        <div className="tiles small">
          {page.map(([namespace, attributes]) => (
            <a key={namespace} className="tile" href={route.to("data", { table: namespace })}>
              <strong>
                <Icon name="table" />
                <span className="clipped">{namespace}</span>
              </strong>
              <span className="muted clipped">
                {attributes
                  .slice(0, 8)
                  .map(({ name }) => name)
                  .join(", ")}
              </span>
            </a>
          ))}
        </div>
      )}
    </Paged>
  );
}

function RecentTransactions() {
  const route = useRoute();
  const none = useHasPolicy() ? "No visible annotations" : "No annotations";
  const loaded = useRead("", (reader, schema) => loadTransactions(reader, schema, countDown(reader.snapshot.t, 6)));
  return (
    <Card title="Recent transactions" actions={<a href={route.to("transactions")}>All transactions</a>}>
      <Async loaded={loaded}>
        {(transactions) => (
          <div className="list">
            {transactions.map((transaction) => (
              <a key={transaction.t} href={route.to("transactions", { tx: transaction.t })}>
                <span className="chip transaction">t {transaction.t}</span>
                <span className="clipped">{summary(transaction) || <span className="muted">{none}</span>}</span>
                <CommitTime transaction={transaction} />
              </a>
            ))}
          </div>
        )}
      </Async>
    </Card>
  );
}

export function ExampleList() {
  const [route, { snapshot, schema }] = [useRoute(), useDatabase()];
  return (
    <div className="list">
      {examplesOf(snapshot.name, schema).map(({ title, parameters }) => (
        <a key={title} href={route.to("query", parameters)}>
          <Icon name="query" />
          <span className="clipped">{title}</span>
          <Icon name="right" />
        </a>
      ))}
    </div>
  );
}
