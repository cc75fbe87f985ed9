import { useState } from "react";
import { Reader } from "../../api/reader.ts";
import type { Page } from "../../api/types.ts";
import { Button } from "../../components/Button.tsx";
import { AttributeName } from "../../components/Changes.tsx";
import { SearchField } from "../../components/SearchField.tsx";
import { Empty, Failure } from "../../components/States.tsx";
import { PagedTable, type TableColumn } from "../../components/Table.tsx";
import { containsFolded, formatCount, plural } from "../../model/format.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { useDatabase } from "../../state/database.ts";
import { useLoad } from "../../state/load.ts";
import { useRoute } from "../../state/route.ts";

interface Counts {
  ident: string;
  entities: number;
  current: number;
  datoms: number;
}

const COUNTS = { Entities: "entities", Facts: "current", "With history": "datoms" } as const;

export function Attributes({ schema }: { schema: Schema }) {
  const [route, { schema: latest }] = [useRoute(), useDatabase()];
  const search = route.get("search") ?? "";
  const { counts, count } = useCounts();
  const matching = [...schema.namespaces.values()]
    .flat()
    .filter(({ ident, doc }) => containsFolded(`:${ident} ${doc}`, search));
  const counted = Object.entries(counts.data ? COUNTS : {}).map(([name, key]): TableColumn<Attribute> => ({
    name,
    className: "numeric",
    cell: ({ id }) => formatCount(counts.data?.byIdent.get(latest.byId.get(id)?.ident ?? "")?.[key as "entities"] ?? 0),
  }));
  const columns: TableColumn<Attribute>[] = [
    {
      name: "Attribute",
      cell: ({ id, ident }) => (
        <a href={route.to("entity", { e: id })}>
          <AttributeName ident={ident} />
        </a>
      ),
    },
    { name: "Type", cell: ({ type = "any", isMany }) => <code>{isMany ? `many ${type}` : type}</code> },
    {
      name: "Properties",
      cell: ({ traits }) => (
        <span className="values">
          {traits.map((trait) => (
            <span key={trait} className="badge">
              {trait}
            </span>
          ))}
        </span>
      ),
    },
    { name: "Documentation", className: "wide wrap", cell: ({ doc }) => doc.slice(0, 500) },
    ...counted,
  ];
  return (
    <>
      <div className="toolbar">
        <SearchField label="Find an attribute" />
        <span className="muted">{plural(matching.length, "attribute")}</span>
        <div className="row end">
          {counts.data && <span className="muted">Counted at t {counts.data.t}</span>}
          <Button title="Counting reads the whole database" disabled={counts.isLoading} onClick={count}>
            Count facts
          </Button>
        </div>
      </div>
      {counts.error && <Failure error={counts.error} />}
      {matching.length === 0 ? (
        <Empty icon="search" title="No attribute matches" />
      ) : (
        <PagedTable key={search} label="Attributes" columns={columns} rows={matching} size={100} />
      )}
    </>
  );
}

/** Counts only on request, and only for the time at which it was requested. */
function useCounts() {
  const { snapshot } = useDatabase();
  const time = snapshot.isLive || snapshot.t;
  const [requested, setRequested] = useState<{ time: typeof time; at: number }>();
  const isWanted = requested?.time === time;
  const counts = useLoad(String(isWanted && requested.at), async (signal) => {
    if (!isWanted) return undefined;
    const { result } = await new Reader(snapshot, signal).read<Page<{ attributes: Counts[] }>>("stats", {});
    return { t: snapshot.t, byIdent: new Map(result.attributes.map((counts) => [counts.ident, counts])) };
  });
  return { counts, count: () => setRequested({ time, at: Date.now() }) };
}
