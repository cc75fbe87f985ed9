// The address of the current view. It is in the fragment, so that it needs no server route and reaches no log.
import { useMemo, useSyncExternalStore } from "react";

export type Parameters = Record<string, string | number | string[] | undefined>;

export class Route {
  readonly screen: string;
  private readonly parameters: URLSearchParams;

  constructor(fragment: string) {
    const [, screen = "", query = ""] = /^#\/([^?]*)\??(.*)$/s.exec(fragment) ?? [];
    this.screen = screen;
    this.parameters = new URLSearchParams(query);
  }

  get(name: string): string | undefined {
    return this.parameters.get(name) ?? undefined;
  }

  all(name: string): string[] {
    return this.parameters.getAll(name);
  }

  /** A parameter that is a whole number. */
  count(name: string): number | undefined {
    const text = this.get(name) ?? "";
    return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
  }

  /** The link to a screen of the same database at the same time. */
  to(screen: string, parameters: Parameters = {}): string {
    return link(screen, { db: this.get("db"), t: this.get("t"), ...parameters });
  }

  /** The link to this view with some parameters changed. */
  with(changes: Parameters): string {
    const current = [...this.parameters.keys()].map((name) => [name, this.all(name)] as const);
    return link(this.screen, { ...Object.fromEntries(current), ...changes });
  }
}

export function link(screen: string, parameters: Parameters = {}): string {
  const pairs = Object.entries(parameters).flatMap(([name, values]) =>
    [values ?? []].flat().map((value) => [name, String(value)]),
  );
  const query = new URLSearchParams(pairs).toString().replaceAll("%2F", "/").replaceAll("%3A", ":");
  return `#/${screen}${query && "?"}${query}`;
}

export const currentRoute = (): Route => new Route(location.hash);

export function useRoute(): Route {
  const fragment = useSyncExternalStore(subscribe, () => location.hash);
  return useMemo(() => new Route(fragment), [fragment]);
}

export const navigate = (href: string): void => location.assign(href);

/** Navigates without an entry for the Back button. */
export const replace = (href: string): void => location.replace(href);

function subscribe(listener: () => void): () => void {
  addEventListener("hashchange", listener);
  return () => removeEventListener("hashchange", listener);
}
