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
import { useChange, useDebounced, useLoad } from "../../state/load.ts";
import { replace, useRoute } from "../../state/route.ts";
import { useDiscardForm } from "../form/rowForm.ts";
import { isConflict, useCommit } from "./commit.ts";
import { Committed, PreviewCard } from "./Outcome.tsx";
import { loadPreview, type Preview, renewToken } from "./preview.ts";
import { Unconfirmed } from "./Unconfirmed.tsx";

const PREVIEW_DELAY_MS = 300;

export function Transact() {
  const [route, { snapshot, latest, schema }] = [useRoute(), useDatabase()];
  const linked = route.get("data");
  const [text, setText, discard] = useDraft(`transact.${latest.name}`, linked);
  const settled = useDebounced(text, PREVIEW_DELAY_MS);
  const preview = useLoad(settled, (signal) => loadPreview(latest, schema, settled, signal), latest.t);
  const [confirming, setConfirming] = useState<string>();
  if (confirming !== undefined && confirming !== text) setConfirming(undefined);
  const discardForm = useDiscardForm();
  const onCommitted = (committed: string) => {
    discard(committed);
    discardForm(committed);
    if (committed === text) replace(route.to("transact", { t: undefined }));
  };
  const commit = useCommit(onCommitted, preview.reload);
  const { unconfirmed, failure } = commit;
  // The report of a commit ends with the next edit or link, such as its own Revert.
  useChange(linked, () => linked !== undefined && commit.forgetReport());

  const obstacle = missingRole(useCaller(), latest.name, "writer");
  const previewed = preview.data?.text === text && !preview.error && !preview.isLoading ? preview.data : undefined;
  const isSound = previewed !== undefined && previewed.changes.length > 0 && !previewed.obstacle;
  const canCommit = !obstacle && !commit.isBusy && isSound && !unconfirmed;
  const send = (shown: Preview) => commit.send(shown, () => renewToken(latest, schema, shown));
  const submit = () => canCommit && (previewed.excises ? setConfirming(text) : send(previewed));
  return (
    <Page title="Transact" detail="Nothing changes until you commit.">
      {!snapshot.isLive && <Notice kind="warning">A transaction applies to the present, not to t {snapshot.t}.</Notice>}
      <Card>
        <Editor
          label="Transaction"
          placeholder='[{:note/text "hello"}]'
          text={text}
          failure={preview.error && { text: settled, error: preview.error }}
          onChange={(text) => (setText(text), commit.forgetReport())}
          onSubmit={submit}
        />
        <div className="toolbar top">
          <Button kind="primary" icon="check" disabled={!canCommit} onClick={submit}>
            Commit
          </Button>
          <span className="muted">{obstacle ?? <kbd>Ctrl+Enter</kbd>}</span>
        </div>
      </Card>
      {failure?.text === text && !unconfirmed && <Rejection error={failure.error} />}
      {unconfirmed && (
        <Unconfirmed
          key={unconfirmed.id}
          sent={unconfirmed}
          error={failure?.error}
          onResend={() => commit.send(unconfirmed)}
          onDismiss={(isCommitted) => (commit.dismiss(isCommitted), isCommitted && onCommitted(unconfirmed.text))}
        />
      )}
      {commit.report && !unconfirmed && <Committed report={commit.report} hasDraft={text !== ""} />}
      {!unconfirmed && (text || !commit.report) && (
        <PreviewCard loaded={{ ...preview, isLoading: preview.isLoading || settled !== text }} />
      )}
      {confirming !== undefined && (
        <ConfirmDialog
          title="Erase data permanently"
          database={latest.name}
          action="Commit the excision"
          onConfirm={() => (setConfirming(undefined), canCommit && send(previewed))}
          onClose={() => setConfirming(undefined)}
        >
          <p>This transaction excises data from the present and from all of history. That cannot be undone.</p>
        </ConfirmDialog>
      )}
    </Page>
  );
}

function Rejection({ error }: { error: Error }) {
  if (!isConflict(error)) return <Failure error={error} />;
  return <Notice kind="warning">Nothing was committed, because the preview was out of date. Check the new one.</Notice>;
}
