// The Datalog behind a table. Its rows are the entities that have any attribute of a namespace.
//
// An `or` would read all of these attributes, so a subquery reads only the first entities of each.
import type { Reader } from "../../api/reader.ts";
import { labelAttributes } from "../../model/labels.ts";
import { loadTargets, type Relation } from "../../model/relations.ts";
import type { Attribute, Schema } from "../../model/schema.ts";
import { rowSearchClauses } from "../../model/search.ts";
import type { Route } from "../../state/route.ts";
import { type Filter, filterClauses, isNegation, operatorsOf } from "./filter.ts";
import { sortClause } from "./sorting.ts";

export const PAGE_ROWS = 50;
/** More columns are shown on request. */
export const MAX_COLUMNS = 24;
/** One more than a cell shows. */
const MAX_VALUES = 4;

export interface TableView {
  namespace: string;
  attributes: Attribute[];
  /** Those that are not hidden. */
  visible: Attribute[];
  /** The part of them that is on this page, which starts at `firstColumn`. */
  columns: Attribute[];
  firstColumn: number;
  filters: Filter[];
  /** As typed, because a final space ends the last word. Empty if it is blank. */
  search: string;
  /** The references whose names are searched or sorted by. `withRelations` loads them. */
  relations: Relation[];
  schema: Schema;
  sort?: { attribute: Attribute; isDescending: boolean };
  offset: number;
}

/** A filter that cannot be applied is an error, because ignoring it would show rows that it excludes. */
export function viewOf(route: Route, namespace: string, hidden: string[], schema: Schema): TableView {
  const attributes = schema.namespaces.get(namespace) ?? [];
  const filters = route.all("filter").map((parameter) => {
    const [, ident = "", operator = "", text = ""] = /^(\S+) (\S+) ?(.*)$/s.exec(parameter) ?? [];
    const attribute = schema.byIdent.get(ident);
    if (attribute && operatorsOf(attribute).includes(operator)) return { attribute, operator, text };
    throw new Error(`the filter "${parameter}" does not fit the schema`);
  });
  const sorted = schema.byIdent.get(route.get("sort") ?? "");
  const ordered = new Set([...labelAttributes({ attributes }).slice(0, 1), ...attributes]);
  const visible = [...ordered].filter(({ ident }) => !hidden.includes(ident));
  const wanted = route.count("column") ?? 0;
  const firstColumn = wanted < visible.length ? wanted : 0;
  const search = route.get("search") ?? "";
  return {
    namespace,
    attributes,
    visible,
    columns: visible.slice(firstColumn, firstColumn + MAX_COLUMNS),
    firstColumn,
    filters,
    search: search.trim() ? search : "",
    relations: [],
    schema,
    sort: sorted && !sorted.isMany ? { attribute: sorted, isDescending: route.get("order") === "desc" } : undefined,
    offset: route.count("offset") ?? 0,
  };
}

export async function withRelations(reader: Reader, view: TableView): Promise<TableView> {
  const { schema, attributes, search, sort } = view;
  return { ...view, relations: await loadTargets(reader, schema, search ? attributes : sort ? [sort.attribute] : []) };
}

/** Returns one row more than a page, to show whether another follows. */
export function pageQuery(view: TableView): string {
  const pattern = [":db/id", ...view.columns.map((attribute) => pulled(attribute, "[:db/id]", MAX_VALUES))];
  const where = view.sort ? allRows(view) : firstRows(view, view.offset + PAGE_ROWS + 1, view.attributes);
  return query(view, pattern, where, `:offset ${view.offset} :limit ${PAGE_ROWS + 1}`);
}

/** All rows, attributes and values, as a person would ask for them. `target` is the pattern of a reference. */
export function wholeQuery(view: TableView, target?: string): string {
  // Without a pattern of its own, a component would be pulled whole.
  const targetOf = ({ isComponent }: Attribute) => target ?? (isComponent ? "[:db/id]" : undefined);
  const pattern = view.attributes.map((attribute) => pulled(attribute, targetOf(attribute)));
  return query(view, pattern, allRows(view), "");
}

/** With a `limit`, this counts exactly only up to it. An unfiltered table has the entities of `attributes`. */
export function countQuery(view: TableView, limit?: number, attributes = view.attributes): string {
  if (limit === undefined) return `[:find (count-distinct ?e) . :where ${allRows(view).join(" ")}]`;
  const rows = `[:find [?e ...] :where ${firstRows(view, limit, attributes).join(" ")} :order-by ?e :limit ${limit}]`;
  return `[:find (count-distinct ?e) . :where [(q ${rows} $) [?e ...]]]`;
}

function allRows(view: TableView): string[] {
  const { required, excluded } = conditions(view);
  const patterns = view.attributes.map(({ ident }) => `[?e :${ident}]`);
  const any = patterns.length > 1 ? [`(or ${patterns.join("\n            ")})`] : patterns;
  return [...(required.length > 0 ? required : any), ...excluded];
}

/** Clauses that match at least the first `count` rows. An `or` would read all of each attribute, not only its start. */
function firstRows(view: TableView, count: number, attributes: Attribute[]): string[] {
  const { required, excluded } = conditions(view);
  if (required.length > 0) return [...required, ...excluded];
  const first = `[:find [?e ...] :in $ ?a :where [?e ?a] ${excluded.join(" ")} :order-by ?e :limit ${count}]`;
  return [`[(ground [${idents(attributes)}]) [?a ...]]`, `[(q ${first} $ ?a) [?e ...]]`];
}

function pulled({ ident, isMany, type }: Attribute, target: string | undefined, limit?: number): string {
  const limited = isMany && limit ? `(:${ident} :limit ${limit})` : `:${ident}`;
  return type === "ref" && target ? `{${limited} ${target}}` : limited;
}

function query({ schema, relations, sort }: TableView, pattern: string[], rows: string[], window: string): string {
  const where = sort ? [...rows, sortClause(schema, sort.attribute, relations)] : rows;
  const lines = [
    `:find ?e (pull ?e [${pattern.join(" ")}])`,
    sort && ":with ?sort",
    `:where ${where.join("\n        ")}`,
    `:order-by ${sort ? `?sort ${sort.isDescending ? ":desc " : ""}:nil-last ` : ""}?e`,
    window,
  ];
  return `[${lines.filter(Boolean).join("\n ")}]`;
}

function conditions(view: TableView): { required: string[]; excluded: string[] } {
  const { schema, attributes, relations, filters, search } = view;
  const clauses = (areNegations: boolean) =>
    filters.flatMap((filter, at) => (isNegation(filter) === areNegations ? filterClauses(filter, at) : []));
  const required = clauses(false);
  if (search) required.push(...rowSearchClauses(schema, attributes, relations, search));
  return { required, excluded: clauses(true) };
}

const idents = (attributes: Attribute[]): string => attributes.map(({ ident }) => `:${ident}`).join(" ");
