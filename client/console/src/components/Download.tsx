import { useState } from "react";
import { Reader, type Snapshot } from "../api/reader.ts";
import { useAction } from "../state/load.ts";
import { Button } from "./Button.tsx";
import { Dialog } from "./Dialog.tsx";
import { Failure, Notice } from "./States.tsx";

interface Props {
  snapshot: Snapshot;
  /** The start of the file's name. */
  name: string;
  formats: string[];
  load: (reader: Reader, format: string) => Promise<Blob>;
}

/** How long the browser may take to start reading a file. */
const URL_LIFETIME_MS = 60_000;

export function Download(props: Props) {
  const [isOpen, setOpen] = useState(false);
  return (
    <>
      <Button kind="quiet" icon="download" onClick={() => setOpen(true)}>
        Download
      </Button>
      {isOpen && <DownloadDialog {...props} onClose={() => setOpen(false)} />}
    </>
  );
}

function DownloadDialog({ snapshot, name, formats, load, onClose }: Props & { onClose: () => void }) {
  const action = useAction();
  const start = async (format: string, signal: AbortSignal) => {
    save(await load(new Reader(snapshot, signal), format), `${name}-t${snapshot.t}.${format}`);
    onClose();
  };
  return (
    <Dialog title="Download all rows" onClose={onClose}>
      <div className="stack">
        <div className="row">
          {formats.map((format) => (
            <Button
              key={format}
              disabled={action.isBusy}
              onClick={() => action.run((signal) => start(format.toLowerCase(), signal))}
            >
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

function save(blob: Blob, name: string): void {
  const anchor = document.createElement("a");
  anchor.href = URL.createObjectURL(blob);
  anchor.download = name;
  anchor.click();
  setTimeout(() => URL.revokeObjectURL(anchor.href), URL_LIFETIME_MS);
}
