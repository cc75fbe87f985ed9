import { useState } from "react";
import { Button } from "../../components/Button.tsx";
import { AttributeName } from "../../components/Changes.tsx";
import { PagedTable } from "../../components/Table.tsx";
import { TransactionLink, ValueView } from "../../components/Value.tsx";
import type { Id } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { EditDialog } from "./EditDialog.tsx";
import { isEditable } from "./edits.ts";
import type { Fact } from "./load.ts";
import { RestoreButton } from "./RestoreButton.tsx";

export function Facts({ e, facts }: { e: Id; facts: Fact[] }) {
  const [route, { isLive }] = [useRoute(), useDatabase().snapshot];
  const [edited, setEdited] = useState<Fact>();
  const valueOf = (fact: Fact) => {
    if (!fact.isRemainder) return <ValueView value={fact.value} type={fact.attribute.type} />;
    return (
      <a href={route.to("query", { q: `[:find ?value :where [${e} :${fact.attribute.ident} ?value]]` })}>All values</a>
    );
  };
  const actionOf = (fact: Fact) => {
    if (fact.isRemainder || !isEditable(fact.attribute)) return null;
    if (!isLive) return <RestoreButton e={e} attribute={fact.attribute} value={fact.value} />;
    return <Button icon="edit" kind="quiet" label={`Edit :${fact.attribute.ident}`} onClick={() => setEdited(fact)} />;
  };
  return (
    <>
      <PagedTable
        label="Facts"
        rows={facts}
        size={100}
        columns={[
          {
            name: "Attribute",
            cell: ({ attribute }, above) => above?.attribute !== attribute && <AttributeName ident={attribute.ident} />,
          },
          { name: "Value", className: "wide wrap", cell: valueOf },
          { name: "Since", cell: (fact) => !fact.isRemainder && <TransactionLink t={fact.t} /> },
          {
            name: "Actions",
            header: <span className="hidden">Actions</span>,
            className: "actions",
            cell: actionOf,
          },
        ]}
      />
      {edited && <EditDialog e={e} fact={edited} onClose={() => setEdited(undefined)} />}
    </>
  );
}
