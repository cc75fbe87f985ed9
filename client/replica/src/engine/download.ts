/** Fetches and compiles a WebAssembly module. */

const TIMEOUT_MS = 300_000;

export async function download(url: string | URL): Promise<WebAssembly.Module> {
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (!response.ok) throw new Error(`${url} responded with the status ${response.status}`);
  const type = response.headers.get("content-type");
  // Streaming requires this exact type, which not every web server sets.
  if (type === "application/wasm") return WebAssembly.compileStreaming(response);
  return WebAssembly.compile(await response.arrayBuffer()).catch((error) => {
    // The server of a single-page application answers every unknown path with the page.
    throw type?.startsWith("text/html") ? new Error(`${url} responded with an HTML page, so the file is not there`) : error;
  });
}
