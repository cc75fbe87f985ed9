// The servers of the cluster. This screen only reads.
import { Problem, request } from "../../api/http.ts";
import type { Process, Status } from "../../api/types.ts";
import { Card, Page } from "../../components/Page.tsx";
import { Async, Empty, Notice } from "../../components/States.tsx";
import { Table, type TableColumn } from "../../components/Table.tsx";
import { formatCount, plural, sentence } from "../../model/format.ts";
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
  const isCutOff = loaded.error instanceof Problem && loaded.error.body.code === "ACCESS_STALE";
  return (
    <Page title="Cluster" detail={loaded.data?.cluster_id}>
      {isCutOff && <Outage cause="This server has no contact with a majority of the transactors." />}
      {/* After a failure, the last status could name a leader that is gone. */}
      <Async loaded={{ ...loaded, data: loaded.error ? undefined : loaded.data }}>
        {(status) => (
          <div className="stack">
            <Outage cause={outageOf(status)} />
            {status.error && <Notice kind="warning">{sentence(status.error)}</Notice>}
            <Summary {...status} />
            <Card title="Transactors" detail="They replicate transactions. One of them is the leader.">
              {status.transactors.length > 0 ? (
                <Table label="Transactors" columns={[...COLUMNS, LOG_LAG]} rows={transactorsOf(status)} />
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

function Outage({ cause }: { cause?: string }) {
  return (
    cause && (
      <Notice kind="warning">
        <strong>Commits are impossible.</strong> {cause}
      </Notice>
    )
  );
}

/** Why nothing can be committed. A transactor that is cut off can still report itself as the leader. */
function outageOf({ leader, transactors }: Status): string | undefined {
  if (transactors.length === 0) return undefined;
  const voters = transactors.filter(({ voter }) => voter !== false);
  const [reachable, majority] = [voters.filter(({ reachable }) => reachable), Math.floor(voters.length / 2) + 1];
  if (reachable.length < majority) {
    return `A commit needs ${majority} of the ${plural(voters.length, "voting transactor")}, and ${reachable.length} can be reached.`;
  }
  return reachable.some(({ id }) => id === leader) ? undefined : "No leader can be reached.";
}

/** A leader without a majority leads nothing. */
function transactorsOf(status: Status): Process[] {
  const hasOutage = outageOf(status) !== undefined;
  return status.transactors.map((row) => (hasOutage && row.role === "leader" ? { ...row, role: undefined } : row));
}

function Summary(status: Status) {
  const { leader, term, cluster_version, transactors } = status;
  const reachable = transactors.filter(({ reachable }) => reachable).length;
  const figures = [
    ["Leader", leader === null || outageOf(status) ? "None" : `Transactor ${leader}`],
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
