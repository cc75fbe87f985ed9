// Conflicts, rejected edits and failures of the store.
import { AnnalsError, type Rejection } from "annalsdb-replica";
import { useReplica, useStatus } from "annalsdb-replica/react";
import { useEffect, useState, type ReactNode } from "react";
import { IconButton } from "./parts";

const REASONS: Record<string, string> = {
  CAS_FAILED: "Someone has changed or deleted one of its tasks in the meantime.",
  POLICY_DENIED: "The task has been deleted, or does not belong to your team.",
};

export function Problems() {
  const [replica, { rejections, storageError }] = [useReplica(), useStatus()];
  const [thrown, setThrown] = useState<Error>();
  useEffect(() => {
    // `transact` throws if it cannot queue an edit, for example one in a draft to a task that is still pending.
    const show = ({ error }: ErrorEvent) => error instanceof AnnalsError && setThrown(error);
    addEventListener("error", show);
    return () => removeEventListener("error", show);
  }, []);
  return (
    <aside>
      {storageError && <Notice title="This browser cannot store edits">{storageError.message}</Notice>}
      {thrown && <Notice title="That edit is not possible" onClose={() => setThrown(undefined)}>{thrown.message}</Notice>}
      {rejections.map((rejection) =>
        rejection.conflicts.some(({ theirs }) => theirs !== null) ? (
          <ConflictPrompt key={`${rejection.id}`} rejection={rejection} />
        ) : (
          <Notice key={`${rejection.id}`} title="An edit was rejected" onClose={() => replica.dismiss(rejection)}>
            {REASONS[rejection.error.code] ?? rejection.error.message}
          </Notice>
        ),
      )}
    </aside>
  );
}

function ConflictPrompt({ rejection }: { rejection: Rejection }) {
  const replica = useReplica();
  const [{ base, mine, theirs }] = rejection.conflicts;
  function keepMine() {
    replica.transact(rejection.data, { checked: true });
    replica.dismiss(rejection);
  }
  return (
    <div className="notice conflict" role="alert">
      <h2>Someone else also renamed this task</h2>
      <p>It was “{`${base}`}”. Which title should it have?</p>
      <button onClick={keepMine}><small>Keep mine</small> {`${mine}`}</button>
      <button onClick={() => replica.dismiss(rejection)}><small>Keep theirs</small> {`${theirs}`}</button>
    </div>
  );
}

function Notice({ title, onClose, children }: { title: string; onClose?: () => void; children: ReactNode }) {
  return (
    <div className="notice" role="alert">
      <h2>{title} {onClose && <IconButton icon="close" label="Dismiss" onClick={onClose} />}</h2>
      <p>{children}</p>
    </div>
  );
}
