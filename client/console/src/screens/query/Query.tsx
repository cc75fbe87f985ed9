// A query editor with its results, chart and plan. The address holds the query that was run.
import { useState } from "react";
import { Button } from "../../components/Button.tsx";
import { HistoryGaps } from "../../components/HistoryGaps.tsx";
import { Card, Page, Tabs, useView } from "../../components/Page.tsx";
import { Notice } from "../../components/States.tsx";
import { Editor, type EditorProps } from "../../editor/Editor.tsx";
import { outline } from "../../model/edn.ts";
import { useDatabase } from "../../state/database.ts";
import { useDraft } from "../../state/draft.ts";
import { navigate, type Parameters, type Route, useRoute } from "../../state/route.ts";
import { ExampleList } from "../start/Overview.tsx";
import { Inputs, useInputs } from "./Inputs.tsx";
import { PlanView } from "./Plan.tsx";
import { Results, type ResultsProps } from "./Results.tsx";
import type { QuerySpec } from "./run.ts";
import { QueryLibrary } from "./QueryLibrary.tsx";

const VIEWS = ["Table", "Chart", "Plan"] as const;

export function Query() {
  const [route, { snapshot }] = [useRoute(), useDatabase()];
  const spec = specOf(route);
  const [text, setText] = useDraft(`query.${snapshot.name}`, spec?.text);
  const [inputs, setInputs] = useInputs(snapshot.name, spec?.inputs);
  const [runs, setRuns] = useState(0);
  const [failure, setFailure] = useState<EditorProps["failure"]>();
  const names = outline(text).inputs;
  const values = names.map((_, at) => inputs[at] ?? "");
  const edited: Parameters = { q: text, in: values, history: route.get("history") };
  const isEdited = text !== spec?.text || values.some((value, at) => value !== (spec.inputs[at] ?? ""));
  const run = () => {
    const href = route.with(edited);
    if (href === route.with({})) setRuns(runs + 1);
    else if (text.trim()) navigate(href);
  };
  // An option runs the query again, which must be the one in the editor.
  const setOption = (option: Parameters) =>
    navigate(route.with({ ...(spec && isEdited && { ...edited, q: text.trim() ? text : undefined }), ...option }));
  const onError = (error?: Error) => setFailure(error && { text: spec?.text ?? "", error });
  return (
    <Page title="Query" actions={<QueryLibrary edited={edited} />}>
      <Card>
        <Editor
          label="Query"
          placeholder="[:find ?e ?name :where [?e :db/ident ?name]]"
          text={text}
          failure={failure}
          onChange={setText}
          onSubmit={run}
        />
        <Inputs names={names} values={inputs} onChange={setInputs} onSubmit={run} />
        <div className="toolbar top">
          <Button kind="primary" icon="run" disabled={!text.trim()} onClick={run}>
            Run
          </Button>
          <kbd>Ctrl+Enter</kbd>
          <div className="row end">
            <Option
              name="history"
              label="History"
              title="Query every assertion and retraction, not only the current facts"
              onChange={setOption}
            />
            <Option
              name="watch"
              label="Watch"
              title="Run the query again after new transactions"
              onChange={setOption}
            />
          </div>
        </div>
      </Card>
      {spec ? (
        <Output runs={runs} spec={spec} isEdited={isEdited} onError={onError} />
      ) : (
        <Card title="Start from an example">
          <ExampleList />
        </Card>
      )}
    </Page>
  );
}

function specOf(route: Route): QuerySpec | undefined {
  const text = route.get("q");
  return text === undefined ? undefined : { text, inputs: route.all("in"), history: route.get("history") === "true" };
}

/** The results or the plan of the query that was run. A new number of `runs` runs it again. */
function Output({ runs, ...results }: { runs: number } & Omit<ResultsProps, "isChart">) {
  const [{ snapshot, schema }, view] = [useDatabase(), useView(VIEWS)];
  const { spec, isEdited, onError } = results;
  const key = JSON.stringify([spec, runs]);
  return (
    <Card>
      <Tabs views={VIEWS} />
      {isEdited && <Notice>This belongs to the query before your edit. Run the query to update it.</Notice>}
      {(spec.history || !snapshot.isLive) && (
        <HistoryGaps attributes={schema.attributes.filter(({ ident }) => mayRead(spec.text, ident))} />
      )}
      {view === "Plan" ? (
        <PlanView key={key} spec={spec} onError={onError} />
      ) : (
        <Results key={key} {...results} isChart={view === "Chart"} />
      )}
    </Card>
  );
}

/** Whether a query names an attribute, or has a wildcard or a variable in the place of one. */
const mayRead = (query: string, ident: string): boolean =>
  query.includes(`:${ident}`) || /[[\s]\*[\s\]]|\[[^\s[\]():]+\s+[?_]/.test(query);

interface OptionProps {
  name: string;
  label: string;
  title: string;
  onChange: (option: Parameters) => void;
}

function Option({ name, label, title, onChange }: OptionProps) {
  const isOn = useRoute().get(name) === "true";
  return (
    <button
      type="button"
      role="switch"
      className="switch"
      title={title}
      aria-checked={isOn}
      onClick={() => onChange({ [name]: isOn ? undefined : "true" })}
    >
      {label}
    </button>
  );
}
