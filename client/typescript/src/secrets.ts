/** Keeps keys out of errors, even if they were given in place of another setting. */

const KEY = /-----|annals_[0-9a-f_]{40}/;
/** A JWT, hexadecimal digits, base64 (which has more capitals than a path), or KEY:SECRET. */
const LIKE_A_KEY = /eyJ|[0-9A-Za-z]{40}|([A-Z][^A-Z]*){8}|:\d*[^\d/\\:][^:]*$/;
const EXTENSION = /\.[A-Za-z]{2,4}$/;

/** Returns a value that the user gave as an error may show it: unchanged, unless it may be a key. */
export function shown(value: unknown): string {
  const text = `${value}`;
  return KEY.test(text) || (LIKE_A_KEY.test(text) && !EXTENSION.test(text)) ? "(not shown)" : text;
}
