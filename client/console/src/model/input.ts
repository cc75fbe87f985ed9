// Converts between values and what a person types into a field of a known type.
import { isSingleForm } from "./edn.ts";
import { formatInstant } from "./format.ts";
import { parsePeriod } from "./time.ts";
import { plain, toEdn, typeOf, type Value } from "./value.ts";

export type Parsed = { edn: string; error?: undefined } | { error: string; edn?: undefined };

const INTEGER = /^-?\d+$/;
const DECIMAL = /^-?\d+(\.\d+)?(e[+-]?\d+)?$/i;
const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i;
const NAME = /^[^\s,;"\\()[\]{}]+$/;

/** The text of a field from which `parseInput` returns this value again. */
export function inputText(type: string | undefined, value: Value): string {
  if (type === undefined || type === "tuple" || type === "keyword") return toEdn(value);
  if (type === "instant") return formatInstant(plain(value)).replace(" UTC", "");
  const isFloating = typeOf(value) === "double" || typeOf(value) === "float";
  return isFloating ? toEdn(value) : plain(value);
}

/** Whether typed text is read as a time in UTC, and does not name that zone itself. */
export const impliesUtc = (type: string | undefined, typed: string): boolean =>
  type === "instant" && !/(Z|UTC|[+-]\d\d:\d\d)\s*$/.test(typed);

/** The EDN of a typed text. Without a type, anything that is not valid EDN is a string. */
export function parseInput(type: string | undefined, typed: string): Parsed {
  const text = typed.trim();
  const when = (isValid: boolean, edn: string, expected: string): Parsed =>
    isValid ? { edn } : { error: `Enter ${expected}.` };
  const digits = text.replace(/^(-?)0+(?=\d)/, "$1");
  switch (type) {
    case "string":
      return { edn: toEdn(typed) };
    case "long":
      if (INTEGER.test(text) && BigInt.asIntN(64, BigInt(text)) !== BigInt(text))
        return { error: "This number is out of range." };
      return when(INTEGER.test(text), digits, "a whole number, such as 42");
    case "bigint":
      return when(INTEGER.test(text), `${digits}N`, "a whole number, such as 42");
    case "bigdec":
      return when(DECIMAL.test(text), `${digits}M`, "a number, such as 12.50");
    case "double":
    case "float":
      if (/^##(NaN|-?Inf)$/.test(text)) return { edn: text };
      return when(DECIMAL.test(text), toEdn({ "#double": digits }), "a number, such as 12.5");
    case "boolean":
      return when(text === "true" || text === "false", text, "true or false");
    case "instant": {
      const period = parsePeriod(text);
      return when(period !== undefined, `#inst "${period?.first}"`, "a time that exists, such as 2025-01-31 12:00");
    }
    case "uuid":
      return when(UUID.test(text), `#uuid "${text}"`, "a UUID");
    case "uri":
    case "bytes":
      return { edn: `#${type} ${toEdn(text)}` };
    case "keyword":
      return when(NAME.test(text), `:${text.replace(/^:/, "")}`, "a keyword, such as :color/red");
    case "ref":
      if (/^[a-z]/i.test(text) && NAME.test(text)) return { edn: `:${text}` };
      return when(/^[\d:[]/.test(text) && isSingleForm(text), text, 'an id, an ident or [:attribute "value"]');
    case undefined:
      return { edn: isSingleForm(text) && /^([\d:"#[]|-\d|true$|false$)/.test(text) ? text : toEdn(typed) };
    default:
      return when(isSingleForm(text), text, "one EDN value");
  }
}
