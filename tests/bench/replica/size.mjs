// The size of a download with Brotli.
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { builtinModules } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { brotliCompressSync } from "node:zlib";
import { build } from "esbuild";

const here = fileURLToPath(new URL(".", import.meta.url));
/** PGlite imports some of these when it runs in Node.js. */
const NODE_MODULES = [...builtinModules, "node:*"];

/** The bytes of `code` as a minified bundle for browsers, and of `files`, which are paths in node_modules. */
export async function compressedSize({ code, files = [] }) {
  const contents = files.map((file) => readFileSync(join(here, "node_modules", file)));
  if (code) {
    const stdin = { contents: code, resolveDir: here };
    const options = { bundle: true, minify: true, format: "esm", external: NODE_MODULES, legalComments: "none", write: false };
    contents.push((await build({ stdin, ...options })).outputFiles[0].contents);
  }
  return contents.reduce((sum, content) => sum + compressed(content).length, 0);
}

/** The highest quality takes seconds per megabyte, so the results are cached. */
function compressed(content) {
  const path = join(here, "compressed", createHash("sha256").update(content).digest("hex"));
  mkdirSync(join(here, "compressed"), { recursive: true });
  if (!existsSync(path)) writeFileSync(path, brotliCompressSync(content));
  return readFileSync(path);
}
