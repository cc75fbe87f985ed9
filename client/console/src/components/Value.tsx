// Shows stored values. They only ever become text nodes, or links with a known scheme.
import { createContext, use, useState } from "react";
import { excerpt, MAX_INLINE_LENGTH } from "../model/excerpt.ts";
import { clip, formatInstant, plural } from "../model/format.ts";
import type { Labels } from "../model/labels.ts";
import { shortId } from "../model/shortId.ts";
import { field, type Id, idOf, isNumeric, isObject, plain, toEdn, tOf, typeOf, type Value } from "../model/value.ts";
import { useRoute } from "../state/route.ts";
import { Dialog } from "./Dialog.tsx";

const MAX_UNTITLED_LENGTH = 24;
const MAX_INLINE_ITEMS = 3;

export const LabelsContext = createContext<Labels>(new Map());

interface Props {
  value: Value;
  type?: string | null;
  /** The values that it is compared with, and must not look the same as. */
  others?: Value[];
}

export function ValueView({ value, type, others = [] }: Props) {
  if (value === null) return <span className="nil">–</span>;
  const isReference = type === "ref" && typeOf(value) === "long";
  if (isReference || (field(value, "db/id") !== null && Object.keys(value).length === 1)) {
    return <EntityLink id={idOf(value)} others={others.map(idOf)} />;
  }
  if (Array.isArray(value) && value.length > 0 && (type === "ref" || value.every(isEntity))) {
    return <ValueList values={value} type={type} />;
  }
  const own = typeOf(value);
  if (own === "instant")
    return (
      <time className="instant" title={plain(value)}>
        {formatInstant(plain(value))}
      </time>
    );
  if (own === "uri" && /^https?:\/\//i.test(plain(value))) {
    return (
      <a href={plain(value)} target="_blank" rel="noreferrer">
        {excerpt(plain(value), others.map(plain))}
      </a>
    );
  }
  const className = isNumeric(own) ? "number" : own === "string" && value !== "" ? "string" : `literal ${own}`;
  const textOf = className.startsWith("literal") && own !== "uuid" ? toEdn : plain;
  return <LongText text={textOf(value)} others={others.map(textOf)} className={className} />;
}

const isEntity = (value: Value) => isObject(value) && field(value, "db/id") !== null && Object.keys(value).length === 1;

/** The first values of an attribute that has many. */
export function ValueList({ values, type }: { values: Value[]; type?: string | null }) {
  return (
    <span className="values">
      {values.slice(0, MAX_INLINE_ITEMS).map((value, at) => (
        <ValueView key={at} value={value} type={type} />
      ))}
      {values.length > MAX_INLINE_ITEMS && <span className="muted">and more</span>}
    </span>
  );
}

export function EntityLink({ id, others = [] }: { id: Id; others?: Id[] }) {
  const [route, labels, t] = [useRoute(), use(LabelsContext), tOf(id)];
  if (t !== undefined) return <TransactionLink t={t} />;
  const label = labels.get(id);
  const isAmbiguous = label !== undefined && others.some((other) => labels.get(other) === label);
  return (
    <a className={label ? "chip" : "chip id"} href={route.to("entity", { e: id })} title={`Entity ${id}`}>
      {isAmbiguous ? `${shortId(id)} ${label}` : (label ?? shortId(id))}
    </a>
  );
}

export function TransactionLink({ t }: { t: number }) {
  return (
    <a className="chip transaction" href={useRoute().to("transactions", { tx: t })} title={`Transaction ${t}`}>
      t {t}
    </a>
  );
}

function LongText({ text, others, className }: { text: string; others: string[]; className: string }) {
  const [isOpen, setOpen] = useState(false);
  const isLong = text.length > MAX_INLINE_LENGTH;
  // A table can clip a shorter text too.
  const title = text.length > MAX_UNTITLED_LENGTH ? clip(text, MAX_INLINE_LENGTH) : undefined;
  const shown = (
    <span className={className} title={title}>
      {excerpt(text, others)}
    </span>
  );
  if (!isLong) return shown;
  return (
    <span>
      {shown}{" "}
      <button type="button" className="link" onClick={() => setOpen(true)}>
        Show all
      </button>
      {isOpen && (
        <Dialog title={plural(text.length, "character")} onClose={() => setOpen(false)}>
          <textarea readOnly rows={16} value={text} aria-label="The whole value" />
        </Dialog>
      )}
    </span>
  );
}
