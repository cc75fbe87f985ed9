import { request } from "../../api/http.ts";
import { pathOf } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Code } from "../../components/Page.tsx";
import { Failure, Notice } from "../../components/States.tsx";
import { clip } from "../../model/format.ts";
import { useDatabase } from "../../state/database.ts";
import { useLoad } from "../../state/load.ts";
import type { Sent } from "./commit.ts";

interface Props {
  sent: Sent;
  /** Why the last attempt has no report. */
  error?: Error;
  onResend: () => void;
  onDismiss: (isCommitted: boolean) => void;
}

/** Looks up what became of a transaction whose response was lost or not seen. */
export function Unconfirmed({ sent: { text, id }, error, onResend, onDismiss }: Props) {
  const { latest } = useDatabase();
  const lookUp = (signal: AbortSignal) =>
    request<{ t: number | null }>(pathOf(latest, `transactions/${id}`), { signal });
  const lookup = useLoad(id, lookUp, latest.t);
  const t = lookup.data?.t ?? undefined;
  return (
    <Notice kind={t === undefined ? "warning" : "success"}>
      <div className="stack">
        <p>
          {t === undefined
            ? "This transaction has not been confirmed, and may still be committed. Sending it again applies it at most once."
            : `This transaction was committed earlier, as transaction ${t}.`}
        </p>
        {t === undefined && error && <Failure error={error} />}
        {lookup.error && <p>Its outcome could not be looked up: {lookup.error.message}.</p>}
        <Code>{clip(text, 1000)}</Code>
        <div className="row">
          {t === undefined && <Button onClick={onResend}>Send again</Button>}
          <Button onClick={() => onDismiss(t !== undefined)}>Dismiss</Button>
        </div>
      </div>
    </Notice>
  );
}
