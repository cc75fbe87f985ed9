import { Absent, Async } from "../../components/States.tsx";
import { Paged } from "../../components/Table.tsx";
import { field, idOf, plain, type Value } from "../../model/value.ts";
import { useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";

const QUERY = "[:find ?name (pull ?e [:db/id :db/doc :db/fn]) :where [?e :db/fn] [?e :db/ident ?name] :order-by ?name]";

export function Functions() {
  const route = useRoute();
  const loaded = useRead("", (reader) => reader.query<[Value, Value][]>(QUERY));
  return (
    <Async loaded={loaded}>
      {(functions) =>
        functions.length === 0 ? (
          <Absent things="functions" icon="query" title="No stored functions">
            <p>
              A transaction installs one with <code>:db/fn</code>. They define constraints, policies and transactions.
            </p>
          </Absent>
        ) : (
          <Paged items={functions} size={20}>
            {(page) =>
              page.map(([name, entity]) => (
                <div key={idOf(entity)} className="function">
                  <h2>
                    <a href={route.to("entity", { e: idOf(entity) })}>:{plain(name)}</a>
                  </h2>
                  <p className="muted">{plain(field(entity, "db/doc") ?? "")}</p>
                  <pre className="code">{plain(field(entity, "db/fn"))}</pre>
                </div>
              ))
            }
          </Paged>
        )
      }
    </Async>
  );
}
