import { useState } from "react";
import { containsFolded } from "../model/format.ts";
import { useDatabase } from "../state/database.ts";
import { useRoute } from "../state/route.ts";

const MAX_LISTED = 200;
/** A longer list has a field to filter it. */
const SHORT_LIST = 12;

/** The namespace in the address. By default, it is the first that has a unique attribute, as a main table does. */
export function useNamespace(): string {
  const { attributes } = useDatabase().schema;
  return useRoute().get("table") ?? (attributes.find(({ isUnique }) => isUnique) ?? attributes[0])?.namespace ?? "";
}

const reveal = (link: HTMLElement | null) => link?.scrollIntoView({ block: "nearest", inline: "nearest" });

export function NamespacePicker() {
  const [route, current, { namespaces }] = [useRoute(), useNamespace(), useDatabase().schema];
  const [typed, setTyped] = useState("");
  const matching = [...namespaces.keys()].filter((name) => containsFolded(name, typed));
  return (
    <nav className="picker" aria-label="Namespaces">
      {namespaces.size > SHORT_LIST && (
        <input
          type="search"
          aria-label="Find a namespace"
          placeholder="Find"
          value={typed}
          onChange={(event) => setTyped(event.target.value)}
        />
      )}
      {matching.slice(0, MAX_LISTED).map((name) => (
        <a
          key={name}
          href={route.to(route.screen, { table: name, view: route.get("view") })}
          aria-current={name === current || undefined}
          ref={name === current ? reveal : undefined}
        >
          {name}
        </a>
      ))}
      {matching.length > MAX_LISTED && <span className="muted">{matching.length - MAX_LISTED} more</span>}
    </nav>
  );
}
