import { AttributeName } from "../../components/Changes.tsx";
import { Card } from "../../components/Page.tsx";
import { Paged, Table } from "../../components/Table.tsx";
import { EntityLink } from "../../components/Value.tsx";
import { namespaceOf } from "../../model/schema.ts";
import type { Id } from "../../model/value.ts";
import { useRoute } from "../../state/route.ts";
import { MAX_REFERENCES } from "./load.ts";

export function References({ e, references }: { e: Id; references: { ident: string; from: Id }[] }) {
  const route = useRoute();
  const entitiesOf = ([ident, all]: [string, typeof references]) => (
    <span className="values">
      {all.slice(0, MAX_REFERENCES).map(({ from }) => (
        <EntityLink key={from} id={from} />
      ))}
      <a href={route.to("data", { table: namespaceOf(ident), filter: `${ident} = ${e}` })}>
        {all.length > MAX_REFERENCES ? "Show all" : "Show as table"}
      </a>
    </span>
  );
  return (
    <Card title="Referenced by">
      <Paged items={[...Map.groupBy(references, ({ ident }) => ident)]} size={20}>
        {(page) => (
          <Table
            label="References"
            rows={page}
            columns={[
              { name: "Attribute", cell: ([ident]) => <AttributeName ident={ident} /> },
              { name: "Entities", className: "wide wrap", cell: entitiesOf },
            ]}
          />
        )}
      </Paged>
    </Card>
  );
}
