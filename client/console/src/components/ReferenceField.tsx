// A combo box that finds the target of a reference by its name.
import { type KeyboardEvent, useId, useState } from "react";
import { Reader } from "../api/reader.ts";
import { sentence } from "../model/format.ts";
import type { Attribute } from "../model/schema.ts";
import { findTargets, MAX_TARGETS, type Target } from "../model/targets.ts";
import { useDatabase, useHasPolicy } from "../state/database.ts";
import { useDebounced, useLoad } from "../state/load.ts";
import type { FieldProps } from "./ValueField.tsx";

const DELAY_MS = 150;

const reveal = (element: HTMLElement | null) => element?.scrollIntoView({ block: "nearest" });

export function ReferenceField({ attribute, label, entry, isRequired, isInvalid, onChange }: FieldProps) {
  const list = useId();
  const [isOpen, setOpen] = useState(false);
  const [active, setActive] = useState(-1);
  // After a choice, the list offers the others again.
  const { targets, note } = useTargets(attribute, isOpen ? (entry.id === undefined ? entry.text : "") : undefined);
  const toggle = (isOpen: boolean) => (setOpen(isOpen), setActive(-1));
  const choose = ({ id, label }: Target) => (onChange({ text: label, id }), toggle(false));
  const onKeyDown = (event: KeyboardEvent) => {
    const target = targets[active];
    if (event.key === "Enter" && !target) return toggle(false);
    if (event.key === "Enter" && target) choose(target);
    else if (event.key === "Escape" && isOpen) toggle(false);
    else if (event.key === "ArrowDown" && !isOpen) toggle(true);
    else if (event.key === "ArrowDown") setActive(Math.min(active + 1, targets.length - 1));
    else if (event.key === "ArrowUp") setActive(Math.max(active - 1, -1));
    else return;
    event.preventDefault();
  };
  return (
    <div className="reference">
      <input
        role="combobox"
        aria-label={label}
        aria-required={isRequired}
        aria-invalid={isInvalid}
        aria-autocomplete="list"
        aria-expanded={targets.length > 0}
        aria-controls={list}
        aria-activedescendant={targets[active] && `${list}-${active}`}
        placeholder="name or id"
        autoComplete="off"
        value={entry.text}
        onChange={(event) => (onChange({ text: event.target.value }), toggle(true))}
        onClick={() => toggle(true)}
        onBlur={() => toggle(false)}
        onKeyDown={onKeyDown}
      />
      {/* The focus stays in the field during a click. */}
      <div className="options" hidden={!isOpen} onMouseDown={(event) => event.preventDefault()}>
        <ul
          id={list}
          role="listbox"
          aria-label="Matches"
          hidden={targets.length === 0}
          ref={targets.length > 0 ? reveal : undefined}
        >
          {targets.map((target, at) => (
            <li
              key={target.id}
              id={`${list}-${at}`}
              role="option"
              aria-selected={at === active}
              ref={at === active ? reveal : undefined}
              onClick={() => choose(target)}
            >
              {target.label} <small>{target.detail}</small>
            </li>
          ))}
        </ul>
        <small role="status">{note}</small>
      </div>
    </div>
  );
}

/** The matches of the current input. Those of an earlier input are never returned, so they cannot be chosen. */
function useTargets(attribute: Attribute, text: string | undefined): { targets: Target[]; note?: string } {
  const { snapshot, schema } = useDatabase();
  const none = useHasPolicy() ? "No visible entity matches." : "No entity matches.";
  const settled = useDebounced(text, DELAY_MS);
  const { data, error, isLoading } = useLoad(JSON.stringify([attribute.ident, settled]), async (signal) =>
    settled === undefined ? [] : findTargets(new Reader(snapshot, signal), schema, attribute, settled),
  );
  if (text === undefined) return { targets: [] };
  if (error) return { targets: [], note: sentence(error.message) };
  if (isLoading || settled !== text || !data) return { targets: [], note: "Searching…" };
  if (data.length === 0) return { targets: [], note: none };
  return { targets: data, note: data.length === MAX_TARGETS ? "Type more to narrow the list." : undefined };
}
