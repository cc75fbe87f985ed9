import { Activity, useEffect, useState } from "react";
import { request } from "../api/http.ts";
import { useSession } from "../api/session.ts";
import type { Caller } from "../api/types.ts";
import { Async } from "../components/States.tsx";
import { CallerContext } from "../state/database.ts";
import { useLoad } from "../state/load.ts";
import { Shell } from "./Shell.tsx";
import { SignIn } from "./SignIn.tsx";

const RECONNECT_INTERVAL_MS = 2000;

export function App() {
  const { rejection, isDisconnected, signIns } = useSession();
  const loaded = useLoad(String(signIns), (signal) => request<Caller>("whoami", { signal, isProbe: true }));
  useEffect(() => {
    if (!isDisconnected) return;
    const timer = setInterval(() => request("whoami").catch(() => undefined), RECONNECT_INTERVAL_MS);
    return () => clearInterval(timer);
  }, [isDisconnected]);

  const confirmed = rejection === undefined && !loaded.isLoading ? loaded.data : undefined;
  const [caller, setCaller] = useState(confirmed);
  if (confirmed && confirmed !== caller) setCaller(confirmed);
  return (
    <>
      {rejection !== undefined && <SignIn rejection={rejection} />}
      {rejection === undefined && !confirmed && (
        <main className="centered">
          <h1 className="hidden">Annals console</h1>
          <Async loaded={{ ...loaded, data: undefined }}>{() => null}</Async>
        </main>
      )}
      {/* An expired credential only hides the screen. It returns as it was if the next one has the same rights. */}
      {caller && (
        <Activity key={JSON.stringify([caller.principal, caller.grants])} mode={confirmed ? "visible" : "hidden"}>
          <CallerContext value={caller}>
            <Shell />
          </CallerContext>
        </Activity>
      )}
    </>
  );
}
