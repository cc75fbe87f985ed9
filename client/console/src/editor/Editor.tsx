import { lazy } from "react";
import { Boundary } from "../components/Boundary.tsx";

export interface EditorProps {
  /** The name for screen readers. */
  label: string;
  text: string;
  placeholder?: string;
  /** An error is underlined while the text is still the one that caused it. */
  failure?: { text: string; error: Error };
  onChange: (text: string) => void;
  onSubmit?: () => void;
}

const CodeMirror = lazy(() => import("./CodeMirror.tsx"));

/** An EDN editor with completion. Its code loads on demand. */
export function Editor(props: EditorProps) {
  return (
    <div className="editor">
      <Boundary>
        <CodeMirror {...props} />
      </Boundary>
    </div>
  );
}
