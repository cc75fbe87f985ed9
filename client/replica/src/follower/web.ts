/** Fetches the files of a store from a web server. */
import { AnnalsError } from "annalsdb/browser";

/** As many as a browser opens to one HTTP/1.1 server, so that no request waits out its deadline in a queue. */
const CONCURRENT_REQUESTS = 6;
/** A segment has at most 64 MiB. A tail file can be larger, because it is base64. */
const MAX_FILE_BYTES = 256 << 20;

/** A file of the store. It has no content if the server does not have it. */
export interface FetchedFile {
  name: string;
  content?: Uint8Array;
}

/** The files below one URL. Its query, which may be an access token, is sent with every request and is in no message. */
export class WebStore {
  readonly #base: URL;
  readonly #requests = new Set<AbortController>();
  #closed = false;

  constructor(url: string | URL, private readonly timeoutMs: number) {
    const page = globalThis.location?.href;
    const base = URL.canParse(url, page) ? new URL(url, page) : undefined;
    if (!base || !/^https?:$/.test(base.protocol) || base.username || base.password) {
      const hint = "pass the URL of the directory that contains the file 'listing', such as https://example.org/annals";
      throw new AnnalsError("incorrect", "INVALID_ARGUMENT", "a store needs an HTTP URL without a user or password", { hint });
    }
    this.#base = base;
  }

  async fetch(names: readonly string[]): Promise<FetchedFile[]> {
    const [waiting, files] = [[...names], [] as FetchedFile[]];
    const work = async () => {
      for (let name; (name = waiting.pop()) !== undefined; ) files.push({ name, content: await this.#get(name) });
    };
    try {
      await Promise.all(Array.from({ length: CONCURRENT_REQUESTS }, work));
      return files;
    } finally {
      waiting.length = 0;
      this.#abort();
    }
  }

  close(): void {
    this.#closed = true;
    this.#abort();
  }

  #abort(): void {
    for (const request of this.#requests) request.abort();
  }

  async #get(name: string): Promise<Uint8Array | undefined> {
    const url = new URL(this.#base);
    url.pathname = `${url.pathname.replace(/\/+$/, "")}/${name}`;
    const request = new AbortController();
    const timer = setTimeout(() => request.abort(new Error(`no response within ${this.timeoutMs} ms`)), this.timeoutMs);
    this.#requests.add(request);
    if (this.#closed) request.abort();
    try {
      // Only segments are immutable. Any other file may have been replaced, or created since a cached 404.
      const cache = name.startsWith("seg/") ? "default" : "no-cache";
      const response = await fetch(url, { cache, credentials: "omit", referrerPolicy: "no-referrer", signal: request.signal });
      if (response.ok) return await bodyOf(response);
      await response.body?.cancel();
      // A bucket that cannot be listed responds with 403 for a missing file.
      if (response.status === 404 || response.status === 403) return undefined;
      throw new Error(`the status is ${response.status}`);
    } catch (cause) {
      const message = `cannot fetch ${url.origin}${url.pathname}: ${(cause as Error).message}`;
      const hint = "check the URL; a store on another origin must send the header Access-Control-Allow-Origin";
      throw Object.assign(new AnnalsError("unavailable", "UNREACHABLE", message, { hint }), { cause });
    } finally {
      clearTimeout(timer);
      this.#requests.delete(request);
    }
  }
}

async function bodyOf(response: Response): Promise<Uint8Array> {
  let length = 0;
  const limited = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, output) {
      if ((length += chunk.length) > MAX_FILE_BYTES) throw new Error(`it is larger than ${MAX_FILE_BYTES} bytes`);
      output.enqueue(chunk);
    },
  });
  return new Uint8Array(await new Response(response.body?.pipeThrough(limited)).arrayBuffer());
}
