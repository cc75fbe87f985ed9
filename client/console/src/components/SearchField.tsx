import { useEffect, useState } from "react";
import { currentRoute, replace, useRoute } from "../state/route.ts";
import { Icon } from "./Icon.tsx";

const DELAY_MS = 200;

/** Edits the parameter `search` of the address. */
export function SearchField({ label }: { label: string }) {
  const applied = useRoute().get("search") ?? "";
  const [typed, setTyped] = useState<string>();
  if (typed === applied) setTyped(undefined);
  useEffect(() => {
    if (typed === undefined) return;
    const apply = () => replace(currentRoute().with({ search: typed || undefined, offset: undefined }));
    const timer = setTimeout(apply, DELAY_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  return (
    <span className="search">
      <Icon name="search" />
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        value={typed ?? applied}
        onChange={(event) => setTyped(event.target.value)}
      />
    </span>
  );
}
