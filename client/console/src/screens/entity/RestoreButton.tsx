import { Reader } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Failure } from "../../components/States.tsx";
import type { Attribute } from "../../model/schema.ts";
import { type Id, plain, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { navigate, useRoute } from "../../state/route.ts";
import { restoration } from "./edits.ts";

export function RestoreButton({ e, attribute, value }: { e: Id; attribute: Attribute; value: Value }) {
  const [route, { latest }, action] = [useRoute(), useDatabase(), useAction()];
  const restore = async (signal: AbortSignal) => {
    const data = await restoration(new Reader(latest, signal), e, attribute, value);
    navigate(route.to("transact", { t: undefined, data }));
  };
  return (
    <>
      <Button
        icon="history"
        kind="quiet"
        label={`Restore :${attribute.ident} to ${plain(value).slice(0, 80)}`}
        onClick={() => action.run(restore)}
      >
        Restore
      </Button>
      {action.error && <Failure error={action.error} />}
    </>
  );
}
