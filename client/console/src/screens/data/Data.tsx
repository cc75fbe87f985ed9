// One table per namespace.
import type { ReactNode } from "react";
import type { Reader } from "../../api/reader.ts";
import { Download } from "../../components/Download.tsx";
import { HistoryGaps } from "../../components/HistoryGaps.tsx";
import { Icon } from "../../components/Icon.tsx";
import { NamespacePicker, useNamespace } from "../../components/NamespacePicker.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { SearchField } from "../../components/SearchField.tsx";
import { Async, Empty, Failure } from "../../components/States.tsx";
import { loadLabels } from "../../model/labels.ts";
import { isSearchable } from "../../model/search.ts";
import { field, idOf, type Value } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { EmptyDatabase } from "../start/EmptyDatabase.tsx";
import { AddRow } from "./AddRow.tsx";
import { Columns, useHiddenColumns } from "./Columns.tsx";
import { downloadTable } from "./download.ts";
import { FilterLabels, Filters } from "./Filters.tsx";
import { Rows } from "./Rows.tsx";
import { pageQuery, type TableView, viewOf, wholeQuery, withRelations } from "./tableQuery.ts";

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
  const [route, { schema }] = [useRoute(), useDatabase()];
  const [hidden, setHidden] = useHiddenColumns(namespace);
  if (!schema.namespaces.has(namespace))
    return <Empty icon="table" title={`No attribute has the namespace ${namespace}`} />;
  let view, query;
  try {
    view = viewOf(route, namespace, hidden, schema);
    query = pageQuery(view);
  } catch (error) {
    return (
      <div className="stack">
        <Failure error={error as Error} />
        <a href={route.with({ filter: undefined })}>Remove the filters</a>
      </div>
    );
  }
  const columns = <Columns attributes={view.attributes} hidden={hidden} onChange={setHidden} />;
  return <TableCard view={view} query={query} columns={columns} />;
}

function TableCard({ view, query, columns }: { view: TableView; query: string; columns: ReactNode }) {
  const { isLive } = useDatabase().snapshot;
  const loaded = useRead(`${view.search} ${query}`, (reader) => loadRows(reader, view));
  return (
    <FilterLabels view={view}>
      <Card title={view.namespace} actions={<Actions view={view} />}>
        <div className="toolbar">
          <Filters view={view} />
          <div className="row end">
            {columns}
            <TableExport view={{ ...view, relations: loaded.data?.view.relations ?? [] }} />
          </div>
        </div>
        {!isLive && <HistoryGaps attributes={view.attributes} />}
        <Async loaded={loaded}>{(data) => <Rows {...data} />}</Async>
      </Card>
    </FilterLabels>
  );
}

function Actions({ view }: { view: TableView }) {
  const { isLive } = useDatabase().snapshot;
  return (
    <>
      {view.attributes.some(isSearchable) && <SearchField label="Search words" />}
      {isLive && <AddRow view={view} />}
    </>
  );
}

function TableExport({ view }: { view: TableView }) {
  const [route, { snapshot, schema }] = [useRoute(), useDatabase()];
  const load = async (reader: Reader) => downloadTable(reader, schema, await withRelations(reader, view));
  return (
    <>
      <Download snapshot={snapshot} name={`${snapshot.name}-${view.namespace}`} formats={["CSV"]} load={load} />
      <a className="button quiet" href={route.to("query", { q: wholeQuery(view) })}>
        <Icon name="query" />
        Open as query
      </a>
    </>
  );
}

async function loadRows(reader: Reader, wanted: TableView) {
  const view = await withRelations(reader, wanted);
  const rows = (await reader.query<[Value, Value][]>(pageQuery(view))).map(([, entity]) => entity);
  const references = view.columns.filter(({ type }) => type === "ref");
  const ids = rows.flatMap((row) => references.flatMap(({ ident }) => [field(row, ident) ?? []].flat().map(idOf)));
  return { view, rows, labels: await loadLabels(reader, view.schema, ids) };
}
