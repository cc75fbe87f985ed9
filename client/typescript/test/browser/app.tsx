// The page of chromium.test.js. Its URL has the parameters `url` and `user`.
import { connect, lookup } from "annalsdb/browser";
import { LiveProvider, useConnectionState, usePull, useQuery, useScope, useSession, type Live } from "annalsdb/react";
import { StrictMode, memo, useLayoutEffect, useState } from "react";
import { createRoot } from "react-dom/client";

type Todo = { id: number; title: string };

const TODOS = `[:find ?id ?title :keys id title :in $ ?name
  :where [?list :list/name ?name] [?id :todo/list ?list] [?id :todo/title ?title]]`;
const MEMBERS = "[:find ?todo :in $ ?name :where [?list :list/name ?name] [?todo :todo/list ?list]]";
const SHARE = "[:find ?share . :where [?list :list/name \"home\"] [?list :list/people ?n] [(quot 12 ?n) ?share]]";

const parameters = new URLSearchParams(location.search);
const token = async () => (await fetch(`/token?user=${parameters.get("user")}`)).text();
const session = connect({ url: `${parameters.get("url")}`, database: "todos", token });
/** What the test inspects: the commits of each row, and the commits in which the hooks disagreed. */
const observed = { commits: {} as Record<string, number>, torn: 0 };
Object.assign(window, { observed });

function show<T>(live: Live<T>, format: (data: T) => unknown): string {
  if (live.status === "error") return "code" in live.error ? `${live.error.code}` : live.error.message;
  return live.status === "ready" ? `${format(live.data)}` : live.status;
}

const Row = memo(function Row({ todo }: { todo: Todo }) {
  useLayoutEffect(() => void (observed.commits[todo.title] = (observed.commits[todo.title] ?? 0) + 1));
  return <li>{todo.title}</li>;
});

function Rows({ list }: { list: string }) {
  return <ul>{useQuery<Todo>(TODOS, list).data?.map((todo) => <Row key={todo.id} todo={todo} />)}</ul>;
}

function Counts({ list }: { list: string }) {
  const counts = [
    show(useQuery(TODOS, list), (rows) => rows.length),
    show(useScope(MEMBERS, [list]), (entities) => entities.size),
    show(usePull<{ "todo/_list"?: [] }>("[:todo/_list]", ["list/name", list]), (x) => x?.["todo/_list"]?.length ?? 0),
  ];
  useLayoutEffect(() => {
    const shown = [...counts, `${document.querySelectorAll("li").length}`];
    if (!counts.includes("loading") && new Set(shown).size > 1) observed.torn++;
  });
  return <p id="counts">{counts.join(" ")}</p>;
}

function App() {
  const [[list, setList], [outcome, setOutcome], session] = [useState("home"), useState(""), useSession()];
  const add = (title: string) =>
    session.transact([{ "todo/title": title, "todo/list": lookup("list/name", list) }]).then(
      () => setOutcome(`added ${title}`),
      (error) => setOutcome(error.code),
    );
  return (
    <>
      <input id="list" value={list} onChange={({ target }) => setList(target.value)} />
      <input id="title" onKeyDown={({ key, currentTarget }) => key === "Enter" && add(currentTarget.value)} />
      <Rows list={list} />
      <Counts list={list} />
      <p id="share">{show(useQuery<number>(SHARE), ([share]) => share)}</p>
      <p id="state">{useConnectionState()}</p>
      <p id="outcome">{outcome}</p>
    </>
  );
}

createRoot(document.getElementById("root") as HTMLElement).render(
  <StrictMode>
    <LiveProvider session={session}>
      <App />
    </LiveProvider>
  </StrictMode>,
);
