// The plan of a query as a tree, with the estimated and the actual rows of each step.
import { useState } from "react";
import type { Reader } from "../../api/reader.ts";
import type { Page, Plan, PlanStep } from "../../api/types.ts";
import { Async, Empty } from "../../components/States.tsx";
import { Pager, Table } from "../../components/Table.tsx";
import { formatCount, formatMicroseconds, plural } from "../../model/format.ts";
import { useHasPolicy } from "../../state/database.ts";
import { Cancellable } from "./Cancellable.tsx";
import { bodyOf, type QuerySpec } from "./run.ts";
import { useQueryLoad } from "./useQueryLoad.ts";

interface Props {
  spec: QuerySpec;
  onError: (error?: Error) => void;
}

/** A step, or the label of a group of steps within one. */
type Line = { depth: number; isLabel?: boolean } & PlanStep;

export function PlanView(props: Props) {
  if (!useHasPolicy()) return <LoadedPlan {...props} />;
  return (
    <Empty icon="schema" title="Plans are not available under a policy">
      <p>Their estimates and counts would reveal hidden facts.</p>
    </Empty>
  );
}

function LoadedPlan({ spec, onError }: Props) {
  const [isCancelled, setCancelled] = useState(false);
  const read = async (reader: Reader) =>
    (await reader.read<Page<{ plan: Plan }>>("explain", bodyOf(spec, `:analyze ${!isCancelled}`))).result.plan;
  const loaded = useQueryLoad(String(isCancelled), false, read, onError);
  return (
    <Cancellable isRunning={loaded.isLoading && !isCancelled} onCancel={() => setCancelled(true)}>
      <Async loaded={loaded}>{(plan) => <PlanTree plan={plan} />}</Async>
    </Cancellable>
  );
}

function PlanTree({ plan: { operators, result, run, plan } }: { plan: Plan }) {
  const lines = linesOf([...operators, ...result], 0);
  const slowest = Math.max(1, ...lines.map(({ actual }) => actual?.us ?? 0));
  const stepOf = ({ depth, isLabel, text, range }: Line) => (
    <span className={isLabel ? "step muted" : "step"}>
      {Array.from({ length: depth }, (_, at) => (
        <span key={at} className="branch" />
      ))}
      <span>
        {text} {range && <small>{range}</small>}
      </span>
    </span>
  );
  const timeOf = ({ actual }: Line) =>
    actual && (
      <span className="meter">
        <span style={{ width: `${(actual.us / slowest) * 80}px` }} />
        {formatMicroseconds(actual.us)}
      </span>
    );
  return (
    <>
      <Table
        label="Plan"
        rows={lines}
        columns={[
          { name: "Step", className: "wide wrap", cell: stepOf },
          { name: "Estimated rows", className: "numeric", cell: ({ rows }) => rows !== undefined && formatCount(rows) },
          { name: "Actual rows", className: "numeric", cell: ({ actual }) => actual && formatCount(actual.out) },
          { name: "Time", className: "numeric", cell: timeOf },
        ]}
      />
      <Pager>
        Planned in {formatMicroseconds(plan.us)}.{" "}
        {run
          ? `Read ${plural(run.datoms, "datom")} and returned ${plural(run.rows, "row")} in ${formatMicroseconds(run.us)}.`
          : "The run was cancelled, so there are only estimates."}
      </Pager>
    </>
  );
}

function linesOf(steps: PlanStep[], depth: number): Line[] {
  return steps.flatMap((step) => [
    { ...step, depth },
    ...(step.inner ?? []).flatMap(({ label, operators }) => [
      { text: label, depth: depth + 1, isLabel: true },
      ...linesOf(operators, depth + 2),
    ]),
  ]);
}
