// The part of a long value that is shown in its place.

export const MAX_INLINE_LENGTH = 160;
const EXCERPT_LENGTH = 80;
/** The characters that precede a difference. */
const CONTEXT_LENGTH = 30;

/** A short string is returned whole. An excerpt includes the position from which it differs from all of `others`. */
export function excerpt(text: string, others: string[] = []): string {
  if (text.length <= MAX_INLINE_LENGTH) return text;
  const shared = Math.max(0, ...others.map((other) => (other === text ? 0 : commonPrefixLength(text, other))));
  const start = characterStart(text, Math.max(shared - CONTEXT_LENGTH, 0));
  const end = characterStart(text, start + EXCERPT_LENGTH);
  return `${start > 0 ? "…" : ""}${text.slice(start, end)}${end < text.length ? "…" : ""}`;
}

function commonPrefixLength(x: string, y: string): number {
  let length = 0;
  while (length < x.length && x[length] === y[length]) length++;
  return length;
}

/** Moves a position out of the middle of a surrogate pair. */
const characterStart = (text: string, at: number): number => ((text.codePointAt(at - 1) ?? 0) > 0xffff ? at - 1 : at);
