// The servers of the cluster. This screen only reads.
import { request } from "../../api/http.ts";
import type { Process, Status } from "../../api/types.ts";
import { Card, Page } from "../../components/Page.tsx";
import { Async, Empty, Notice } from "../../components/States.tsx";
import { Table, type TableColumn } from "../../components/Table.tsx";
import { formatCount, sentence } from "../../model/format.ts";
import { useLoad, useTicks } from "../../state/load.ts";

const countOrUnknown = (count: number | null | undefined) =>
  typeof count === "number" ? formatCount(count) : <span className="nil">–</span>;

const COLUMNS: TableColumn<Process>[] = [
  { name: "Id", cell: ({ id }) => <strong>{id}</strong> },
  { name: "State", cell: (process) => <State {...process} /> },
  { name: "Address", className: "wide", cell: ({ endpoint }) => <code>{endpoint}</code> },
  { name: "Version", cell: ({ version }) => version },
  {
    name: "Transactions behind",
    header: (
      <span title="In the databases that you can read. Unknown with more than 1,000 databases">
        Transactions behind
      </span>
    ),
    className: "numeric",
    cell: ({ lag }) => countOrUnknown(lag),
  },
];
const LOG_LAG: TableColumn<Process> = {
  name: "Log entries behind",
  className: "numeric",
  cell: ({ log_lag }) => countOrUnknown(log_lag),
};

export function Cluster() {
  const loaded = useLoad("", (signal) => request<Status>("status", { signal, isProbe: true }), useTicks(2000));
  return (
    <Page title="Cluster" detail={loaded.data?.cluster_id}>
      <Async loaded={loaded}>
        {(status) => (
          <div className="stack">
            {status.error && <Notice kind="warning">{sentence(status.error)}</Notice>}
            <Summary {...status} />
            <Card title="Transactors" detail="They replicate transactions. One of them is the leader.">
              {status.transactors.length > 0 ? (
                <Table label="Transactors" columns={[...COLUMNS, LOG_LAG]} rows={status.transactors} />
              ) : (
                <Empty icon="cluster" title="This server reads a store directly, without transactors" />
              )}
            </Card>
            <Card title="Peer servers" detail="They serve queries. Only connected ones are listed.">
              <Table label="Peer servers" columns={COLUMNS} rows={status.peers} />
            </Card>
          </div>
        )}
      </Async>
    </Page>
  );
}

function Summary({ leader, term, cluster_version, transactors }: Status) {
  const reachable = transactors.filter(({ reachable }) => reachable).length;
  const figures = [
    ["Leader", leader === null ? "None" : `Transactor ${leader}`],
    ["Reachable transactors", `${reachable} of ${transactors.length}`],
    ["Raft term", term],
    ["Cluster version", cluster_version],
  ];
  return (
    <dl className="figures">
      {figures.map(([name, value]) => (
        <div key={name} className="card">
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function State({ reachable, role }: Process) {
  if (!reachable) return <span className="badge red">unreachable</span>;
  return <span className={role === "leader" ? "badge accent" : "badge green"}>{role ?? "connected"}</span>;
}
