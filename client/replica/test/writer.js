// Transacts until it is killed, and prints the title of each task that is stored.
import { openReplica } from "../dist/index.js";
import { fileStore } from "../dist/node.js";

const [url, database, token, directory, prefix] = process.argv.slice(2);
const replica = await openReplica({ url, database, token, store: fileStore(directory) });
await replica.scope("[:find ?e :where [?e :task/title]]").loaded;
for (let n = 0; n < 1000; n++) {
  await replica.transact([{ "task/title": `${prefix}.${n}` }]).stored;
  console.log(`${prefix}.${n}`);
}
