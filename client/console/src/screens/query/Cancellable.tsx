import type { ReactNode } from "react";
import { Button } from "../../components/Button.tsx";
import { Empty } from "../../components/States.tsx";

interface Props {
  isRunning: boolean;
  isCancelled: boolean;
  /** Aborts the request, which makes the server stop the query. */
  onCancel: () => void;
  children: ReactNode;
}

export function Cancellable({ isRunning, isCancelled, onCancel, children }: Props) {
  if (isCancelled) return <Empty icon="close" title="The query was cancelled" />;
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
