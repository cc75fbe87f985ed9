import "@fontsource-variable/inter";
import { ReplicaProvider } from "annalsdb-replica/react";
import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { App } from "./App";
import { SignIn } from "./SignIn";
import { account, guard, open } from "./session";
import "./style.css";

async function page() {
  if (!account) return <SignIn />;
  return (
    <ReplicaProvider replica={guard(await open(account.user))}>
      <App account={account} />
    </ReplicaProvider>
  );
}

const content = await page().catch((error) => <p role="alert">The board cannot be opened: {error.message}</p>);
createRoot(document.getElementById("root") as HTMLElement).render(<StrictMode>{content}</StrictMode>);
