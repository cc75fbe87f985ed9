// An entity: its facts, the references to it, and its timeline.
import { HistoryGaps } from "../../components/HistoryGaps.tsx";
import { Icon } from "../../components/Icon.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { Async, Empty } from "../../components/States.tsx";
import { LabelsContext } from "../../components/Value.tsx";
import { type Id, tOf } from "../../model/value.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { useRoute } from "../../state/route.ts";
import { RowDialog } from "../form/RowDialog.tsx";
import { useFormDraft } from "../form/rowForm.ts";
import { Deletion, usePresence } from "./Deletion.tsx";
import { editForm, storedFields } from "./editForm.ts";
import { deletion } from "./edits.ts";
import { EntityFinder } from "./EntityFinder.tsx";
import { Facts } from "./Facts.tsx";
import { type Fact, loadEntity } from "./load.ts";
import { References } from "./References.tsx";
import { Timeline } from "./Timeline.tsx";

export function Entity() {
  const route = useRoute();
  const e = route.get("e");
  if (e !== undefined && /^\d{1,19}$/.test(e)) return <Details key={e} e={e} />;
  return (
    <Page title="Entity" actions={<EntityFinder />}>
      <Empty icon="entity" title="No entity is selected">
        <p>
          Click a row of <a href={route.to("data")}>a table</a> or any reference. Or enter an id, an ident such as{" "}
          <code>:color/red</code>, or a lookup ref such as <code>[:user/name "ana"]</code>.
        </p>
      </Empty>
    </Page>
  );
}

function Details({ e }: { e: Id }) {
  const { snapshot, schema } = useDatabase();
  const loaded = useRead(e, (reader, schema) => loadEntity(reader, schema, e));
  const namespaces = new Set(loaded.data?.facts.map(({ attribute }) => attribute.namespace));
  const related = schema.attributes.filter(({ namespace }) => namespaces.size === 0 || namespaces.has(namespace));
  const { exists = false, deletedAt } = usePresence(e) ?? {};
  const draft = useFormDraft(`entity ${e}`);
  const label = loaded.data?.labels.get(e);
  return (
    <Page title={label ?? "Entity"} detail={label ? `Entity ${e}` : e} actions={<EntityFinder />}>
      {deletedAt !== undefined && <Deletion t={deletedAt} />}
      {loaded.data && <HistoryGaps attributes={related} />}
      <div className="columns">
        <Async loaded={loaded}>
          {({ facts, references, labels }) => (
            <LabelsContext value={labels}>
              <div className="stack">
                <Card
                  title="Facts"
                  detail={snapshot.isLive ? undefined : `as of t ${snapshot.t}`}
                  actions={snapshot.isLive && isRow(e, facts) && <DeleteLink e={e} />}
                >
                  {facts.length > 0 ? (
                    <Facts
                      e={e}
                      facts={facts}
                      canRestore={exists}
                      onEdit={(fact) => draft.setForm(editForm(schema, e, { facts, labels }, fact))}
                    />
                  ) : (
                    <Empty icon="entity" title="No facts at this time">
                      <p>The entity does not exist yet, has been retracted, or is hidden by a policy.</p>
                    </Empty>
                  )}
                </Card>
                {references.length > 0 && <References e={e} references={references} />}
              </div>
            </LabelsContext>
          )}
        </Async>
        <Timeline e={e} canRestore={exists} />
      </div>
      {/* The form stays open if another transaction deletes the entity. */}
      {snapshot.isLive && draft.form && (
        <RowDialog {...draft} form={draft.form} currentField={loaded.data && storedFields(loaded.data)} />
      )}
    </Page>
  );
}

/** Transactions, attributes and other entities with an ident are not rows of a table. */
const isRow = (e: Id, facts: Fact[]): boolean =>
  facts.length > 0 && tOf(e) === undefined && facts.every(({ attribute }) => attribute.ident !== "db/ident");

function DeleteLink({ e }: { e: Id }) {
  const href = useRoute().to("transact", { data: deletion(e) });
  return (
    <a className="button quiet" title="Preview what deleting this entity removes" href={href}>
      <Icon name="trash" />
      Delete
    </a>
  );
}
