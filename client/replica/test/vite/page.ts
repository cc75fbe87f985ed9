// Adds the note in the URL, and shows all notes.
import { attribute, openReplica } from "annalsdb-replica";

const { url, database, token, note } = Object.fromEntries(new URLSearchParams(location.search));
const replica = await openReplica({ url, database, token });
await replica.transact([attribute("note/text", "string")]).committed;
replica.scope("[:find ?note :where [?note :note/text]]");
const notes = replica.subscribe<string>("[:find [?text ...] :where [_ :note/text ?text]]");
const show = () => {
  const text = `${[...notes.current.rows].sort()} ${replica.status.pending} ${replica.status.owner ? "owner" : "reader"}`;
  for (const output of Array.from(document.querySelectorAll("output"))) output.value = text;
};
notes.listen(show);
replica.listen(show);
replica.transact([{ "note/text": note }]);
