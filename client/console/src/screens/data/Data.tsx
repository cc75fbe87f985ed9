// One table per namespace.
import type { Reader } from "../../api/reader.ts";
import { HistoryGaps } from "../../components/HistoryGaps.tsx";
import { NamespacePicker, useNamespace } from "../../components/NamespacePicker.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { SearchField } from "../../components/SearchField.tsx";
import { Async, Empty, Failure } from "../../components/States.tsx";
import { loadLabels } from "../../model/labels.ts";
import type { Schema } from "../../model/schema.ts";
import { field, idOf, type Value } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { EmptyDatabase } from "../start/EmptyDatabase.tsx";
import { Filters } from "./Filters.tsx";
import { Rows } from "./Rows.tsx";
import { pageQuery, readableQuery, searchable, type TableView, viewOf } from "./tableQuery.ts";

export function Data() {
  const { schema } = useDatabase();
  const namespace = useNamespace();
  return (
    <Page title="Data">
      {schema.attributes.length === 0 ? (
        <EmptyDatabase />
      ) : (
        <div className="split narrow">
          <NamespacePicker />
          <DataTable key={namespace} namespace={namespace} />
        </div>
      )}
    </Page>
  );
}

function DataTable({ namespace }: { namespace: string }) {
  const [route, { snapshot, schema }] = [useRoute(), useDatabase()];
  const attributes = schema.namespaces.get(namespace);
  if (!attributes) return <Empty icon="table" title={`No attribute has the namespace ${namespace}`} />;
  let view, query, readable;
  try {
    view = viewOf(route, attributes, schema);
    [query, readable] = [pageQuery(view), readableQuery(view)];
  } catch (error) {
    return (
      <div className="stack">
        <Failure error={error as Error} />
        <a href={route.with({ filter: undefined })}>Remove the filters</a>
      </div>
    );
  }
  const actions = (
    <>
      {searchable(attributes).length > 0 && <SearchField label="Search words" />}
      <a className="button" href={route.to("query", { q: readable })}>
        Open as query
      </a>
    </>
  );
  return (
    <Card title={namespace} actions={actions}>
      <Filters view={view} />
      {!snapshot.isLive && <HistoryGaps attributes={attributes} />}
      <LoadedRows view={view} query={query} />
    </Card>
  );
}

function LoadedRows({ view, query }: { view: TableView; query: string }) {
  const loaded = useRead(query, (reader, schema) => loadRows(reader, schema, view, query));
  return <Async loaded={loaded}>{(data) => <Rows {...data} />}</Async>;
}

async function loadRows(reader: Reader, schema: Schema, view: TableView, query: string) {
  const rows = (await reader.query<[Value, Value][]>(query)).map(([, entity]) => entity);
  const references = view.columns.filter(({ type }) => type === "ref");
  const ids = rows.flatMap((row) => references.flatMap(({ ident }) => [field(row, ident) ?? []].flat().map(idOf)));
  return { view, rows, labels: await loadLabels(reader, schema, ids) };
}
