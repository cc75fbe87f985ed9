// Creating, choosing, reviewing and committing drafts.
import type { Edit } from "annalsdb-replica";
import { useDiff, usePull, useReplica } from "annalsdb-replica/react";
import { useState } from "react";
import { TASK, show, type DraftRow, type Task } from "./model";
import { AddField, Icon, IconButton } from "./parts";
import type { Schema } from "./schema";

interface TabsProps {
  team: string;
  drafts: readonly DraftRow[];
  selected?: string;
  onSelect: (name?: string) => void;
}

export function DraftTabs({ team, drafts, selected, onSelect }: TabsProps) {
  const replica = useReplica<Schema>();
  const [text, setText] = useState("");
  function create(title: string) {
    // Names are unique in the whole database, so they are not left to users.
    const name = crypto.randomUUID();
    replica.draft(name).create({ "item/team": team, "item/title": title });
    onSelect(name);
  }
  return (
    <nav>
      <button aria-pressed={!selected} onClick={() => onSelect(undefined)}><Icon name="board" /> Main board</button>
      {drafts.map(({ name, title }) => (
        <button key={name} aria-pressed={name === selected} onClick={() => onSelect(name)}><Icon name="draft" /> {title}</button>
      ))}
      <AddField label="New draft" text={text} onType={setText} onAdd={create} />
    </nav>
  );
}

export function DraftPanel({ name, title }: DraftRow) {
  const replica = useReplica();
  const { data: edits, error } = useDiff(name);
  const tasks = [...Map.groupBy(edits, ({ entity }) => entity)];
  const remove = (removed: Edit[]) => replica.draft(name).remove(removed);
  return (
    <section className="draft" aria-label="Draft">
      <div>
        <h2>{title}</h2>
        <p>{error?.message ?? "Your team sees this draft. The main board changes only when it is committed."}</p>
      </div>
      <div className="buttons">
        <button onClick={() => replica.draft(name).discard()}>Discard</button>
        <button className="primary" disabled={!edits.length} onClick={() => replica.draft(name).commit()}>Commit</button>
      </div>
      <ul>{tasks.map(([id, own]) => <Change key={id} edits={own} onRemove={remove} />)}</ul>
    </section>
  );
}

/** The edits of one task. */
function Change({ edits, onRemove }: { edits: Edit[]; onRemove: (edits: Edit[]) => void }) {
  const task = usePull<Task>(TASK, edits[0].entity).data;
  const title = edits.find(({ attribute }) => attribute === "item/title");
  const remove = (removed: Edit[]) => <IconButton icon="close" label="Remove from the draft" onClick={() => onRemove(removed)} />;
  if (title?.base === null) return <li><b className="tag added">Added</b> {`${title.value}`}{remove(edits)}</li>;
  if (title?.value === null) return <li><b className="tag deleted">Deleted</b> {`${title.base}`}{remove(edits)}</li>;
  return (
    <li>
      <b className="tag changed">Changed</b> {task?.["item/title"] ?? "A deleted task"}
      {edits.map((edit) => (
        <span key={edit.attribute}>
          <del>{show(edit.attribute, edit.base)}</del> <Icon name="right" /> <ins>{show(edit.attribute, edit.value)}</ins>
          {remove([edit])}
        </span>
      ))}
    </li>
  );
}
