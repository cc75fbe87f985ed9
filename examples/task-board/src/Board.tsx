// The columns and their cards. The same code shows the main board and a draft.
import type { EntityId } from "annalsdb-replica";
import { usePull, useQuery, useReplica, useTransact } from "annalsdb-replica/react";
import { memo } from "react";
import { Title } from "./Title";
import { ACCOUNTS, COLUMNS, COLUMN_TASKS, TASK, type ColumnRow, type Task } from "./model";
import { AddField, Avatar, IconButton } from "./parts";
import { add, retract, retractEntity, type Schema } from "./schema";

const ORDER = Object.keys(COLUMNS);

export function Board({ team }: { team: string }) {
  return <div className="board">{ORDER.map((column) => <Column key={column} team={team} column={column} />)}</div>;
}

function Column({ team, column }: { team: string; column: string }) {
  const [replica, transact] = [useReplica(), useTransact<Schema>()];
  const tasks = useQuery<ColumnRow>(COLUMN_TASKS, column).data;
  const create = (title: string) =>
    transact([{ "item/team": team, "item/title": title, "task/column": column, "task/created": new Date() }]);
  return (
    <section className={`column ${column}`} aria-label={COLUMNS[column]}>
      <h2>{COLUMNS[column]} <small>{tasks.length}</small></h2>
      {/* The id of a new task changes when it is committed, but its key does not. */}
      {tasks.map(([, id]) => <Card key={replica.key(id)} id={id} team={team} />)}
      <AddField label="Add a task" onAdd={create} />
    </section>
  );
}

const Card = memo(function Card({ id, team }: { id: EntityId; team: string }) {
  const transact = useTransact<Schema>();
  const { data: task, pending } = usePull<Task>(TASK, id);
  if (!task) return null;
  const { "item/title": title, "task/owner": owner } = task;
  const at = ORDER.indexOf(task["task/column"]);
  // For moves and owners the last commit wins. A new title is rejected if the old one has changed on the server.
  const rename = (text: string) => transact([add(id, "item/title", text)], { checked: true });
  const move = (to: number) => transact([add(id, "task/column", ORDER[to])]);
  const assign = (user: string) => transact([user ? add(id, "task/owner", user) : retract(id, "task/owner")]);
  return (
    <article className={pending ? "card pending" : "card"} aria-label={title}>
      <Title value={title} onSave={rename} />
      <footer>
        <Avatar user={owner} />
        <select aria-label="Owner" value={owner ?? ""} onChange={({ target }) => assign(target.value)}>
          <option value="">No owner</option>
          {ACCOUNTS.filter((account) => account.team === team).map(({ user }) => <option key={user}>{user}</option>)}
        </select>
        {pending && <span className="tag">Pending</span>}
        <span className="actions">
          {at > 0 && <IconButton icon="left" label="Move back" onClick={() => move(at - 1)} />}
          {at < ORDER.length - 1 && <IconButton icon="right" label="Move forward" onClick={() => move(at + 1)} />}
          <IconButton icon="close" label="Delete" onClick={() => transact([retractEntity(id)])} />
        </span>
      </footer>
    </article>
  );
});
