// Whether the user's edits are safe, and the switch that simulates a lost network.
import type { Status } from "annalsdb-replica";
import { useStatus } from "annalsdb-replica/react";
import { setOffline, useOffline } from "./session";

const CONNECTION = { connecting: "Connecting", connected: "", offline: "Offline", closed: "Closed" };

export function Connection() {
  const [status, offline] = [useStatus(), useOffline()];
  return (
    <div className="connection">
      <span role="status" className={`pill ${status.unstored ? "saving" : status.connection}`} title={status.error?.message}>
        {label(status)}
      </span>
      <label>
        Work offline
        <input type="checkbox" role="switch" checked={offline} onChange={({ target }) => setOffline(target.checked)} />
      </label>
    </div>
  );
}

/** `pending` includes the edits that are not stored yet, which a reload would lose. */
function label({ connection, pending, unstored, rejections }: Status): string {
  const edits = unstored ? "Saving" : pending ? `${pending} saved on this device` : "";
  const rejected = rejections.length ? `${rejections.length} rejected` : "";
  return [CONNECTION[connection], edits, rejected].filter(Boolean).join(" · ") || "Synced";
}
