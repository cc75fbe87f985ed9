// What a part of a screen shows instead of its data: loading, empty or failed.
import { type ReactNode, use } from "react";
import { Problem } from "../api/http.ts";
import { Reader } from "../api/reader.ts";
import { useSession } from "../api/session.ts";
import { sentence } from "../model/format.ts";
import { loadLabels } from "../model/labels.ts";
import { mentionedIds, withNames } from "../model/mentions.ts";
import { DatabaseContext, useHasPolicy } from "../state/database.ts";
import { type Loaded, useLoad } from "../state/load.ts";
import { Button } from "./Button.tsx";
import { Icon, type IconName } from "./Icon.tsx";

/** Precedes each of the later changes that a rejected revert lists in its message. */
const CONFLICT_SEPARATOR = /[:;] (?=\[\d+ :|entity \d+ of \[|and more$)/;

export function Async<T>({ loaded, children }: { loaded: Loaded<T>; children: (data: T) => ReactNode }) {
  const { data, error, isLoading, reload } = loaded;
  // The banner at the top explains why the data is no longer refreshed.
  const isExplained = useSession().isDisconnected && data !== undefined;
  return (
    <div className="async" aria-busy={isLoading}>
      {error && !isExplained && <Failure error={error} onRetry={reload} />}
      {data === undefined ? !error && <Skeleton /> : children(data)}
    </div>
  );
}

export function Skeleton() {
  return (
    <div className="skeleton" role="status" aria-label="Loading">
      <div />
      <div />
      <div />
    </div>
  );
}

interface EmptyProps {
  icon: IconName;
  title: string;
  children?: ReactNode;
}

export function Empty({ icon, title, children }: EmptyProps) {
  return (
    <div className="empty">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

/** States that the database has no `things`. Under a policy, it states only that none is visible. */
export function Absent({ things, ...empty }: EmptyProps & { things: string }) {
  if (!useHasPolicy()) return <Empty {...empty} />;
  return (
    <Empty icon={empty.icon} title={`No visible ${things}`}>
      <p>A policy may hide some from you.</p>
    </Empty>
  );
}

export function Notice({ kind = "info", children }: { kind?: "info" | "warning" | "success"; children: ReactNode }) {
  return (
    <div className={`notice ${kind}`} role="status">
      {kind !== "info" && <Icon name={kind === "success" ? "check" : "alert"} />}
      <div>{children}</div>
    </div>
  );
}

export function Failure({ error, onRetry }: { error: Error; onRetry?: () => void }) {
  const problem = error instanceof Problem ? error : undefined;
  const { code, hint, place, request_id } = problem?.body ?? {};
  const position = place?.line && `${place.field}, line ${place.line}, column ${place.column}`;
  const named = useNames(problem ? `${error.message} ${hint ?? ""}` : "");
  const parts = code === "REVERT_CONFLICT" ? error.message.split(CONFLICT_SEPARATOR) : [error.message];
  const [headline, ...conflicts] = parts.map(named);
  return (
    <div className="notice error" role="alert">
      <Icon name="alert" />
      <div>
        <strong>{sentence(headline ?? "")}</strong>
        {conflicts.length > 0 && (
          <ul>
            {conflicts.map((conflict, at) => (
              <li key={at}>{conflict}</li>
            ))}
          </ul>
        )}
        {hint && <p>{sentence(named(hint))}</p>}
        <small>{[code, position, request_id && `request ${request_id}`].filter(Boolean).join(" · ")}</small>
      </div>
      {onRetry && problem?.status !== 400 && <Button onClick={onRetry}>Retry</Button>}
    </div>
  );
}

/** Returns a function that replaces the ids in a part of this message with names, once those have loaded. */
function useNames(message: string): (part: string) => string {
  const [database, ids] = [use(DatabaseContext), mentionedIds(message)];
  const { data } = useLoad(
    ids.join(),
    async (signal) => database && loadLabels(new Reader(database.latest, signal), database.schema, ids),
  );
  return (part) => (message ? withNames(part, data ?? new Map()) : part);
}
