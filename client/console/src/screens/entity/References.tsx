import { AttributeName } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { PagedTable } from "../../components/Table.tsx";
import { EntityLink } from "../../components/Value.tsx";
import type { Id } from "../../model/value.ts";
import { useRoute } from "../../state/route.ts";
import type { Referrers } from "./load.ts";

export function References({ e, references }: { e: Id; references: Referrers[] }) {
  const route = useRoute();
  const entitiesOf = ({ attribute: { ident, namespace }, ids, hasMore }: Referrers) => (
    <span className="values">
      {ids.map((from) => (
        <EntityLink key={from} id={from} />
      ))}
      <a href={route.to("data", { table: namespace, filter: `${ident} = ${e}` })}>
        {hasMore ? "Show all" : "Show as table"}
      </a>
    </span>
  );
  return (
    <Card title="Referenced by">
      <PagedTable
        label="References"
        rows={references}
        size={20}
        columns={[
          { name: "Attribute", cell: ({ attribute }) => <AttributeName ident={attribute.ident} /> },
          { name: "Entities", className: "wide wrap", cell: entitiesOf },
        ]}
      />
    </Card>
  );
}
