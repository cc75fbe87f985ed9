// The columns and their cards. The same code shows the main board and a draft.
import type { EntityId } from "annalsdb-replica";
import { skip, usePull, useQuery, useReplica, useTransact } from "annalsdb-replica/react";
import { memo, useState } from "react";
import { Title } from "./Title";
import { ACCOUNTS, COLUMNS, COLUMN_TASKS, TASK, type ColumnRow, type Task } from "./model";
import { AddField, Avatar, IconButton } from "./parts";
import { add, retract, retractEntity, type Schema } from "./schema";
import { useTyped } from "./typing";

const ORDER = Object.keys(COLUMNS);

interface BoardProps {
  team: string;
  draft?: string;
}

interface Deleted {
  id: EntityId;
  task: Task;
}

type PartProps = BoardProps & { onDelete: (deleted: Deleted) => void };

export function Board({ team, draft }: BoardProps) {
  const transact = useTransact<Schema>();
  const [deleted, setDeleted] = useState<Deleted>();
  // The task is back if its deletion was rejected, or removed from the draft.
  const isBack = usePull<Task>(TASK, deleted?.id ?? skip).data !== null;
  function restore({ id, task }: Deleted) {
    // A draft has not deleted the entity yet. On the main board, the task returns as a new one.
    transact([{ ...(draft && { "db/id": id }), ...task, "item/team": team }], { label: `Restore “${task["item/title"]}”` });
    setDeleted(undefined);
  }
  return (
    <div className="board">
      {ORDER.map((column) => <Column key={column} team={team} draft={draft} column={column} onDelete={setDeleted} />)}
      {deleted && !isBack && (
        <div className="undo" aria-live="polite">
          Deleted “{deleted.task["item/title"]}”
          <button onClick={() => restore(deleted)}>Undo</button>
          <IconButton icon="close" label="Close" onClick={() => setDeleted(undefined)} />
        </div>
      )}
    </div>
  );
}

function Column({ column, ...props }: PartProps & { column: string }) {
  const [replica, transact] = [useReplica(), useTransact<Schema>()];
  const tasks = useQuery<ColumnRow>(COLUMN_TASKS, column).data;
  const [typed, setTyped] = useTyped({ draft: props.draft, column });
  function create(title: string) {
    const task = { "item/team": props.team, "item/title": title, "task/column": column, "task/created": new Date() };
    transact([task], { label: `Add “${title}”` });
  }
  return (
    <section className={`column ${column}`} aria-label={COLUMNS[column]}>
      <h2>{COLUMNS[column]} <small>{tasks.length}</small></h2>
      {/* The id of a new task changes when it is committed, but its key does not. */}
      {tasks.map(([, id]) => <Card key={replica.key(id)} id={id} {...props} />)}
      <AddField
        label="Add a task"
        text={typed?.text ?? ""}
        onType={(text) => setTyped(text ? { base: "", text } : undefined)}
        onAdd={create}
      />
    </section>
  );
}

const Card = memo(function Card({ id, team, draft, onDelete }: PartProps & { id: EntityId }) {
  const transact = useTransact<Schema>();
  const { data: task, pending } = usePull<Task>(TASK, id);
  if (!task) return null;
  const { "item/title": title, "task/owner": owner } = task;
  const at = ORDER.indexOf(task["task/column"]);
  // For moves and owners the last commit wins. A new title is rejected if the old one has changed on the server.
  // A label names the task in a rejection, even after someone has deleted it.
  const rename = (text: string) =>
    transact([add(id, "item/title", text)], { checked: true, label: `Rename “${title}” to “${text}”` });
  const move = (column: string) =>
    transact([add(id, "task/column", column)], { label: `Move “${title}” to ${COLUMNS[column]}` });
  const assign = (user: string) => {
    const edit = user ? add(id, "task/owner", user) : retract(id, "task/owner");
    transact([edit], { label: `Assign “${title}” to ${user || "no one"}` });
  };
  const remove = () => {
    transact([retractEntity(id)], { label: `Delete “${title}”` });
    onDelete({ id, task });
  };
  return (
    <article className={pending ? "card pending" : "card"} aria-label={title}>
      <Title field={{ draft, task: id }} value={title} onSave={rename} />
      <footer>
        <Avatar user={owner} />
        <select aria-label="Owner" value={owner ?? ""} onChange={({ target }) => assign(target.value)}>
          <option value="">No owner</option>
          {ACCOUNTS.filter((account) => account.team === team).map(({ user }) => <option key={user}>{user}</option>)}
        </select>
        {pending && <span className="tag">Pending</span>}
        <span className="actions">
          {at > 0 && <IconButton icon="left" label="Move back" onClick={() => move(ORDER[at - 1])} />}
          {at < ORDER.length - 1 && <IconButton icon="right" label="Move forward" onClick={() => move(ORDER[at + 1])} />}
          <IconButton icon="close" label="Delete" onClick={remove} />
        </span>
      </footer>
    </article>
  );
});
