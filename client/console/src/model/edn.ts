// Enough of EDN to highlight it and to outline a query. The server does the parsing.

/** A comment, a string, a character, a bracket, or any other run of characters. */
export const TOKEN = /;[^\n]*|"(?:[^"\\]+|\\[^])*"?|\\[^]\w*|#?\{|#_|[()[\]}]|[^\s,;"\\()[\]{}]+|\\/g;

interface Form {
  text: string;
  /** The elements of a collection. */
  items?: Form[];
}

export interface Outline {
  /** Whether the result has several rows, and whether a row is a single value. */
  shape: "relation" | "collection" | "tuple" | "scalar";
  /** The elements of `:in` that need a value. */
  inputs: string[];
}

export function outline(query: string): Outline {
  const sections = new Map<string, Form[]>();
  const top = read(query).forms[0];
  let section: Form[] = [];
  for (const form of top?.items ?? []) {
    if (form.text.startsWith(":")) sections.set(form.text, (section = []));
    else section.push(...(top?.text.startsWith("{") ? (form.items ?? []) : [form]));
  }
  const [first, second] = sections.get(":find") ?? [];
  const vector = first?.text.startsWith("[") ? first.items : undefined;
  const single = second?.text === "." ? "scalar" : "relation";
  const shape = vector ? (vector[1]?.text === "..." ? "collection" : "tuple") : single;
  return { shape, inputs: (sections.get(":in") ?? []).map((form) => form.text).filter((name) => name !== "$") };
}

/** The forms of a transaction that are vectors, each as the source of its elements. A tag is an element of its own. */
export function vectorForms(transaction: string): string[][] {
  const vectors = (read(transaction).forms[0]?.items ?? []).filter(({ text }) => text.startsWith("["));
  return vectors.map(({ items = [] }) => items.map(({ text }) => text));
}

/** Whether the text is one complete value without comments, so that it cannot affect what surrounds it. */
export function isSingleForm(text: string): boolean {
  const { forms, isComplete } = read(text);
  const isTagged = /^#[a-z]/i.test(forms[0]?.text ?? "");
  const last = forms.at(-1)?.text ?? "";
  return isComplete && forms.length === (isTagged ? 2 : 1) && !/^(#_|\\$)/.test(last);
}

function read(text: string): { forms: Form[]; isComplete: boolean } {
  const open: { start: number; siblings: Form[] }[] = [];
  let forms: Form[] = [];
  let isComplete = true;
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (/^(#?\{|[([])$/.test(token)) {
      open.push({ start: index, siblings: forms });
      forms = [];
    } else if (/^[)\]}]$/.test(token)) {
      const collection = open.pop();
      if (!collection) return { forms, isComplete: false };
      collection.siblings.push({ text: text.slice(collection.start, index + 1), items: withoutDiscarded(forms) });
      forms = collection.siblings;
    } else if (token.startsWith(";")) {
      isComplete = false;
    } else {
      isComplete &&= !token.startsWith('"') || /^".*"$/s.test(token.replace(/\\[^]/g, ""));
      forms.push({ text: token });
    }
  }
  return { forms, isComplete: isComplete && open.length === 0 };
}

const withoutDiscarded = (forms: Form[]): Form[] =>
  forms.filter(({ text }, at) => text !== "#_" && forms[at - 1]?.text !== "#_");

export const withoutComments = (text: string): string =>
  text.replace(TOKEN, (token) => (token.startsWith(";") ? "" : token));

/** Converts an offset in UTF-8 bytes, as errors have it, to one in the UTF-16 units of a string. */
export function offsetOfByte(text: string, byte: number): number {
  return new TextDecoder("utf-8", { ignoreBOM: true }).decode(new TextEncoder().encode(text).subarray(0, byte)).length;
}
