// Commits a transaction at most once, also across lost responses and reloads.
import { useEffect, useRef, useState } from "react";
import { Problem } from "../../api/http.ts";
import { pathOf } from "../../api/reader.ts";
import type { Report } from "../../api/types.ts";
import { isUnknownOutcome, transact } from "../../api/write.ts";
import { useDatabase } from "../../state/database.ts";
import { useOwnStore } from "../../state/owner.ts";

export interface Sent {
  text: string;
  id: string;
  /** The token of its preview. A retry must send the same one. */
  transaction?: string;
  /** It no longer blocks the editor, but the same text is still sent with the same id. */
  isDismissed?: boolean;
}

type Previewed = Pick<Sent, "text" | "transaction">;

/** Returns another token after a conflict, unless the effect has changed. */
type Renew = () => Promise<string | undefined>;

const MAX_RETRIES = 5;

interface Commit {
  send: (previewed: Previewed, renew?: Renew) => void;
  isBusy: boolean;
  /** A transaction whose outcome the user has not seen. No other is sent until it is sent again or dismissed. */
  unconfirmed?: Sent;
  dismiss: (isCommitted: boolean) => void;
  failure?: { text: string; error: Error };
  report?: Report;
  forgetReport: () => void;
}

export const isConflict = (error: unknown): boolean => error instanceof Problem && error.body.code === "TX_CONFLICT";

export function useCommit(onCommitted: (text: string) => void, onConflict: () => void): Commit {
  const { latest, refresh } = useDatabase();
  const store = useOwnStore<Sent>(`unconfirmed.${latest.incarnation}`);
  const [sent, setSent] = useState(store.read);
  const [state, setState] = useState<Pick<Commit, "isBusy" | "failure" | "report">>({ isBusy: false });
  // Unset while the screen is not shown.
  const notify = useRef<typeof onCommitted>(undefined);
  useEffect(() => {
    notify.current = onCommitted;
    return () => (notify.current = undefined);
  });

  const remember = (sent: Sent | undefined) => {
    store.write(sent);
    setSent(sent);
  };
  const send = async (previewed: Previewed, renew?: Renew, retries = MAX_RETRIES): Promise<void> => {
    // The id of an attempt that has conflicted is not used again.
    const isResent = sent?.text === previewed.text && retries === MAX_RETRIES;
    const { text, id, transaction } = isResent ? sent : { ...previewed, id: randomUuid() };
    remember({ text, id, transaction });
    setState({ isBusy: true });
    try {
      const path = `${pathOf(latest, "transact")}&omit_datoms`;
      const report = await transact(path, { data: text, transaction }, id, isResent);
      setState({ isBusy: false, report });
      refresh(report.t);
      if (notify.current) remember(undefined);
      notify.current?.(text);
    } catch (error) {
      const renewed = isConflict(error) && retries > 0 && notify.current ? await renew?.() : undefined;
      if (renewed && notify.current) return send({ text, transaction: renewed }, renew, retries - 1);
      if (notify.current && !isUnknownOutcome(error)) remember(undefined);
      setState({ isBusy: false, failure: { text, error: error as Error } });
      if (isConflict(error)) onConflict();
    }
  };
  const dismiss = (isCommitted: boolean) => {
    remember(sent && !isCommitted ? { ...sent, isDismissed: true } : undefined);
    setState({ isBusy: false });
  };
  const forgetReport = () => setState((last) => ({ ...last, report: undefined }));
  return { ...state, send, dismiss, forgetReport, unconfirmed: state.isBusy || sent?.isDismissed ? undefined : sent };
}

/** `crypto.randomUUID` does not exist on a page that is served over plain HTTP. */
function randomUuid(): string {
  const digits = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0"));
  return digits.join("").replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
}
