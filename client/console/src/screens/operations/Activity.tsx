// Running queries and transactions on all servers, and statistics of finished ones.
import { useState } from "react";
import { request } from "../../api/http.ts";
import type { QueryShape, RunningQuery, ServerReport, Work } from "../../api/types.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Card, Code, Page } from "../../components/Page.tsx";
import { Async, Empty, Failure, Notice } from "../../components/States.tsx";
import { PagedTable, type TableColumn } from "../../components/Table.tsx";
import { formatCount, formatMicroseconds, plural } from "../../model/format.ts";
import { useAction, useLoad, useTicks } from "../../state/load.ts";
import { useRoute } from "../../state/route.ts";

interface Running {
  servers: (ServerReport & { queries: RunningQuery[]; omitted: number })[];
}

const WORK: TableColumn<Work>[] = [
  {
    name: "Query",
    className: "wide fit",
    cell: ({ text, operation }) => <code title={text}>{text || operation}</code>,
  },
  { name: "Database", cell: ({ database }) => database },
  { name: "Principal", cell: ({ principal }) => principal },
  { name: "Rows read", className: "numeric", cell: ({ rows_scanned }) => formatCount(rows_scanned) },
];

const MEASURES: [name: string, of: (shape: QueryShape) => number, format: (amount: number) => string][] = [
  ["Calls", ({ calls }) => calls, formatCount],
  ["Errors", ({ errors }) => errors, formatCount],
  ["Mean", ({ total_us, calls }) => total_us / calls, formatMicroseconds],
  ["Slowest", ({ max_us }) => max_us, formatMicroseconds],
  ["Total", ({ total_us }) => total_us, formatMicroseconds],
];

export function Activity() {
  return (
    <Page title="Activity" detail="Your own queries, and all queries of the databases that you administer.">
      <RunningQueries />
      <Statistics />
    </Page>
  );
}

function RunningQueries() {
  const loaded = useLoad("", (signal) => request<Running>("queries", { signal, isProbe: true }), useTicks(1000));
  const action = useAction();
  const [shown, setShown] = useState<string>();
  const cancel = (id: string) => action.run(() => request(`queries/${id}`, { method: "DELETE" }).then(loaded.reload));
  const controlsOf = ({ id, state }: RunningQuery) => (
    <div className="row">
      <Button kind="quiet" onClick={() => setShown(id)}>
        Details
      </Button>
      <Button disabled={state === "stopping"} onClick={() => cancel(id)}>
        Cancel
      </Button>
    </div>
  );
  const columns: TableColumn<RunningQuery>[] = [
    ...WORK,
    { name: "State", cell: ({ state }) => <span className="badge accent">{state.replaceAll("-", " ")}</span> },
    { name: "Time", className: "numeric", cell: ({ elapsed_us }) => formatMicroseconds(elapsed_us) },
    { name: "Actions", header: <span className="hidden">Actions</span>, className: "actions", cell: controlsOf },
  ];
  const omitted = loaded.data?.servers.reduce((sum, { omitted }) => sum + omitted, 0);
  return (
    <Card
      title="Running now"
      detail={omitted ? `${plural(omitted, "newer query", "newer queries")} not listed` : undefined}
    >
      {action.error && <Failure error={action.error} />}
      <Async loaded={loaded}>
        {({ servers }) => {
          const queries = servers.flatMap(({ queries }) => queries).sort((x, y) => y.elapsed_us - x.elapsed_us);
          return (
            <>
              <ServerErrors servers={servers} />
              {queries.length === 0 && <Empty icon="activity" title="Nothing is running" />}
              <PagedTable label="Running queries" columns={columns} rows={queries} size={20} keyOf={({ id }) => id} />
            </>
          );
        }}
      </Async>
      {shown && <Details id={shown} onClose={() => setShown(undefined)} />}
    </Card>
  );
}

function Details({ id, onClose }: { id: string; onClose: () => void }) {
  const loaded = useLoad(id, (signal) => request<Running>(`queries/${id}`, { signal }));
  return (
    <Dialog title={`Query ${id}`} onClose={onClose}>
      <Async loaded={loaded}>
        {({ servers }) => {
          const [query] = servers.flatMap(({ queries }) => queries);
          return query ? <Code>{[query.text, query.plan].join("\n\n")}</Code> : <p>It has ended.</p>;
        }}
      </Async>
    </Dialog>
  );
}

function Statistics() {
  const route = useRoute();
  const load = (signal: AbortSignal) =>
    request<{ servers: (ServerReport & { shapes: QueryShape[] })[] }>("query-stats", { signal });
  const loaded = useLoad("", load, useTicks(5000));
  const [sorted, measure] = MEASURES.find(([name]) => name === route.get("sort")) ?? MEASURES.at(-1) ?? [];
  const columns = MEASURES.map(([name, of, format]): TableColumn<QueryShape> => ({
    name,
    header: <a href={route.with({ sort: name })}>{name}</a>,
    sort: name === sorted ? "descending" : undefined,
    className: "numeric",
    cell: (shape) => format(of(shape)),
  }));
  return (
    <Card title="Finished queries" detail="By shape, since each server started">
      <Async loaded={loaded}>
        {({ servers }) => {
          const shapes = merged(servers.flatMap(({ shapes }) => shapes)).sort((x, y) =>
            measure ? measure(y) - measure(x) : 0,
          );
          return (
            <>
              <ServerErrors servers={servers} />
              {shapes.length === 0 && <Empty icon="query" title="No query has finished yet" />}
              <PagedTable label="Finished queries" columns={[...WORK, ...columns]} rows={shapes} size={15} />
            </>
          );
        }}
      </Async>
    </Card>
  );
}

/** Adds up what different servers report for the same shape. */
function merged(shapes: QueryShape[]): QueryShape[] {
  const groups = Map.groupBy(shapes, (shape) =>
    JSON.stringify([shape.principal, shape.database, shape.operation, shape.text]),
  );
  const add = (x: QueryShape, y: QueryShape) => ({
    ...x,
    calls: x.calls + y.calls,
    errors: x.errors + y.errors,
    total_us: x.total_us + y.total_us,
    max_us: Math.max(x.max_us, y.max_us),
    rows_scanned: x.rows_scanned + y.rows_scanned,
  });
  return [...groups.values()].map((group) => group.reduce(add));
}

function ServerErrors({ servers }: { servers: ServerReport[] }) {
  return servers.map(
    ({ id, error }, at) =>
      error && (
        <Notice key={at} kind="warning">
          {id ?? "A server"} is missing from this list: {error}
        </Notice>
      ),
  );
}
