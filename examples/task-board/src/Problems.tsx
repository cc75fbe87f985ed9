// Conflicts, rejected edits and failures of the store.
import { AnnalsError, type Rejection } from "annalsdb-replica";
import { useReplica, useStatus } from "annalsdb-replica/react";
import { useEffect, useState, type ReactNode } from "react";
import { IconButton } from "./parts";

const DELETED = "The task has been deleted, or does not belong to your team.";
const STALE_DRAFT = "Someone has changed one of its tasks in the meantime. Undo that change, or discard the draft.";

export function Problems() {
  const { rejections, storageError } = useStatus();
  const [thrown, setThrown] = useState<Error>();
  useEffect(() => {
    // `transact` throws if it cannot queue an edit, for example one in a draft to a task that is still pending.
    const show = ({ error }: ErrorEvent) => error instanceof AnnalsError && setThrown(error);
    addEventListener("error", show);
    return () => removeEventListener("error", show);
  }, []);
  return (
    <aside>
      {storageError && <Notice title="The browser's storage has failed">{storageError.message}</Notice>}
      {thrown && <Notice title="That edit is not possible" onClose={() => setThrown(undefined)}>{thrown.message}</Notice>}
      {rejections.map((rejection) => <Rejected key={`${rejection.id}`} rejection={rejection} />)}
    </aside>
  );
}

function Rejected({ rejection }: { rejection: Rejection }) {
  const replica = useReplica();
  const { data, error: { code, message }, conflicts: [conflict] } = rejection;
  const notice = (title: string, text: string) => <Notice title={title} onClose={() => replica.dismiss(rejection)}>{text}</Notice>;
  // Only renames and the commits of drafts can have a conflict.
  const isRename = conflict?.attribute === "item/title" && Array.isArray(data) && data.length === 1;
  if (isRename && conflict.theirs !== null) return <ConflictPrompt rejection={rejection} />;
  if (!isRename && code === "CAS_FAILED") return notice("The draft was not committed", STALE_DRAFT);
  return notice("An edit was rejected", isRename || code === "POLICY_DENIED" ? DELETED : message);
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
