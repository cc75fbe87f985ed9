import { lazy } from "react";
import { Boundary } from "../../components/Boundary.tsx";
import { NamespacePicker } from "../../components/NamespacePicker.tsx";
import { Card, Page, Tabs, useView } from "../../components/Page.tsx";
import { Async, Empty } from "../../components/States.tsx";
import { loadSchema } from "../../model/schema.ts";
import { useDatabase, useRead } from "../../state/database.ts";
import { EmptyDatabase } from "../start/EmptyDatabase.tsx";
import { Attributes } from "./Attributes.tsx";
import { Functions } from "./Functions.tsx";

const Diagram = lazy(() => import("./Diagram.tsx"));
const VIEWS = ["Attributes", "Diagram", "Functions"] as const;

export function SchemaScreen() {
  const [view, { snapshot, schema: latest }] = [useView(VIEWS), useDatabase()];
  const past = useRead("", async (reader) => (reader.snapshot.isLive ? undefined : loadSchema(reader)));
  const loaded = snapshot.isLive ? { ...past, data: latest, isLoading: false } : past;
  return (
    <Page title="Schema">
      <Card>
        <Tabs views={VIEWS} />
        {view === "Functions" ? (
          <Functions />
        ) : (
          <Async loaded={loaded}>
            {(schema) => {
              if (latest.attributes.length === 0) return <EmptyDatabase />;
              if (!schema?.attributes.length)
                return <Empty icon="schema" title="There were no attributes at this time" />;
              if (view === "Attributes") return <Attributes schema={schema} />;
              return (
                <div className="split narrow padded">
                  <NamespacePicker />
                  <Boundary>
                    <Diagram schema={schema} />
                  </Boundary>
                </div>
              );
            }}
          </Async>
        )}
      </Card>
    </Page>
  );
}
