// The time that every data screen shows: the present, or any earlier transaction.
import { useEffect, useEffectEvent, useState } from "react";
import { CommitTime } from "../components/Annotations.tsx";
import { Button } from "../components/Button.tsx";
import { Dialog } from "../components/Dialog.tsx";
import { Form } from "../components/Form.tsx";
import { Failure } from "../components/States.tsx";
import { loadTransactions, resolveTime } from "../model/transactions.ts";
import { useDatabase, useRead } from "../state/database.ts";
import { useAction } from "../state/load.ts";
import { currentRoute, navigate, replace } from "../state/route.ts";

const SLIDER_DELAY_MS = 80;

export function TimeControl() {
  const { snapshot, latest, keepsHistory } = useDatabase();
  const [isChoosing, setChoosing] = useState(false);
  const [dragged, setDragged] = useState<number>();
  const transaction = useRead(
    "",
    async (reader, schema) => (await loadTransactions(reader, schema, [reader.snapshot.t]))[0],
  ).data;
  const t = dragged ?? snapshot.t;
  const step = (by: number) => keepsHistory && t + by >= 0 && t + by <= latest.t && moveTo(t + by);
  useStepKeys(step);
  useEffect(() => {
    if (dragged === undefined) return;
    const timer = setTimeout(() => (moveTo(dragged), setDragged(undefined)), SLIDER_DELAY_MS);
    return () => clearTimeout(timer);
  }, [dragged]);

  if (!keepsHistory) return <span className="muted">t {t}. This database keeps no history.</span>;
  return (
    <div className={snapshot.isLive ? "time" : "time past"} role="group" aria-label="Time">
      <Button icon="left" kind="quiet" label="One transaction back ([)" disabled={t === 0} onClick={() => step(-1)} />
      <input
        type="range"
        aria-label="Transaction"
        min={0}
        max={latest.t}
        value={t}
        onChange={(event) => setDragged(event.target.valueAsNumber)}
      />
      <Button
        icon="right"
        kind="quiet"
        label="One transaction forward (])"
        disabled={t === latest.t}
        onClick={() => step(1)}
      />
      <Button kind="quiet" title="Go to a time" onClick={() => setChoosing(true)}>
        <strong>t {t}</strong>
        <span className="when">{transaction && t > 0 && <CommitTime transaction={transaction} />}</span>
      </Button>
      <button
        type="button"
        className="live"
        aria-pressed={snapshot.isLive}
        onClick={() => moveTo(snapshot.isLive ? t : undefined)}
      >
        Live
      </button>
      {isChoosing && <TimeDialog onClose={() => setChoosing(false)} />}
    </div>
  );
}

/** Leaving or entering the present is an entry for the Back button. Moving within the past is not. */
function moveTo(t: number | undefined): void {
  const route = currentRoute();
  (t === undefined || route.get("t") === undefined ? navigate : replace)(route.with({ t }));
}

function useStepKeys(step: (by: number) => void): void {
  const onKey = useEffectEvent((event: KeyboardEvent) => {
    const target = event.composedPath()[0];
    const isTyping =
      target instanceof Element &&
      target.closest("input:not([type=range]), textarea, select, dialog, [contenteditable]");
    if (!isTyping && !event.metaKey && (event.key === "[" || event.key === "]")) step(event.key === "[" ? -1 : 1);
  });
  useEffect(() => {
    const listener = (event: KeyboardEvent) => onKey(event);
    addEventListener("keydown", listener);
    return () => removeEventListener("keydown", listener);
  }, []);
}

function TimeDialog({ onClose }: { onClose: () => void }) {
  const { latest } = useDatabase();
  const action = useAction();
  const go = async (text: string) => {
    moveTo(await resolveTime(latest, text));
    onClose();
  };
  return (
    <Dialog title="Go to a time" onClose={onClose}>
      <Form onSubmit={(field) => action.run(() => go(field("time")))}>
        <label className="field">
          The number of a transaction, or a time in UTC
          <input name="time" placeholder="2025-06-30 12:00" autoComplete="off" required />
        </label>
        {action.error && <Failure error={action.error} />}
        <Button type="submit" kind="primary" disabled={action.isBusy}>
          Go
        </Button>
      </Form>
    </Dialog>
  );
}
