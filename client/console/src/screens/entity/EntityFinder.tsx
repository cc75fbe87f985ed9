import { Reader } from "../../api/reader.ts";
import type { Page } from "../../api/types.ts";
import { Button } from "../../components/Button.tsx";
import { Form } from "../../components/Form.tsx";
import { sentence } from "../../model/format.ts";
import { parseInput } from "../../model/input.ts";
import { expandShortId, isShortId } from "../../model/shortId.ts";
import { field, type Id, idOf, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";

export function EntityFinder() {
  const [route, { snapshot }, action] = [useRoute(), useDatabase(), useAction()];
  const find = async (text: string, signal: AbortSignal) =>
    navigate(route.to("entity", { e: await findEntity(new Reader(snapshot, signal), text.trim()) }));
  return (
    <Form className="row" onSubmit={(field) => action.run((signal) => find(field("entity"), signal))}>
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

async function findEntity(reader: Reader, text: string): Promise<Id> {
  const [id, ...others] = isShortId(text) ? await expandShortId(reader, text) : await resolve(reader, text);
  if (id === undefined) throw new Error("no such entity was found at this time");
  if (others.length > 0)
    throw new Error(`several ids end with these digits: ${[id, ...others].slice(0, 3).join(", ")}`);
  return id;
}

async function resolve(reader: Reader, text: string): Promise<Id[]> {
  const { edn, error } = parseInput("ref", text);
  if (edn === undefined) throw new Error(error);
  const { result } = await reader.read<Page<Value>>("pull", `{:pattern [:db/id] :entity ${edn}}`);
  return field(result, "db/id") === null ? [] : [idOf(result)];
}
