import { useEffect, useRef, useState } from "react";
import { Reader, type Snapshot } from "../../api/reader.ts";
import { Button } from "../../components/Button.tsx";
import { Dialog } from "../../components/Dialog.tsx";
import { Failure, Notice } from "../../components/States.tsx";
import { useAction } from "../../state/load.ts";
import { curlCommand, download, type QuerySpec } from "./run.ts";

interface Props {
  spec: QuerySpec;
  snapshot: Snapshot;
}

export function Export(props: Props) {
  const [open, setOpen] = useState<"download" | "curl">();
  const close = () => setOpen(undefined);
  return (
    <div className="corner row">
      <Button kind="quiet" icon="download" onClick={() => setOpen("download")}>
        Download
      </Button>
      <Button kind="quiet" icon="query" onClick={() => setOpen("curl")}>
        curl
      </Button>
      {open === "download" && <DownloadDialog {...props} onClose={close} />}
      {open === "curl" && <CurlDialog {...props} onClose={close} />}
    </div>
  );
}

function DownloadDialog({ spec, snapshot, onClose }: Props & { onClose: () => void }) {
  const action = useAction();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const start = async (format: string) => {
    running.current = new AbortController();
    await download(new Reader(snapshot, running.current.signal), spec, format);
    onClose();
  };
  return (
    <Dialog title="Download all rows" onClose={onClose}>
      <div className="stack">
        <div className="row">
          {["CSV", "JSON", "NDJSON", "EDN"].map((format) => (
            <Button key={format} disabled={action.isBusy} onClick={() => action.run(() => start(format.toLowerCase()))}>
              {format}
            </Button>
          ))}
        </div>
        {action.isBusy && <Notice>Downloading. Close this dialog to cancel.</Notice>}
        {action.error && <Failure error={action.error} />}
      </div>
    </Dialog>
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
