import { Icon } from "../../components/Icon.tsx";
import { Absent, Empty } from "../../components/States.tsx";
import { Pager, rangeText, Table, type TableColumn } from "../../components/Table.tsx";
import { EntityLink, LabelsContext, ValueList, ValueView } from "../../components/Value.tsx";
import { formatCount } from "../../model/format.ts";
import type { Labels } from "../../model/labels.ts";
import type { Attribute } from "../../model/schema.ts";
import { field, idOf, isNumeric, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { navigate, type Route, useRoute } from "../../state/route.ts";
import { RowCount } from "./RowCount.tsx";
import { MAX_COLUMNS, PAGE_ROWS, type TableView } from "./tableQuery.ts";

const NO_LABELS: Labels = new Map();

export function Rows({ view, rows, labels }: { view: TableView; rows: Value[]; labels: Labels }) {
  const route = useRoute();
  const { offset } = view;
  const page = rows.slice(0, PAGE_ROWS);
  const pageAt = (offset: number) => () => navigate(route.with({ offset: offset > 0 ? offset : undefined }));
  const entity: TableColumn<Value> = {
    name: "Entity",
    cell: (row) => (
      <LabelsContext value={NO_LABELS}>
        <EntityLink id={idOf(row)} />
      </LabelsContext>
    ),
  };
  return (
    <LabelsContext value={labels}>
      <ColumnPager view={view} />
      <Table
        label="Rows"
        columns={[entity, ...view.columns.map((attribute) => columnOf(attribute, view, route))]}
        rows={page}
        keyOf={idOf}
        linkOf={(row) => route.to("entity", { e: idOf(row) })}
      />
      {page.length === 0 && <NoRows view={view} />}
      <Pager
        onPrevious={offset > 0 ? pageAt(offset - PAGE_ROWS) : undefined}
        onNext={rows.length > PAGE_ROWS ? pageAt(offset + PAGE_ROWS) : undefined}
      >
        {page.length > 0 && `Rows ${rangeText(offset, page.length)}`}
        {rows.length > PAGE_ROWS ? (
          <RowCount view={view} />
        ) : (
          page.length > 0 && ` of ${formatCount(offset + page.length)}`
        )}
      </Pager>
    </LabelsContext>
  );
}

function columnOf(attribute: Attribute, { sort }: TableView, route: Route): TableColumn<Value> {
  const { ident, name, type, isMany, doc } = attribute;
  const order = sort?.attribute.ident !== ident ? undefined : sort.isDescending ? "descending" : "ascending";
  const next = { sort: order === "descending" ? undefined : ident, order: order === "ascending" ? "desc" : undefined };
  const title = (
    <>
      {name}
      {order && <Icon name={order} />} <small>{isMany ? `[${type ?? "any"}]` : type}</small>
    </>
  );
  return {
    name,
    sort: order,
    className: isNumeric(type) && !isMany ? "numeric" : undefined,
    header: isMany ? (
      <span title={doc}>{title}</span>
    ) : (
      <a href={route.with({ ...next, offset: undefined })} title={doc}>
        {title}
      </a>
    ),
    cell: (row) => {
      const value = field(row, ident);
      return isMany && Array.isArray(value) ? (
        <ValueList values={value} type={type} />
      ) : (
        <ValueView value={value} type={type} />
      );
    },
  };
}

function ColumnPager({ view: { visible, columns, firstColumn: first } }: { view: TableView }) {
  const route = useRoute();
  if (visible.length <= MAX_COLUMNS) return null;
  return (
    <div className="toolbar">
      <span className="muted">
        Columns {rangeText(first, columns.length)} of {visible.length}
      </span>
      {first > 0 && <a href={route.with({ column: Math.max(first - MAX_COLUMNS, 0) })}>Previous columns</a>}
      {first + MAX_COLUMNS < visible.length && <a href={route.with({ column: first + MAX_COLUMNS })}>Next columns</a>}
    </div>
  );
}

function NoRows({ view: { filters, search, offset } }: { view: TableView }) {
  const [route, { snapshot }] = [useRoute(), useDatabase()];
  if (offset > 0) {
    return (
      <Empty icon="table" title="This page is after the last row">
        <a href={route.with({ offset: undefined })}>Go to the first page</a>
      </Empty>
    );
  }
  if (filters.length > 0 || search) return <Absent things="matches" icon="search" title="No row matches" />;
  const title = snapshot.isLive ? "There are no rows" : `There were no rows at t ${snapshot.t}`;
  return <Absent things="rows" icon="table" title={title} />;
}
