// Numbers, durations and times as text. All times are in UTC, like those in queries and logs.

export const formatCount = (count: number): string => count.toLocaleString("en-US", { maximumFractionDigits: 0 });

export const plural = (count: number, noun: string, nouns = `${noun}s`): string =>
  `${formatCount(count)} ${count === 1 ? noun : nouns}`;

export function formatMicroseconds(us: number): string {
  if (us < 1000) return `${Math.round(us)} µs`;
  return us < 1e6 ? `${(us / 1000).toFixed(us < 1e4 ? 1 : 0)} ms` : `${(us / 1e6).toFixed(1)} s`;
}

/** An RFC 3339 time in a form that is easier to read, and that a field accepts. */
export const formatInstant = (instant: string): string => instant.replace("T", " ").replace(/(\.000)?Z$/, " UTC");

/** Server messages start in lower case and have no full stop. */
export const sentence = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1);

export const shellWord = (text: string): string => `'${text.replaceAll("'", `'\\''`)}'`;

export const clip = (text: string, length: number): string =>
  text.length > length ? `${text.slice(0, length - 1)}…` : text;

/** Whether one string contains another, ignoring case and accents. In a query, `sort-key` does the folding. */
export const containsFolded = (text: string, part: string): boolean => fold(text).includes(fold(part));

// Unlike lower case, upper case does not depend on the position of a letter in its word.
const fold = (text: string): string =>
  text
    .normalize("NFKD")
    .replace(/[\u0300-\u036f]/g, "")
    .toUpperCase();
