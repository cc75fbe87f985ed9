import { type ReactNode, useEffect, useState } from "react";
import { signOut, useSession } from "../api/session.ts";
import { store, stored } from "../api/storage.ts";
import { Button } from "../components/Button.tsx";
import { Icon } from "../components/Icon.tsx";
import { hasPolicy } from "../model/access.ts";
import { useCaller } from "../state/database.ts";
import { useRoute } from "../state/route.ts";
import { TimeControl } from "./TimeControl.tsx";

export function Header({ database, hasTime, children }: { database?: string; hasTime: boolean; children: ReactNode }) {
  const [route, caller, { credential }] = [useRoute(), useCaller(), useSession()];
  return (
    <header>
      <div className="header">
        {database !== undefined && (
          <a className="button quiet database" href={route.to("")} title="Choose another database">
            <Icon name="database" />
            <span>{database}</span>
          </a>
        )}
        {hasTime && <TimeControl />}
        <div className="row end caller">
          {database !== undefined && hasPolicy(caller, database) && (
            <span className="badge amber" title="A row-level policy limits the data that you can see and change">
              Policy
            </span>
          )}
          <span className="muted principal">{caller.principal}</span>
          <ThemeButton />
          {credential && <Button icon="signOut" kind="quiet" label="Sign out" onClick={signOut} />}
        </div>
      </div>
      {children}
    </header>
  );
}

/** Switches between the system's theme and the other one. */
function ThemeButton() {
  const [theme, setTheme] = useState(() => stored("localStorage", "theme"));
  useEffect(() => {
    store("localStorage", "theme", theme);
    document.documentElement.dataset.theme = theme ?? "";
  }, [theme]);
  const toggle = () => {
    const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
    const next = (theme ?? system) === "dark" ? "light" : "dark";
    setTheme(next === system ? undefined : next);
  };
  return <Button icon="theme" kind="quiet" label="Switch between light and dark" onClick={toggle} />;
}
