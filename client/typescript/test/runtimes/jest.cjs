/* eslint-disable @typescript-eslint/no-require-imports */
const { AnnalsError, attribute } = require("annalsdb");
const { startServer } = require("annalsdb/testing");

test("the client works under Jest without configuration", async () => {
  const { client, close } = await startServer();
  try {
    const db = await client.createDatabase("files");
    await db.transact([attribute("file/at", "instant"), attribute("file/data", "bytes")]);
    await db.transact([{ "file/at": structuredClone(new Date(5)), "file/data": Buffer.of(1) }]);
    const rows = await db.query("[:find ?at ?data :where [?f :file/at ?at] [?f :file/data ?data]]").all();
    expect(rows).toEqual([[new Date(5), Uint8Array.of(1)]]);
    await expect(db.query("[").all()).rejects.toThrow(AnnalsError);
  } finally {
    await close();
  }
}, 60_000);
