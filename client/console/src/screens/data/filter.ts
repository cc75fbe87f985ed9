// The filters of a table, and their Datalog.
import { parseInput } from "../../model/input.ts";
import type { Attribute } from "../../model/schema.ts";
import { parsePeriod, type Period } from "../../model/time.ts";

export interface Filter {
  attribute: Attribute;
  operator: string;
  text: string;
}

const EXISTENCE = ["set", "unset"];
/** Each of these matches exactly the rows that the other operator does not, including those without a value. */
const NEGATIONS = new Map(Object.entries({ "!=": "=", unset: "set" }));
export const OPERATOR_NAMES = new Map(
  Object.entries({
    "=": "is",
    "!=": "is not",
    contains: "contains",
    "<": "<",
    "<=": "≤",
    ">": ">",
    ">=": "≥",
    set: "is set",
    unset: "is not set",
  }),
);

export function operatorsOf({ type }: Attribute): string[] {
  const order = type === "ref" || type === "boolean" || type === "bytes" ? [] : ["<", "<=", ">", ">="];
  return ["=", "!=", ...(type === "string" ? ["contains"] : []), ...order, ...EXISTENCE];
}

export const takesValue = (operator: string): boolean => !EXISTENCE.includes(operator);

export const filterParameter = ({ attribute, operator, text }: Filter): string =>
  `${attribute.ident} ${operator} ${text}`;

/** Whether its clauses only remove rows, so that others must bind ?e. */
export const isNegation = ({ operator }: Filter): boolean => NEGATIONS.has(operator);

/** The clauses on ?e. `at` makes their other variables unique. Throws if the value is invalid. */
export function filterClauses(filter: Filter, at: number): string[] {
  const { operator, text, attribute } = filter;
  const { ident, type } = attribute;
  const negated = NEGATIONS.get(operator);
  if (negated) return [`(not-join [?e] ${filterClauses({ ...filter, operator: negated }, at).join(" ")})`];
  if (operator === "set") return [`[?e :${ident}]`];
  const { edn, error } = parseInput(type, text);
  if (edn === undefined) throw new Error(`the filter on :${ident} has an invalid value. ${error}`);
  // A literal is a double, which never equals a float.
  const given = type === "float" ? `?given${at + 1}` : edn;
  return [...(given === edn ? [] : [`[(float ${edn}) ${given}]`]), ...comparison(filter, given, at)];
}

function comparison({ attribute: { ident, type }, operator, text }: Filter, edn: string, at: number): string[] {
  const value = `?value${at + 1}`;
  const bound = `[?e :${ident} ${value}]`;
  const period = type === "instant" ? parsePeriod(text) : undefined;
  if (period) return [bound, ...periodComparison(operator, value, period)];
  if (operator === "contains") {
    const [folded, part] = [`?folded${at + 1}`, `?part${at + 1}`];
    const foldings = [`[(sort-key ${value}) ${folded}]`, `[(sort-key ${edn}) ${part}]`];
    return [bound, ...foldings, `[(clojure.string/includes? ${folded} ${part})]`];
  }
  // A pattern cannot look bytes up by value.
  return operator === "=" && type !== "bytes" ? [`[?e :${ident} ${edn}]`] : [bound, `[(${operator} ${value} ${edn})]`];
}

function periodComparison(operator: string, value: string, { first, last }: Period): string[] {
  const compare = (operator: string) =>
    `[(${operator} ${value} #inst "${operator === "<" || operator === ">=" ? first : last}")]`;
  return (operator === "=" ? [">=", "<="] : [operator]).map(compare);
}
