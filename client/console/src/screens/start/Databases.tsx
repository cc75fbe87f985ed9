// The start page: the databases that the caller can read.
import { useState } from "react";
import { request } from "../../api/http.ts";
import { databasePath } from "../../api/reader.ts";
import type { DatabaseInfo } from "../../api/types.ts";
import { write } from "../../api/write.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Form } from "../../components/Form.tsx";
import { Icon } from "../../components/Icon.tsx";
import { Page } from "../../components/Page.tsx";
import { SearchField } from "../../components/SearchField.tsx";
import { Async, Empty, Failure } from "../../components/States.tsx";
import { Paged } from "../../components/Table.tsx";
import { canListAll } from "../../model/access.ts";
import { containsFolded, plural } from "../../model/format.ts";
import { useCaller } from "../../state/database.ts";
import { useAction, useLoad } from "../../state/load.ts";
import { link, navigate, useRoute } from "../../state/route.ts";
import { SAMPLES } from "./examples.ts";

export function Databases() {
  const search = useRoute().get("search") ?? "";
  const [isCreating, setCreating] = useState(false);
  const isAdmin = useCaller().grants.some(({ role }) => role === "admin");
  const loaded = useLoad("", (signal) =>
    request<{ databases: DatabaseInfo[] }>("databases?timeout_ms=5000", { signal }),
  );
  const matches = ({ name }: DatabaseInfo) => containsFolded(name, search);
  const actions = (
    <>
      <SearchField label="Find a database" />
      <Button
        icon="add"
        disabled={!isAdmin}
        title={isAdmin ? undefined : "This needs the role admin."}
        onClick={() => setCreating(true)}
      >
        New database
      </Button>
    </>
  );
  return (
    <Page title="Databases" detail={loaded.data && plural(loaded.data.databases.length, "database")} actions={actions}>
      <Async loaded={loaded}>
        {({ databases }) =>
          databases.length === 0 ? <NoDatabases /> : <DatabaseList key={search} databases={databases.filter(matches)} />
        }
      </Async>
      {isCreating && <CreateDialog onClose={() => setCreating(false)} />}
    </Page>
  );
}

function NoDatabases() {
  if (!canListAll(useCaller())) return <Empty icon="database" title="You have access to no database" />;
  return (
    <Empty icon="database" title="No databases yet">
      <p>
        Create one, or start the server with <code>annals dev --sample</code> to get two samples.
      </p>
    </Empty>
  );
}

function DatabaseList({ databases }: { databases: DatabaseInfo[] }) {
  if (databases.length === 0) return <Empty icon="search" title="No database has such a name" />;
  return (
    <Paged items={databases} size={48}>
      {(page) => (
        <div className="tiles">
          {page.map(({ name, t }) => (
            <a key={name} className="tile" href={link("overview", { db: name })}>
              <strong>
                <Icon name="database" />
                {name}
              </strong>
              {SAMPLES.has(name) && <span>{SAMPLES.get(name)?.description}</span>}
              <span className="muted">{plural(t, "transaction")}</span>
            </a>
          ))}
        </div>
      )}
    </Paged>
  );
}

function CreateDialog({ onClose }: { onClose: () => void }) {
  const action = useAction();
  const create = async (name: string) => {
    const { created } = await write<{ created: boolean }>(databasePath(name), { method: "PUT" });
    if (!created) throw new Error(`the database ${name} already exists`);
    navigate(link("overview", { db: name }));
  };
  return (
    <Dialog title="New database" onClose={onClose}>
      <Form onSubmit={(field) => action.run(() => create(field("name").trim()))}>
        <label className="field">
          Name
          <input name="name" autoComplete="off" required />
        </label>
        {action.error && <Failure error={action.error} />}
        <Button type="submit" kind="primary" disabled={action.isBusy}>
          Create
        </Button>
      </Form>
    </Dialog>
  );
}
