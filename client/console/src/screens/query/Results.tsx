import { useState } from "react";
import { isCancelledByCaller } from "../../api/http.ts";
import { Reader, type Snapshot } from "../../api/reader.ts";
import { Async, Empty } from "../../components/States.tsx";
import { Pager, rangeText, Table } from "../../components/Table.tsx";
import { LabelsContext, ValueView } from "../../components/Value.tsx";
import { formatMicroseconds, plural } from "../../model/format.ts";
import type { Schema } from "../../model/schema.ts";
import { isNumeric, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { Cancellable } from "./Cancellable.tsx";
import { Chart } from "./Chart.tsx";
import { Export } from "./Export.tsx";
import { loadPage, type QuerySpec, type ResultPage } from "./run.ts";
import { useQueryLoad } from "./useQueryLoad.ts";

export interface ResultsProps {
  spec: QuerySpec;
  /** Whether the editor has changed since `spec` was run. */
  isEdited: boolean;
  isChart: boolean;
  onError: (error?: Error) => void;
}

/** Where a later page starts. Its token is valid only for the database value of the first page. */
interface Position {
  offset: number;
  resume: string;
  snapshot: Snapshot;
  /** That value lacks the attributes of a later schema, so they cannot be pulled. */
  schema: Schema;
}

/** Holds one page at a time, so a result of any size needs the same memory. */
export function Results({ spec, isEdited, isChart, onError }: ResultsProps) {
  const { snapshot, schema } = useDatabase();
  const time = snapshot.isLive || snapshot.t;
  const [visited, setVisited] = useState<{ time: typeof time; positions: Position[] }>({ time, positions: [] });
  const positions = visited.time === time ? visited.positions : [];
  const position = positions.at(-1);
  const [cancellation, setCancellation] = useState<string>();
  const isWatched = useRoute().get("watch") === "true" && !position;
  const read = async (reader: Reader) => {
    if (cancellation) return undefined;
    const source = position ? new Reader(position.snapshot, reader.signal) : reader;
    return {
      ...(await loadPage(source, position?.schema ?? schema, spec, position?.resume)),
      offset: position?.offset ?? 0,
    };
  };
  const loaded = useQueryLoad(`${cancellation} ${position?.resume}`, isWatched, read, onError);
  // A query that is cancelled from the activity screen must not start again with the next transaction.
  if (!cancellation && isCancelledByCaller(loaded.error)) setCancellation(loaded.error.message);
  const show = (page: ResultPage & { offset: number }) => {
    const { offset, rows, next: resume } = page;
    const visit = (positions: Position[]) => () => loaded.isLoading || setVisited({ time, positions });
    return (
      <LabelsContext value={page.labels}>
        {!isEdited && <Export spec={spec} snapshot={page.snapshot} found={page.found} />}
        {rows.length === 0 ? (
          <Empty icon="search" title="The query has no results" />
        ) : isChart ? (
          <Chart page={page} spec={spec} />
        ) : (
          <ResultTable page={page} />
        )}
        <Pager
          onPrevious={position && visit(positions.slice(0, -1))}
          onNext={
            resume
              ? visit([
                  ...positions,
                  { offset: offset + rows.length, resume, snapshot: page.snapshot, schema: page.schema },
                ])
              : undefined
          }
        >
          {position || resume ? `Rows ${rangeText(offset, rows.length)}` : plural(rows.length, "row")} at t{" "}
          {page.snapshot.t}, in {formatMicroseconds(page.milliseconds * 1000)}
          {page.snapshot.t < snapshot.t && snapshot.isLive && !isWatched && ". There are newer transactions."}
        </Pager>
      </LabelsContext>
    );
  };
  return (
    <Cancellable
      isRunning={loaded.isRunning}
      cancellation={cancellation}
      onCancel={() => setCancellation("the query was cancelled")}
    >
      <Async loaded={loaded}>{(page) => page && show(page)}</Async>
    </Cancellable>
  );
}

function ResultTable({ page: { columns, rows } }: { page: ResultPage }) {
  const shown = columns.map(({ name, type }, at) => ({
    name,
    header: (
      <>
        {name} <small>{type}</small>
      </>
    ),
    className: isNumeric(type) ? "numeric" : undefined,
    cell: (row: Value[]) => <ValueView value={row[at] ?? null} type={type} />,
  }));
  return <Table label="Results" columns={shown} rows={rows} />;
}
