import { StrictMode } from "react";
import { createRoot } from "react-dom/client";
import { shareCredentialWithTabs, takeCredentialFromAddress } from "./api/session.ts";
import { App } from "./layout/App.tsx";
import "./styles/theme.css";
import "./styles/controls.css";
import "./styles/layout.css";
import "./styles/tables.css";
import "./styles/screens.css";

takeCredentialFromAddress();
shareCredentialWithTabs();
addEventListener("hashchange", takeCredentialFromAddress);

const root = document.getElementById("root");
if (root) {
  createRoot(root).render(
    <StrictMode>
      <App />
    </StrictMode>,
  );
}
