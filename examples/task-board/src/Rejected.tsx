// One rejected transaction. It is stored, so it is shown again after a reload, until it is dismissed or resolved.
import { add, retract, type Conflict, type Entity, type RejectedEdit, type Rejection } from "annalsdb-replica";
import { useQuery, useReplica } from "annalsdb-replica/react";
import { useEffect } from "react";
import { TITLES, show, type TitleRow } from "./model";
import { Choice, Notice } from "./parts";

/** The titles of the tasks on the board that the rejection is about. */
type Titles = ReadonlyMap<Entity, string>;

interface Props {
  rejection: Rejection;
  titles: Titles;
}

/** `hasDraft` is whether the draft that it was to edit or commit still exists. */
export function Rejected({ rejection, hasDraft }: { rejection: Rejection; hasDraft: boolean }) {
  const { status, data } = useQuery<TitleRow>(TITLES);
  const props = { rejection, titles: new Map<Entity, string>(data) };
  if (status !== "ready") return null;
  if (rejection.draft?.action === "commit") return <FailedCommit {...props} hasDraft={hasDraft} />;
  if (rejection.draft && !hasDraft) return <HandedBack {...props} />;
  if (rejection.conflicts.length && rejection.conflicts.every(isAgreed)) return <Agreed rejection={rejection} />;
  const open = rejection.conflicts.filter((conflict) => props.titles.has(conflict.entity) && !isAgreed(conflict));
  return open.length ? <Conflicts {...props} open={open} /> : <Failed {...props} />;
}

/** The replica keeps `theirs` current. If it changes before the choice reaches the server, the choice is rejected too. */
function Conflicts({ rejection, titles, open }: Props & { open: Conflict[] }) {
  const replica = useReplica();
  const values = (side: "base" | "mine" | "theirs") => open.map((it) => show(it.attribute, it[side])).join(", ");
  const mine = open.map((it) => (it.mine === null ? retract(it.entity, it.attribute) : add(it.entity, it.attribute, it.mine)));
  const tasks = [...new Set(open.map(({ entity }) => `“${titles.get(entity)}”`))].join(", ");
  return (
    <Choice
      mine={values("mine")}
      theirs={values("theirs")}
      onMine={() => replica.resolve(rejection, mine)}
      onTheirs={() => replica.resolve(rejection)}
    >
      The task is {tasks}{rejection.draft && " in the draft"}. Before, it had “{values("base")}”.
    </Choice>
  );
}

/** If both chose the same values, there is nothing to ask. */
function Agreed({ rejection }: { rejection: Rejection }) {
  const replica = useReplica();
  useEffect(() => {
    if (replica.status.rejections.includes(rejection)) replica.resolve(rejection);
  }, [replica, rejection]);
  return null;
}

/** The edits of a draft that someone has committed or discarded before they arrived. */
function HandedBack({ rejection, titles }: Props) {
  const replica = useReplica();
  const apply = () => replica.resolve(rejection, rejection.data, { draft: null, label: "Apply the edits of a draft" });
  // The others stay in the rejection: a task that the draft has added gets an id that this replica cannot know.
  const canApply = rejection.edits.some((edit) => titles.has(edit.entity) || isCreation(edit));
  return (
    <Notice title="Your edits did not reach the draft" onClose={() => replica.dismiss(rejection)}>
      <p>{rejection.reason}</p>
      <Edits rejection={rejection} titles={titles} />
      {canApply ? <button onClick={apply}>Apply to the main board</button>
        : <p>These tasks were added in the draft, or have been deleted. Repeat the changes that you still want.</p>}
    </Notice>
  );
}

function FailedCommit({ rejection, titles, hasDraft }: Props & { hasDraft: boolean }) {
  const replica = useReplica();
  const tasks = new Set(rejection.conflicts.map(({ entity }) => nameOf(entity, titles)));
  const reason = !hasDraft ? "The draft has been committed or discarded in the meantime."
    : changesDeleted(rejection, titles) ? "It changes a task that has been deleted."
    : rejection.reason;
  return (
    <Notice title="Your commit of the draft was rejected" onClose={() => replica.dismiss(rejection)}>
      <p>{reason}</p>
      {hasDraft && tasks.size > 0 && <p>To commit it, remove its changes of {[...tasks].join(", ")}.</p>}
    </Notice>
  );
}

function Failed({ rejection, titles }: Props) {
  const replica = useReplica();
  const { label, reason, edits, conflicts, error: { code } } = rejection;
  const isUnstored = code === "DISK_FULL" || code === "STORAGE";
  const isRestored = code === "DIVERGED" || code === "DB_NOT_FOUND";
  const isDeleted = !isUnstored && !isRestored && changesDeleted(rejection, titles);
  const hasOthers = new Set(edits.map(({ entity }) => entity)).size > 1;
  return (
    <Notice title="An edit was not saved" onClose={() => replica.dismiss(rejection)}>
      {label && !hasOthers ? <blockquote>{label}</blockquote> : <Edits rejection={rejection} titles={titles} />}
      <p>{isDeleted ? "The task has been deleted." : reason}</p>
      {isUnstored && <button onClick={() => replica.resolve(rejection, rejection.data)}>Try again</button>}
      {hasOthers && conflicts.length > 0 && <button onClick={() => replica.resolve(rejection)}>Apply the other edits</button>}
    </Notice>
  );
}

/** One line for each task. */
function Edits({ rejection, titles }: Props) {
  const tasks = [...Map.groupBy(rejection.edits, ({ entity }) => entity)];
  return <ul>{tasks.map(([entity, edits]) => <li key={`${entity}`}>{summary(entity, edits, titles)}</li>)}</ul>;
}

function summary(entity: Entity, edits: RejectedEdit[], titles: Titles): string {
  const title = edits.find(({ attribute }) => attribute === "item/title");
  if (title && !title.added) return `Delete “${title.value}”`;
  if (edits.some(isCreation)) return `Add “${title?.value}”`;
  const values = edits.map(({ attribute, value, added }) => `“${show(`${attribute}`, added ? value : null)}”`);
  return `Change ${titles.has(entity) ? nameOf(entity, titles) : "a task"} to ${values.join(", ")}`;
}

function nameOf(entity: Entity, titles: Titles): string {
  return titles.has(entity) ? `“${titles.get(entity)}”` : "a task that is not on the board";
}

function isAgreed({ mine, theirs }: Conflict): boolean {
  return JSON.stringify(mine) === JSON.stringify(theirs);
}

/** Whether it changes a task that it does not create, and that is not on the board. */
function changesDeleted({ edits }: Rejection, titles: Titles): boolean {
  const created = new Set(edits.filter(isCreation).map(({ entity }) => entity));
  return edits.some(({ entity }) => !created.has(entity) && !titles.has(entity));
}

/** Only a new task gets a team. */
function isCreation({ attribute, added }: RejectedEdit): boolean {
  return attribute === "item/team" && added;
}
