// Conflicts, rejected edits and failures of the store.
import { AnnalsError, add, type Rejection } from "annalsdb-replica";
import { useReplica, useStatus } from "annalsdb-replica/react";
import { useEffect, useState, type ReactNode } from "react";
import { TitleChoice } from "./Title";
import { IconButton } from "./parts";

const DELETED = "The task has been deleted, or does not belong to your team.";
const RESTORED = "The board was restored to an earlier state, which may not have the task that you edited.";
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

/** A rejection is stored, so it is shown again after a reload, until it is dismissed or resolved. */
function Rejected({ rejection }: { rejection: Rejection }) {
  const replica = useReplica();
  const { data, error: { code, message }, conflicts: [conflict] } = rejection;
  const notice = (title: string, text: string) => <Notice title={title} onClose={() => replica.dismiss(rejection)}>{text}</Notice>;
  if (code === "DIVERGED" || code === "DB_NOT_FOUND") return notice("An edit was not applied", RESTORED);
  // Only renames and the commits of drafts can have a conflict.
  const isRename = conflict?.attribute === "item/title" && Array.isArray(data) && data.length === 1;
  if (isRename && conflict.theirs !== null) return <RenameConflict rejection={rejection} />;
  if (!isRename && (conflict || code === "CAS_FAILED")) return notice("The draft was not committed", STALE_DRAFT);
  return notice("An edit was rejected", isRename || code === "POLICY_DENIED" ? DELETED : message);
}

/** `resolve` applies the chosen value together with the edits of the transaction that did not conflict. */
function RenameConflict({ rejection }: { rejection: Rejection }) {
  const replica = useReplica();
  const [{ entity, attribute, base, mine, theirs }] = rejection.conflicts;
  const keepMine = () => replica.resolve(rejection, [add(entity, attribute, mine)]);
  const keepTheirs = () => replica.resolve(rejection);
  // If both chose the same title, there is nothing to ask.
  useEffect(() => {
    if (mine === theirs && replica.status.rejections.includes(rejection)) keepTheirs();
  }, [rejection]);
  if (mine === theirs) return null;
  return <TitleChoice base={`${base}`} mine={`${mine}`} theirs={`${theirs}`} onMine={keepMine} onTheirs={keepTheirs} />;
}

function Notice({ title, onClose, children }: { title: string; onClose?: () => void; children: ReactNode }) {
  return (
    <div className="notice" role="alert">
      <h2>{title} {onClose && <IconButton icon="close" label="Dismiss" onClick={onClose} />}</h2>
      <p>{children}</p>
    </div>
  );
}
