import { useState } from "react";
import { databasePath } from "../../api/reader.ts";
import { write } from "../../api/write.ts";
import { Button } from "../../components/Button.tsx";
import { ConfirmDialog } from "../../components/Dialog.tsx";
import { Failure } from "../../components/States.tsx";
import { missingRole } from "../../model/access.ts";
import { useCaller, useDatabase } from "../../state/database.ts";
import { useAction } from "../../state/load.ts";
import { link, navigate } from "../../state/route.ts";

export function DeleteButton() {
  const { name } = useDatabase().snapshot;
  const obstacle = missingRole(useCaller(), name, "admin");
  const [isOpen, setOpen] = useState(false);
  const action = useAction();
  const remove = async () => {
    await write(databasePath(name), { method: "DELETE" });
    navigate(link(""));
  };
  return (
    <>
      <Button icon="trash" kind="quiet" disabled={!!obstacle} title={obstacle} onClick={() => setOpen(true)}>
        Delete database
      </Button>
      {isOpen && (
        <ConfirmDialog
          title="Delete the database"
          database={name}
          action="Delete"
          onConfirm={() => action.run(remove)}
          onClose={() => setOpen(false)}
        >
          <p>This deletes all data and history. Only a backup can bring them back.</p>
          {action.error && <Failure error={action.error} />}
        </ConfirmDialog>
      )}
    </>
  );
}
