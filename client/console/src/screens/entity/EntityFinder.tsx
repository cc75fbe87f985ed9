import { Reader } from "../../api/reader.ts";
import type { Page } from "../../api/types.ts";
import { Button } from "../../components/Button.tsx";
import { Form } from "../../components/Form.tsx";
import { sentence } from "../../model/format.ts";
import { parseInput } from "../../model/input.ts";
import { field, idOf, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";

export function EntityFinder() {
  const [route, { snapshot }, action] = [useRoute(), useDatabase(), useAction()];
  const find = async (text: string) => {
    const { edn, error } = parseInput("ref", text);
    if (edn === undefined) throw new Error(error);
    const { result } = await new Reader(snapshot).read<Page<Value>>("pull", `{:pattern [:db/id] :entity ${edn}}`);
    if (field(result, "db/id") === null) throw new Error("there is no such entity at this time");
    navigate(route.to("entity", { e: idOf(result) }));
  };
  return (
    <Form className="row" onSubmit={(field) => action.run(() => find(field("entity")))}>
      <span className="invalid" role="status">
        {action.error && sentence(action.error.message)}
      </span>
      <input
        name="entity"
        aria-label="Id, ident or lookup ref"
        placeholder="Id, ident or lookup ref"
        autoComplete="off"
        required
      />
      <Button type="submit">Open</Button>
    </Form>
  );
}
