// A CommonJS program whose data is typed with an interface and an enum.
import { deepStrictEqual } from "node:assert";
import { add, attribute, patch, type Database } from "annalsdb";
import { startServer } from "annalsdb/testing";

enum Color { Red = "red" }
interface Item {
  "db/id"?: number | null;
  "item/color": Color;
}
const item: Item = { "db/id": null, "item/color": Color.Red };

export function onlyTypeChecked(db: Database): Promise<number> {
  // @ts-expect-error A promise is not a value.
  db.query("", db.entity(1));
  return db.runTransaction((tx) => {
    tx.transact([patch(1, item), add(1, "item/part", item), { "item/part": [item] }]);
    return tx.query<number>("", item, [item], tx.history()).one();
  });
}

startServer().then(async ({ client, close }) => {
  try {
    const db = await client.createDatabase("shop");
    await db.transact([attribute("item/color", "string")]);
    await db.transact([item]);
    deepStrictEqual(await db.query("[:find ?c :where [_ :item/color ?c]]").all(), [["red"]]);
  } finally {
    await close();
  }
});
