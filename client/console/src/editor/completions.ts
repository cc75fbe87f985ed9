// Completes attributes from the schema, variables from the text, and the names of functions.
import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
// A test of the interactive shell keeps this list current.
import functions from "../../../../cli/annals/src/commands/repl/functions.txt?raw";
import type { Schema } from "../model/schema.ts";
import { SECTIONS } from "./language.ts";

const WORD = /[^\s,;"()[\]{}]*/;
/** The list of the shell has only those that can be called outside a window. */
const WINDOW_FUNCTIONS = ["row-number", "rank", "dense-rank", "ntile", "first-value", "last-value", "lag", "lead"];
const OPERATIONS = [":db/id", ":db/add", ":db/retract", ":db/retractEntity", ":db/cas", ":db/patch", ":db/revert"];

export function completions(context: CompletionContext, schema: Schema): CompletionResult | null {
  const word = context.matchBefore(WORD);
  if (!word || context.tokenBefore(["string", "comment"])) return null;
  const { from, text } = word;
  const { doc } = context.state;
  const result = (options: Completion[]) => ({ from, options, validFor: /^[^\s,;"()[\]{}]+$/ });
  if (text.startsWith("?")) {
    const others = doc.sliceString(0, from) + " " + doc.sliceString(context.pos);
    return result([...new Set(others.match(/\?[^\s,;"()[\]{}]+/g))].map((label) => ({ label })));
  }
  if (text && doc.sliceString(from - 1, from) === "(") {
    return result([...functions.trim().split("\n"), ...WINDOW_FUNCTIONS].map((label) => ({ label })));
  }
  if (!text.startsWith(":") && !context.explicit) return null;
  const attributes = [...schema.byIdent.values()].map(({ ident, type, doc, namespace }) => ({
    label: `:${ident}`,
    detail: type,
    info: doc || undefined,
    boost: schema.namespaces.has(namespace) ? 1 : -1,
  }));
  return result([...attributes, ...[...SECTIONS, ...OPERATIONS].map((label) => ({ label }))]);
}
