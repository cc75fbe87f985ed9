import { useEffect, useRef } from "react";
import { useSession } from "../api/session.ts";
import { Boundary } from "../components/Boundary.tsx";
import { Icon } from "../components/Icon.tsx";
import { Page } from "../components/Page.tsx";
import { Async } from "../components/States.tsx";
import { sentence } from "../model/format.ts";
import { DatabaseContext, useOpenDatabase } from "../state/database.ts";
import { useOwnsAddress } from "../state/owner.ts";
import { useRoute } from "../state/route.ts";
import { Header } from "./Header.tsx";
import { DATABASE_SCREENS, SERVER_SCREENS, START } from "./screens.ts";
import { Sidebar } from "./Sidebar.tsx";

export function Shell() {
  return useOwnsAddress() && <Screens />;
}

function Screens() {
  const route = useRoute();
  const name = route.get("db");
  const isNamed = ({ name }: { name: string }) => name === route.screen;
  const dataScreen = name === undefined ? undefined : DATABASE_SCREENS.find(isNamed);
  const screen = dataScreen ?? SERVER_SCREENS.find(isNamed) ?? START;
  const opened = useOpenDatabase(dataScreen && name, route.count("t"));
  const database = opened.data;
  const main = useRef<HTMLElement>(null);
  const [entity, until] = [route.get("e"), route.get("until")];
  useEffect(() => {
    main.current?.scrollTo(0, 0);
    // The link that had the focus may be gone.
    if (document.activeElement === document.body) main.current?.focus();
  }, [screen, entity, until]);

  return (
    <DatabaseContext value={database}>
      <div className="shell">
        <Sidebar current={screen} onSkip={() => main.current?.focus()} />
        <Header database={dataScreen && name} hasTime={database !== undefined}>
          <Banner error={database && opened.error} />
          <StorageBanner />
        </Header>
        <main ref={main} tabIndex={-1}>
          <Boundary key={`${screen.name} ${database?.snapshot.incarnation}`}>
            {dataScreen && !database ? (
              <Page title={screen.title}>
                <Async loaded={opened}>{() => null}</Async>
              </Page>
            ) : (
              <screen.View />
            )}
          </Boundary>
        </main>
      </div>
    </DatabaseContext>
  );
}

function Banner({ error }: { error?: Error }) {
  const { isDisconnected } = useSession();
  if (!isDisconnected && !error) return null;
  return (
    <div className="banner" role="alert">
      <Icon name="alert" />
      <span>
        <strong>{isDisconnected ? "Disconnected" : sentence(error?.message ?? "")}.</strong> What you see may be out of
        date. Retrying…
      </span>
    </div>
  );
}

function StorageBanner() {
  if (!useSession().hasUnsavedInput) return null;
  return (
    <div className="banner" role="alert">
      <Icon name="alert" />
      <span>
        <strong>The browser's storage is full or disabled.</strong> A reload loses your input, and the record of a
        transaction that is not confirmed.
      </span>
    </div>
  );
}
