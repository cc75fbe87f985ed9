import { Activity, useEffect } from "react";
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
  const { rejection, isDisconnected } = useSession();
  const loaded = useLoad("", (signal) => request<Caller>("whoami", { signal }));
  useEffect(() => {
    if (!isDisconnected) return;
    const timer = setInterval(() => request("whoami").catch(() => undefined), RECONNECT_INTERVAL_MS);
    return () => clearInterval(timer);
  }, [isDisconnected]);

  const caller = loaded.data;
  const asksForCredential = rejection !== undefined;
  return (
    <>
      {asksForCredential && <SignIn rejection={rejection} />}
      {!asksForCredential && !caller && (
        <main className="centered">
          <h1 className="hidden">Annals console</h1>
          <Async loaded={loaded}>{() => null}</Async>
        </main>
      )}
      {/* An expired credential only hides the screen, so that no edit is lost. */}
      {caller && (
        <Activity mode={asksForCredential ? "hidden" : "visible"}>
          <CallerContext value={caller}>
            <Shell />
          </CallerContext>
        </Activity>
      )}
    </>
  );
}
