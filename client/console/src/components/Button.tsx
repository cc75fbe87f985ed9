import type { ButtonHTMLAttributes } from "react";
import { Icon, type IconName } from "./Icon.tsx";

interface Props extends ButtonHTMLAttributes<HTMLButtonElement> {
  icon?: IconName;
  kind?: "primary" | "quiet" | "danger";
  /** The name of a button whose contents do not describe it. */
  label?: string;
}

/** A disabled button keeps the focus, and can still show its title. */
export function Button({ icon, kind, label, disabled, onClick, children, ...rest }: Props) {
  return (
    <button
      type="button"
      className={`button ${kind ?? ""} ${children ? "" : "square"}`}
      aria-label={label}
      title={label}
      aria-disabled={disabled || undefined}
      onClick={disabled ? (event) => event.preventDefault() : onClick}
      {...rest}
    >
      {icon && <Icon name={icon} />}
      {children}
    </button>
  );
}
