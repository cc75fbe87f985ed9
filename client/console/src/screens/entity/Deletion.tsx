// A deleted entity comes back as a whole or not at all, so it offers a revert instead of single values.
import { Reader } from "../../api/reader.ts";
import { Notice } from "../../components/States.tsx";
import { TransactionLink } from "../../components/Value.tsx";
import { type Id, idOf, idValue, tOf, type Value } from "../../model/value.ts";
import { useDatabase } from "../../state/database.ts";
import { useLoad } from "../../state/load.ts";
import { useRoute } from "../../state/route.ts";
import { reversal } from "./edits.ts";

interface Presence {
  exists: boolean;
  /** The transaction that has deleted the entity, if the history shows it. */
  deletedAt?: number;
}

const ANY_FACT = "[:find ?a . :in $ ?e :where [?e ?a] :limit 1]";
const LAST_CHANGE = `[:find [?tx ?isAssertion] :in $ ?e :where [?e _ _ ?tx ?isAssertion]
  :order-by ?tx :desc ?isAssertion :desc :limit 1]`;

/** The state of an entity in the present, whatever time is selected. */
export function usePresence(e: Id): Presence | undefined {
  const { latest } = useDatabase();
  return useLoad(e, (signal) => loadPresence(new Reader(latest, signal), e), latest.t).data;
}

export function Deletion({ t }: { t: number }) {
  const href = useRoute().to("transact", { t: undefined, data: reversal(t) });
  return (
    <Notice>
      <div className="row spread">
        <span>
          This entity was deleted at <TransactionLink t={t} />
        </span>
        <a className="button" title={`Preview a transaction that undoes all of transaction ${t}`} href={href}>
          Revert
        </a>
      </div>
    </Notice>
  );
}

async function loadPresence(reader: Reader, e: Id): Promise<Presence> {
  if ((await reader.query<Value>(ANY_FACT, [idValue(e)])) !== null) return { exists: true };
  const last = await reader.query<[Value, boolean] | null>(LAST_CHANGE, [idValue(e)], { history: true });
  return { exists: false, deletedAt: last && !last[1] ? tOf(idOf(last[0])) : undefined };
}
