// Examples, and the queries that the principal has saved in this browser. Results are never stored.
import { useState } from "react";
import { stored, tryStore } from "../../api/storage.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { Failure, Notice } from "../../components/States.tsx";
import { useCaller, useDatabase } from "../../state/database.ts";
import { type Parameters, useRoute } from "../../state/route.ts";
import { ExampleList } from "../start/Overview.tsx";

type Saved = [name: string, parameters: Parameters][];

export function QueryLibrary({ edited }: { edited: Parameters }) {
  const [open, setOpen] = useState<string>();
  const close = () => setOpen(undefined);
  return (
    <>
      <Button onClick={() => setOpen("examples")}>Examples</Button>
      <Button onClick={() => setOpen("saved")}>Saved queries</Button>
      {open === "examples" && (
        <Dialog title="Examples" onClose={close}>
          <div onClick={close}>
            <ExampleList />
          </div>
        </Dialog>
      )}
      {open === "saved" && <SavedDialog edited={edited} onClose={close} />}
    </>
  );
}

function SavedDialog({ edited, onClose }: { edited: Parameters; onClose: () => void }) {
  const route = useRoute();
  const { name: database } = useDatabase().snapshot;
  const key = JSON.stringify(["queries", useCaller().principal, database]);
  // Queries that 0.3.0 saved have no owner. They go to the first principal who changes the list.
  const unowned = `queries.${database}`;
  const read = () => JSON.parse(stored("localStorage", key) ?? stored("localStorage", unowned) ?? "[]") as Saved;
  const [saved, setSaved] = useState(read);
  const [isFull, setFull] = useState(false);
  const [takenName, setTakenName] = useState<string>();
  // Another tab may have saved a query since this list was read.
  const change = (name: string, added: Saved) => {
    const isNew = stored("localStorage", key) === undefined;
    const isStored = tryStore(
      "localStorage",
      key,
      JSON.stringify([...added, ...read().filter(([other]) => other !== name)]),
    );
    if (isStored && isNew) tryStore("localStorage", unowned, undefined);
    setFull(!isStored);
    setSaved(read());
    setTakenName(undefined);
  };
  const save = (name: string) => change(name, [[name, edited]]);
  const saveNew = (name: string) => (read().some(([other]) => other === name) ? setTakenName(name) : save(name));
  return (
    <Dialog title="Saved queries" onClose={onClose}>
      <div className="stack">
        <Form className="row" onSubmit={(field) => saveNew(field("name"))}>
          <input
            name="name"
            className="grow"
            aria-label="Name"
            placeholder="A name for the current query"
            autoComplete="off"
            required
          />
          <Button type="submit" kind="primary" disabled={!edited.q}>
            Save
          </Button>
        </Form>
        {takenName !== undefined && (
          <Notice kind="warning">
            <div className="row spread">
              A saved query already has the name {takenName}.<Button onClick={() => save(takenName)}>Replace</Button>
            </div>
          </Notice>
        )}
        {isFull && <Failure error={new Error("nothing was saved: the browser's storage is full or disabled")} />}
        {saved.map(([name, parameters]) => (
          <div key={name} className="row spread">
            <a href={route.to("query", parameters)} onClick={onClose}>
              {name}
            </a>
            <Button icon="trash" kind="quiet" label={`Delete ${name}`} onClick={() => change(name, [])} />
          </div>
        ))}
        <p className="muted">Saved queries stay in this browser. To share a query, run it and copy the address.</p>
      </div>
    </Dialog>
  );
}
