// Decides whether the error of a write is a rejection. The rule is in docs/contract.md, under "Unknown outcomes".
import { Problem, request, type RequestOptions } from "./http.ts";
import type { Report } from "./types.ts";

/** How a write is repeated after an unanswered attempt. */
interface Resend {
  path: string;
  /** Whether an earlier call has made such an attempt. */
  isDue: boolean;
}

export const isUnknownOutcome = (error: unknown): boolean =>
  error instanceof Problem && error.body.code === "UNKNOWN_OUTCOME";

/** Commits a transaction. `isResent` means that an earlier call with this id may have committed it. */
export async function transact(path: string, body: object, id: string, isResent: boolean): Promise<Report> {
  const options = { body, headers: { "Idempotency-Key": id } };
  const report = await write<Report | null>(path, options, { path: `${path}&resent`, isDue: isResent });
  if (typeof report?.t !== "number") throw unknownOutcome(200, { code: "", detail: "the response is not a report" });
  return report;
}

/** Sends a request that changes something. It fails with UNKNOWN_OUTCOME unless no attempt can take effect. */
export async function write<T>(path: string, options: RequestOptions, resend?: Resend): Promise<T> {
  let inDoubt = resend?.isDue ?? false;
  const currentPath = () => (inDoubt && resend ? resend.path : path);
  const onFailure = (problem: Problem) => {
    inDoubt ||= isUnanswered(problem);
    return currentPath();
  };
  try {
    return await request<T>(currentPath(), { ...options, onFailure });
  } catch (error) {
    const { status, body } = error as Problem;
    throw inDoubt && body.details?.final !== "true" ? unknownOutcome(status, body) : error;
  }
}

function isUnanswered({ isFromAnnals, body: { code, details } }: Problem): boolean {
  if (!isFromAnnals || code === "UNKNOWN_OUTCOME" || code === "DEADLINE_EXCEEDED") return true;
  return code === "CANCELLED" && details?.["cancelled-by"] === undefined;
}

function unknownOutcome(status: number, { code, detail, request_id }: Problem["body"]): Problem {
  const reason = code && code !== "UNKNOWN_OUTCOME" ? `${code}: ${detail}` : detail;
  return new Problem(status, {
    code: "UNKNOWN_OUTCOME",
    detail: `the write may have been committed: ${reason}`,
    request_id,
  });
}
