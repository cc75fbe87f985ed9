// The number of rows in a table. Counting reads all of them, so a large table is counted only on request.
import { useState } from "react";
import { Reader, type Snapshot } from "../../api/reader.ts";
import { formatCount } from "../../model/format.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useLoad } from "../../state/load.ts";
import { countQuery, type TableView } from "./tableQuery.ts";

const MAX_COUNTED_ROWS = 10_000;

/** Renders the total after a label such as "Rows 1–50". */
export function RowCount({ view }: { view: TableView }) {
  const { snapshot } = useDatabase();
  const query = countQuery(view);
  const [requested, setRequested] = useState<{ query: string; snapshot: Snapshot }>();
  const bounded = useRead(query, (reader) => countUpToLimit(reader, view));
  if (bounded.isLoading) return <span aria-busy />;
  if (bounded.data === undefined) return null;
  if (bounded.data <= MAX_COUNTED_ROWS) return ` of ${formatCount(bounded.data)}`;
  const counted = requested?.query === query ? requested.snapshot : undefined;
  return (
    <>
      {" of "}
      {counted ? <ExactCount query={query} snapshot={counted} /> : `more than ${formatCount(MAX_COUNTED_ROWS)}`}
      {counted && counted.t !== snapshot.t && ` at t ${counted.t}`}{" "}
      {counted?.t !== snapshot.t && (
        <button type="button" className="link" onClick={() => setRequested({ query, snapshot })}>
          Count
        </button>
      )}
    </>
  );
}

function ExactCount({ query, snapshot }: { query: string; snapshot: Snapshot }) {
  const { data, error, isLoading } = useLoad(String(snapshot.t), (signal) =>
    new Reader(snapshot, signal).query<number>(query),
  );
  if (error) return `an unknown number: ${error.message}`;
  return isLoading || data === undefined ? "…" : formatCount(data);
}

async function countUpToLimit(reader: Reader, view: TableView): Promise<number> {
  // One attribute usually suffices to show that a table is large.
  const probe = countQuery(view, MAX_COUNTED_ROWS + 1, view.attributes.slice(0, 1));
  const whole = countQuery(view, MAX_COUNTED_ROWS + 1);
  const atLeast = await reader.query<number>(probe);
  return atLeast > MAX_COUNTED_ROWS || probe === whole ? atLeast : reader.query<number>(whole);
}
