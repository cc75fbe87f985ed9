import { type Change, counterparts } from "../model/changes.ts";
import { useDatabase } from "../state/database.ts";
import { Icon } from "./Icon.tsx";
import { PagedTable } from "./Table.tsx";
import { EntityLink, ValueView } from "./Value.tsx";

/** An old and a new value. One of them can be absent. `among` has all changes that are shown with it. */
export function ChangeView({ change, among }: { change: Change; among: Change[] }) {
  const { a, before, after } = change;
  const type = useDatabase().schema.byIdent.get(a)?.type;
  return (
    <span className="change">
      {before !== undefined && (
        <del>
          <span className="hidden">removed </span>
          <ValueView value={before} type={type} others={counterparts(change, among, "before")} />
        </del>
      )}
      {before !== undefined && after !== undefined && <Icon name="arrow" />}
      {after !== undefined && (
        <ins>
          <span className="hidden">added </span>
          <ValueView value={after} type={type} others={counterparts(change, among, "after")} />
        </ins>
      )}
    </span>
  );
}

/** Changes, grouped by entity. */
export function ChangeTable({ changes }: { changes: Change[] }) {
  const grouped = [...Map.groupBy(changes, ({ e }) => e).values()].flat();
  return (
    <PagedTable
      label="Changes"
      rows={grouped}
      size={100}
      columns={[
        { name: "Entity", cell: ({ e }, above) => above?.e !== e && <EntityLink id={e} /> },
        { name: "Attribute", cell: ({ a }) => <AttributeName ident={a} /> },
        { name: "Change", className: "wide wrap", cell: (change) => <ChangeView change={change} among={changes} /> },
      ]}
    />
  );
}

export function AttributeName({ ident }: { ident: string }) {
  const split = ident.indexOf("/") + 1;
  return (
    <span className="attribute" title={useDatabase().schema.byIdent.get(ident)?.doc || undefined}>
      <span>:{ident.slice(0, split)}</span>
      {ident.slice(split)}
    </span>
  );
}
