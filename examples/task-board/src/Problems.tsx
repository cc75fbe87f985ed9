// Everything that was not saved: rejected edits, typed text that has lost its field, and failures of the store.
import { AnnalsError, type Rejection } from "annalsdb-replica";
import { DraftProvider, skip, usePull, useReplica, useStatus } from "annalsdb-replica/react";
import { useEffect, useState } from "react";
import { Rejected } from "./Rejected";
import { TASK, type DraftRow, type Task } from "./model";
import { Notice } from "./parts";
import { discardTyped, keyOf, useAllTyped, type Typed } from "./typing";

const PENDING_TASK = "A draft can change a task only after the task has reached the server.";

/** `drafts` is unset until the board is loaded. Before that, every task and draft would appear to be deleted. */
export function Problems({ drafts }: { drafts?: readonly DraftRow[] }) {
  const [replica, { rejections, storageError }, allTyped] = [useReplica(), useStatus(), useAllTyped()];
  const [thrown, setThrown] = useState<AnnalsError>();
  useEffect(() => {
    // `transact` throws if it cannot queue an edit.
    const show = ({ error }: ErrorEvent) => error instanceof AnnalsError && setThrown(error);
    addEventListener("error", show);
    return () => removeEventListener("error", show);
  }, []);
  const existing = (name?: string) => drafts?.find((draft) => draft.name === name)?.name;
  const editedDraft = ({ draft }: Rejection) => (draft?.action === "edit" ? existing(draft.name) : undefined);
  return (
    <aside>
      {storageError && <Notice title="The browser's storage has failed"><p>{storageError.message}</p></Notice>}
      {thrown && (
        <Notice title="That edit is not possible" onClose={() => setThrown(undefined)}>
          <p>{thrown.code === "NOT_AN_ENTITY" ? PENDING_TASK : thrown.message}</p>
        </Notice>
      )}
      {drafts && rejections.map((rejection) => (
        <DraftProvider key={`${rejection.id}`} name={editedDraft(rejection)}>
          <Rejected rejection={rejection} hasDraft={existing(rejection.draft?.name) !== undefined} />
        </DraftProvider>
      ))}
      {drafts && allTyped.map((typed) => (
        <DraftProvider key={`${typed.era}/${keyOf(replica, typed)}`} name={existing(typed.draft)}>
          <LostText typed={typed} isDraftMissing={typed.draft !== existing(typed.draft)} />
        </DraftProvider>
      ))}
    </aside>
  );
}

/** Shows typed text once its field no longer exists. */
function LostText({ typed, isDraftMissing }: { typed: Typed; isDraftMissing: boolean }) {
  const [{ era }, { status, data: task }] = [useStatus(), usePull<Task>(TASK, typed.task ?? skip)];
  const reason = isDraftMissing ? "Its draft has been committed or discarded."
    : typed.era !== era ? "The board was restored to an earlier state."
    : status === "ready" && !task?.["item/title"] ? "The task is no longer on the board."
    : undefined;
  if (!reason) return null;
  return (
    <Notice title="Your text was not saved" onClose={() => discardTyped(typed)}>
      <blockquote>{typed.text}</blockquote>
      <p>{typed.base && `You were renaming “${typed.base}”. `}{reason}</p>
    </Notice>
  );
}
