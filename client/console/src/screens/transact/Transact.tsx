// An editor that shows what a transaction would change before it is committed.
import { useState } from "react";
import { Button } from "../../components/Button.tsx";
import { ConfirmDialog } from "../../components/Dialog.tsx";
import { Card, Page } from "../../components/Page.tsx";
import { Failure, Notice } from "../../components/States.tsx";
import { Editor } from "../../editor/Editor.tsx";
import { missingRole } from "../../model/access.ts";
import { useCaller, useDatabase } from "../../state/database.ts";
import { useDraft } from "../../state/draft.ts";
import { useDebounced, useLoad } from "../../state/load.ts";
import { replace, useRoute } from "../../state/route.ts";
import { useCommit } from "./commit.ts";
import { Committed, PreviewCard } from "./Outcome.tsx";
import { loadPreview } from "./preview.ts";

const PREVIEW_DELAY_MS = 300;

export function Transact() {
  const [route, { snapshot, latest, schema }] = [useRoute(), useDatabase()];
  const [text, setText] = useDraft(`transact.${latest.name}`, route.get("data"));
  const settled = useDebounced(text, PREVIEW_DELAY_MS);
  const preview = useLoad(settled, (signal) => loadPreview(latest, schema, settled, signal), latest.t);
  const [isConfirming, setConfirming] = useState(false);
  const commit = useCommit(text, () => {
    setText("");
    replace(route.to("transact", { t: undefined }));
  });

  const obstacle = missingRole(useCaller(), latest.name, "writer");
  const previewed = preview.data?.text === text && !preview.error ? preview.data : undefined;
  const canCommit = !obstacle && !commit.isBusy && previewed !== undefined && !commit.isUncertain;
  const submit = () => canCommit && (previewed.excises ? setConfirming(true) : commit.send());
  return (
    <Page title="Transact" detail="Nothing changes until you commit.">
      {!snapshot.isLive && <Notice kind="warning">A transaction applies to the present, not to t {snapshot.t}.</Notice>}
      <Card>
        <Editor
          label="Transaction"
          placeholder='[{:note/text "hello"}]'
          text={text}
          failure={preview.error && { text: settled, error: preview.error }}
          onChange={setText}
          onSubmit={submit}
        />
        <div className="toolbar top">
          <Button kind="primary" icon="check" disabled={!canCommit} onClick={submit}>
            Commit
          </Button>
          <span className="muted">{obstacle ?? <kbd>Ctrl+Enter</kbd>}</span>
        </div>
      </Card>
      {commit.isUncertain && (
        <Notice kind="warning">
          <p>The transaction may have been committed. Sending it again is safe, because it is applied at most once.</p>
          <Button disabled={commit.isBusy} onClick={commit.send}>
            Send again
          </Button>
        </Notice>
      )}
      {commit.error && <Failure error={commit.error} />}
      {commit.report && <Committed report={commit.report} hasDetails={!text} />}
      {!commit.isUncertain && (text || !commit.report) && <PreviewCard loaded={preview} />}
      {isConfirming && (
        <ConfirmDialog
          title="Erase data permanently"
          database={latest.name}
          action="Commit the excision"
          onConfirm={() => (setConfirming(false), commit.send())}
          onClose={() => setConfirming(false)}
        >
          <p>This transaction excises data from the present and from all of history. That cannot be undone.</p>
        </ConfirmDialog>
      )}
    </Page>
  );
}
