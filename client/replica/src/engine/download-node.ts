/** Replaces download.ts in Node.js, where `fetch` cannot read files. */
import { readFile } from "node:fs/promises";
import { download as fetched } from "./download.js";

export async function download(url: string | URL): Promise<WebAssembly.Module> {
  if (/^https?:/.test(`${url}`)) return fetched(url);
  return WebAssembly.compile(await readFile(`${url}`.startsWith("file:") ? new URL(url) : url));
}
