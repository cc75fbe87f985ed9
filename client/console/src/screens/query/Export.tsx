import { useState } from "react";
import type { Snapshot } from "../../api/reader.ts";
import type { Column } from "../../api/types.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Download } from "../../components/Download.tsx";
import { Failure } from "../../components/States.tsx";
import { useAction } from "../../state/load.ts";
import { curlCommand, download, type QuerySpec } from "./run.ts";

interface Props {
  spec: QuerySpec;
  snapshot: Snapshot;
}

export function Export({ spec, snapshot, found }: Props & { found: Column[] }) {
  const [isCurlOpen, setCurlOpen] = useState(false);
  return (
    <div className="corner row">
      <Download
        snapshot={snapshot}
        name={snapshot.name}
        formats={["CSV", "JSON", "NDJSON", "EDN"]}
        load={(reader, format) => download(reader, spec, found, format)}
      />
      <Button kind="quiet" icon="query" onClick={() => setCurlOpen(true)}>
        curl
      </Button>
      {isCurlOpen && <CurlDialog spec={spec} snapshot={snapshot} onClose={() => setCurlOpen(false)} />}
    </div>
  );
}

function CurlDialog({ spec, snapshot, onClose }: Props & { onClose: () => void }) {
  const command = curlCommand(snapshot, spec);
  const action = useAction();
  return (
    <Dialog title="Run it with curl" onClose={onClose}>
      <div className="stack">
        <textarea readOnly rows={9} value={command} aria-label="Command" onFocus={(event) => event.target.select()} />
        {isSecureContext && (
          <Button kind="primary" onClick={() => action.run(() => navigator.clipboard.writeText(command).then(onClose))}>
            Copy
          </Button>
        )}
        {action.error && <Failure error={action.error} />}
      </div>
    </Dialog>
  );
}
