// Highlights and indents EDN.
import { HighlightStyle, StreamLanguage, type StringStream, syntaxHighlighting } from "@codemirror/language";
import { tags } from "@lezer/highlight";
import { TOKEN } from "../model/edn.ts";

export const SECTIONS = [":find", ":in", ":where", ":with", ":keys", ":order-by", ":asc", ":desc", ":limit", ":offset"];

interface State {
  isInString: boolean;
  /** For each open collection, the column at which its next line starts. */
  indents: number[];
}

const NEXT_TOKEN = new RegExp(`^(?:${TOKEN.source})`);

function token(stream: StringStream, state: State): string | null {
  if (state.isInString || stream.eat('"')) {
    stream.match(/^(?:[^"\\]+|\\.?)*/);
    state.isInString = !stream.eat('"');
    return "string";
  }
  if (!stream.match(NEXT_TOKEN)) return (stream.next(), null);
  const text = stream.current();
  if (/^(#?\{|[([])$/.test(text)) state.indents.push(stream.pos);
  else if (/^[)\]}]$/.test(text)) state.indents.pop();
  else if (text.startsWith(";")) return "comment";
  else if (text.startsWith(":")) return SECTIONS.includes(text) ? "keyword" : "atom";
  else if (/^[?$%]/.test(text)) return "variableName";
  else if (/^([+-]?\d|#|(true|false|nil)$)/.test(text)) return "number";
  return null;
}

export const language = [
  StreamLanguage.define<State>({
    startState: () => ({ isInString: false, indents: [] }),
    token,
    indent: ({ indents }) => indents.at(-1) ?? 0,
    languageData: { commentTokens: { line: ";;" }, closeBrackets: { brackets: ["(", "[", "{", '"'] } },
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.keyword, color: "var(--accent)", fontWeight: "600" },
      { tag: tags.atom, color: "var(--keyword)" },
      { tag: tags.variableName, color: "var(--variable)" },
      { tag: tags.string, color: "var(--green)" },
      { tag: tags.number, color: "var(--amber)" },
      { tag: tags.comment, color: "var(--muted)" },
    ]),
  ),
];
