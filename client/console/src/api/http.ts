// Requests to the public HTTP API (docs/http.md).
import { reportConnection, reportRejection, session } from "./session.ts";

/** Where an error is in a parameter, in UTF-8 bytes. */
interface Place {
  field: string;
  line?: number;
  column?: number;
  start_byte?: number;
  end_byte?: number;
}

interface ProblemBody {
  type?: string;
  code: string;
  detail: string;
  hint?: string;
  place?: Place;
  details?: Record<string, string>;
  request_id?: string;
}

/** An error of the API. Its status is 0 if no response arrived. */
export class Problem extends Error {
  constructor(
    readonly status: number,
    readonly body: ProblemBody,
  ) {
    super(body.detail);
  }

  /** Whether a server has sent it, and not a proxy or this page. */
  get isFromAnnals(): boolean {
    return this.body.type?.startsWith("urn:annals:error:") ?? false;
  }

  /** Whether another server, or the same one a moment later, may succeed. */
  get isTransient(): boolean {
    return [0, 502, 503, 504].includes(this.status);
  }

  /** Whether the server has judged the request itself, so that repeating it would not help. */
  get isDefinite(): boolean {
    return [400, 403, 404, 409, 413].includes(this.status);
  }
}

/** Whether a principal has cancelled the request, and not a failure. */
export const isCancelledByCaller = (error: unknown): error is Problem =>
  error instanceof Problem && error.body.code === "CANCELLED" && error.body.details?.["cancelled-by"] !== undefined;

export interface RequestOptions {
  method?: "PUT" | "DELETE";
  /** An object is sent as JSON, and a string as EDN. */
  body?: object | string;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** Whether its failure means that the server cannot be reached. That of a query can be a proxy's timeout. */
  isProbe?: boolean;
  /** Receives the error of each attempt, and can return the path of the next one. */
  onFailure?: (problem: Problem) => string | undefined;
}

/** The pauses before further attempts, which a load balancer can send to another server. */
const RETRY_PAUSES_MS = [100, 400];

/** The URL of a path below `/v1`. It is relative to the page, which a proxy can serve under a prefix. */
export const apiUrl = (path: string): string => new URL(`../v1/${path}`, location.href).href;

export const sleep = (milliseconds: number): Promise<void> => new Promise((wake) => setTimeout(wake, milliseconds));

export const request = <T>(path: string, options: RequestOptions = {}): Promise<T> =>
  withRetries(path, options, (response) => response.json() as Promise<T>);

/** The browser keeps a blob outside the page's memory, and on disk if it is large. */
export const requestBlob = (path: string, options: RequestOptions): Promise<Blob> =>
  withRetries(path, options, (response) => response.blob());

async function withRetries<T>(path: string, options: RequestOptions, read: (response: Response) => Promise<T>) {
  // A repeated deletion could hit a successor of the same name. Transactions have an idempotency key.
  const pauses = options.method === "DELETE" ? [] : [...RETRY_PAUSES_MS];
  // Another principal can sign in between two attempts.
  const { credential } = session();
  for (;;) {
    try {
      return await read(await send(path, credential, options));
    } catch (error) {
      options.signal?.throwIfAborted();
      const problem = error instanceof Problem ? error : unreachable(0);
      path = options.onFailure?.(problem) ?? path;
      const pause = problem.isTransient && problem.status !== 504 ? pauses.shift() : undefined;
      if (pause === undefined) {
        if (options.isProbe && problem.body.code === "DISCONNECTED") reportConnection(false);
        throw problem;
      }
      await sleep(pause);
    }
  }
}

async function send(path: string, credential: string, options: RequestOptions): Promise<Response> {
  const { method, body, headers, signal } = options;
  const isEdn = typeof body === "string";
  const response = await fetch(apiUrl(path), {
    method: method ?? (body ? "POST" : "GET"),
    body: isEdn ? body : JSON.stringify(body),
    headers: {
      ...(credential && { Authorization: `Bearer ${encodeHeader(credential)}` }),
      ...(body && { "Content-Type": isEdn ? "application/edn" : "application/json" }),
      ...headers,
    },
    signal,
  });
  const reported = response.ok ? undefined : await problemOf(response);
  if (!response.ok && !reported && response.status !== 401) throw unreachable(response.status);
  reportConnection(true);
  if (response.ok) return response;
  const problem = reported ?? new Problem(401, { code: "UNAUTHENTICATED", detail: "a proxy has rejected the request" });
  if (problem.status === 401 && credential === session().credential) reportRejection(problem.message);
  throw problem;
}

/** Returns the error in a response, unless a proxy has sent it. */
async function problemOf(response: Response): Promise<Problem | undefined> {
  if (!response.headers.get("Content-Type")?.startsWith("application/problem+json")) return undefined;
  const problem = new Problem(response.status, (await response.json()) as ProblemBody);
  return problem.isFromAnnals ? problem : undefined;
}

/** `fetch` throws for a character that no header can have. The server rejects this form with an explanation. */
const encodeHeader = (text: string): string => text.replace(/[^ -~]/g, "?");

function unreachable(status: number): Problem {
  if (status !== 0 && status < 502) {
    return new Problem(status, { code: `HTTP ${status}`, detail: "a proxy has rejected the request" });
  }
  const detail = status === 0 ? "the server did not respond" : `a proxy responded with status ${status}`;
  return new Problem(status, { code: "DISCONNECTED", detail });
}
