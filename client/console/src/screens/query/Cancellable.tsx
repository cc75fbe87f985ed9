import type { ReactNode } from "react";
import { Button } from "../../components/Button.tsx";
import { Empty } from "../../components/States.tsx";
import { sentence } from "../../model/format.ts";

interface Props {
  isRunning: boolean;
  /** The message about a query that has been cancelled. */
  cancellation?: string;
  /** Aborts the request, which makes the server stop the query. */
  onCancel: () => void;
  children: ReactNode;
}

export function Cancellable({ isRunning, cancellation, onCancel, children }: Props) {
  if (cancellation) {
    return (
      <Empty icon="close" title={sentence(cancellation)}>
        <p>It does not run again until you click Run.</p>
      </Empty>
    );
  }
  return (
    <>
      {isRunning && (
        <div className="corner running">
          <Button icon="close" onClick={onCancel}>
            Cancel
          </Button>
        </div>
      )}
      {children}
    </>
  );
}
