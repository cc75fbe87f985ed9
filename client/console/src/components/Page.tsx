// The parts that screens are laid out with.
import type { ReactNode } from "react";
import { useRoute } from "../state/route.ts";

interface Props {
  title: string;
  detail?: ReactNode;
  actions?: ReactNode;
  children: ReactNode;
}

export function Page({ title, detail, actions, children }: Props) {
  const database = useRoute().get("db");
  return (
    <div className="page">
      <title>{[title, database, "Annals"].filter(Boolean).join(" · ")}</title>
      <div className="page-head">
        <div>
          <h1>{title}</h1>
          {detail && <p className="muted">{detail}</p>}
        </div>
        {actions && <div className="row">{actions}</div>}
      </div>
      {children}
    </div>
  );
}

export function Card({ title, detail, actions, children }: Omit<Props, "title"> & { title?: string }) {
  return (
    <div className="card">
      {title && (
        <div className="card-head">
          <h2>{title}</h2>
          {detail && <span className="muted">{detail}</span>}
          {actions && <div className="row end">{actions}</div>}
        </div>
      )}
      {children}
    </div>
  );
}

/** The view that the address selects. The first is the default. */
export function useView<T extends string>(views: readonly [T, ...T[]]): T {
  const selected = useRoute().get("view");
  return views.find((view) => view.toLowerCase() === selected) ?? views[0];
}

export function Tabs({ views }: { views: readonly [string, ...string[]] }) {
  const [route, current] = [useRoute(), useView(views)];
  return (
    <nav className="tabs" aria-label="Views">
      {views.map((view) => (
        <a key={view} href={route.with({ view: view.toLowerCase() })} aria-current={view === current || undefined}>
          {view}
        </a>
      ))}
    </nav>
  );
}

export function Code({ children }: { children: string }) {
  return <pre className="code">{children}</pre>;
}
