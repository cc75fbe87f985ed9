import {
  acceptCompletion,
  autocompletion,
  closeBrackets,
  closeBracketsKeymap,
  currentCompletions,
  moveCompletionSelection,
} from "@codemirror/autocomplete";
import { defaultKeymap, history, historyKeymap } from "@codemirror/commands";
import { bracketMatching } from "@codemirror/language";
import { type Diagnostic, setDiagnostics } from "@codemirror/lint";
import { Transaction } from "@codemirror/state";
import { drawSelection, EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view";
import { useEffect, useEffectEvent, useRef } from "react";
import { Problem } from "../api/http.ts";
import { offsetOfByte } from "../model/edn.ts";
import { useDatabase } from "../state/database.ts";
import { completions } from "./completions.ts";
import type { EditorProps } from "./Editor.tsx";
import { language } from "./language.ts";
import { theme } from "./theme.ts";

export default function CodeMirror(props: EditorProps) {
  const { label, text, placeholder: hint = "", failure, onChange, onSubmit } = props;
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<EditorView>(undefined);
  const { schema } = useDatabase();
  const latest = useEffectEvent(() => ({ text, schema, onChange, onSubmit }));

  useEffect(() => {
    // In a shadow root, CodeMirror needs no <style> element, which the content security policy would block.
    const root = host.current?.shadowRoot ?? host.current?.attachShadow({ mode: "open" });
    const own = [
      { key: "Mod-Enter", run: () => (latest().onSubmit?.(), true) },
      { key: "Tab", run: acceptBestCompletion },
    ];
    const editor = new EditorView({
      doc: latest().text,
      parent: root,
      root,
      extensions: [
        [lineNumbers(), history(), drawSelection(), bracketMatching(), closeBrackets(), placeholder(hint)],
        [language, theme, EditorView.lineWrapping],
        autocompletion({
          override: [(context) => completions(context, latest().schema)],
          icons: false,
          selectOnOpen: false,
        }),
        keymap.of([...own, ...closeBracketsKeymap, ...defaultKeymap, ...historyKeymap]),
        EditorView.contentAttributes.of({ "aria-label": label, tabindex: "0" }),
        EditorView.updateListener.of(({ docChanged, state, transactions }) => {
          if (docChanged && !transactions.some((change) => change.annotation(Transaction.remote)))
            latest().onChange(state.doc.toString());
        }),
      ],
    });
    view.current = editor;
    return () => editor.destroy();
  }, [label, hint]);

  useEffect(() => {
    const current = view.current?.state.doc.toString();
    if (current !== undefined && current !== text) {
      view.current?.dispatch({
        changes: { from: 0, to: current.length, insert: text },
        annotations: Transaction.remote.of(true),
      });
    }
  }, [text]);

  const error = failure?.text === text ? failure.error : undefined;
  useEffect(() => {
    const editor = view.current;
    editor?.dispatch(setDiagnostics(editor.state, diagnostics(editor.state.doc.toString(), error)));
  }, [error]);

  return <div ref={host} />;
}

/**
 * No completion is selected at first, so that Enter starts a new line. Tab then takes the first one. A list that has
 * just opened ignores keys, and Tab must not leave the editor then.
 */
const acceptBestCompletion = (editor: EditorView): boolean =>
  acceptCompletion(editor) ||
  (moveCompletionSelection(true)(editor) && acceptCompletion(editor)) ||
  currentCompletions(editor.state).length > 0;

function diagnostics(text: string, error: Error | undefined): Diagnostic[] {
  if (!(error instanceof Problem)) return [];
  const { place, detail, hint } = error.body;
  if (place?.start_byte === undefined || !["query", "data"].includes(place.field)) return [];
  const [from, to] = [offsetOfByte(text, place.start_byte), offsetOfByte(text, place.end_byte ?? place.start_byte)];
  return [{ from, to, severity: "error", message: hint ? `${detail}\n${hint}` : detail }];
}
