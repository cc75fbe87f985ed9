// Starts the database, and serves the page, the tokens and the database's WebSocket on one port.
import { resolve } from "node:path";
import { createServer } from "vite";
import { startAnnals } from "./annals.js";
import { issueToken } from "./issuer.js";

for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit());

const root = resolve(import.meta.dirname, "..");
const annals = await startAnnals(resolve(root, process.env.DATA ?? ".", ".annals"));
const vite = await createServer({
  root,
  plugins: [{ name: "issuer", configureServer: ({ middlewares }) => void middlewares.use("/token", issueToken) }],
  server: {
    port: Number(process.env.PORT ?? 5173),
    proxy: { "/v1/live": { target: annals, ws: true } },
    // The data directory contains the credentials of an administrator.
    fs: { deny: ["**/.annals/**"] },
    watch: { ignored: ["**/.annals/**"] },
  },
});
await vite.listen();
console.log(`The task board is ready at ${vite.resolvedUrls?.local[0]}\nOpen it in two windows. Press Ctrl+C to stop.`);
