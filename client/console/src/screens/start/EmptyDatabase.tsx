import { Code } from "../../components/Page.tsx";
import { Empty } from "../../components/States.tsx";
import { useDatabase } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";

const FIRST_ATTRIBUTE = `[{:db/ident :note/text
  :db/valueType :db.type/string
  :db/cardinality :db.cardinality/one}]`;

export function EmptyDatabase() {
  const [route, { name }] = [useRoute(), useDatabase().snapshot];
  return (
    <Empty icon="database" title="This database is empty">
      <p>Import a file or a SQL database from the command line:</p>
      <Code>{`annals import ${name} people.csv\nannals import ${name} shop.sqlite`}</Code>
      <p>
        Or <a href={route.to("transact", { data: FIRST_ATTRIBUTE })}>declare a first attribute</a>.
      </p>
    </Empty>
  );
}
