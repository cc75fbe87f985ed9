import { Button } from "../../components/Button.tsx";
import { AttributeName } from "../../components/Changes.tsx";
import { PagedTable } from "../../components/Table.tsx";
import { TransactionLink, ValueView } from "../../components/Value.tsx";
import { isEditable, type Schema } from "../../model/schema.ts";
import { type Id, toEdn } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import type { Fact } from "./load.ts";
import { RestoreButton } from "./RestoreButton.tsx";

interface Props {
  e: Id;
  facts: Fact[];
  canRestore: boolean;
  onEdit: (fact: Fact) => void;
}

export function Facts({ e, facts, canRestore, onEdit }: Props) {
  const [route, { snapshot, schema }] = [useRoute(), useDatabase()];
  const valueOf = (fact: Fact) => {
    if (!fact.isRemainder) return <ValueView value={fact.value} type={fact.attribute.type} />;
    return (
      <a href={route.to("query", { q: `[:find ?value :where [${e} :${fact.attribute.ident} ?value]]` })}>All values</a>
    );
  };
  const actionOf = (fact: Fact) => {
    if (fact.isRemainder || !isEditable(fact.attribute)) return null;
    if (!snapshot.isLive) return canRestore && <RestoreButton e={e} attribute={fact.attribute} value={fact.value} />;
    const [icon, verb] = fact.value === null ? (["add", "Add"] as const) : (["edit", "Edit"] as const);
    return <Button icon={icon} kind="quiet" label={`${verb} :${fact.attribute.ident}`} onClick={() => onEdit(fact)} />;
  };
  return (
    <PagedTable
      label="Facts"
      rows={snapshot.isLive ? withEmptyFields(facts, schema) : facts}
      size={100}
      keyOf={keyOf}
      columns={[
        {
          name: "Attribute",
          cell: ({ attribute }, above) =>
            above?.attribute.id !== attribute.id && <AttributeName ident={attribute.ident} />,
        },
        { name: "Value", className: "wide wrap", cell: valueOf },
        { name: "Since", cell: (fact) => fact.t !== undefined && <TransactionLink t={fact.t} /> },
        {
          name: "Actions",
          header: <span className="hidden">Actions</span>,
          className: "actions",
          cell: actionOf,
        },
      ]}
    />
  );
}

const keyOf = ({ attribute: { id, isMany }, value, isRemainder }: Fact): string =>
  `${id} ${isRemainder} ${isMany ? toEdn(value) : value === null}`;

/** Adds a row for each attribute of the entity's namespaces that can take another value. */
function withEmptyFields(facts: Fact[], schema: Schema): Fact[] {
  const used = new Set(facts.map(({ attribute }) => attribute.ident));
  const namespaces = new Set(facts.map(({ attribute }) => attribute.namespace));
  const empty = schema.attributes
    .filter((attribute) => namespaces.has(attribute.namespace) && isEditable(attribute))
    .filter(({ ident, isMany }) => isMany || !used.has(ident))
    .map((attribute) => ({ attribute, value: null }));
  return [...facts, ...empty].sort((x, y) => Number(x.attribute.id) - Number(y.attribute.id));
}
