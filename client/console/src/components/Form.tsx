import type { ReactNode } from "react";

interface Props {
  onSubmit: (field: (name: string) => string) => void;
  className?: string;
  children: ReactNode;
}

/** A form that the browser never sends. */
export function Form({ onSubmit, className = "stack", children }: Props) {
  return (
    <form
      className={className}
      onSubmit={(event) => {
        event.preventDefault();
        const fields = new FormData(event.currentTarget);
        onSubmit((name) => String(fields.get(name) ?? ""));
      }}
    >
      {children}
    </form>
  );
}
