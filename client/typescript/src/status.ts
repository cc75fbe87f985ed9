/** The translation of failed gRPC calls. */
import { status, type ServiceError } from "@grpc/grpc-js";
import { AnnalsError, parseStatus, unreachable, type ErrorKind } from "./errors.js";

/** For statuses that come from gRPC itself or from a proxy. Any other means that the connection broke. */
const FOREIGN: Partial<Record<status, [ErrorKind, string]>> = {
  [status.DEADLINE_EXCEEDED]: ["interrupted", "DEADLINE_EXCEEDED"],
  [status.INVALID_ARGUMENT]: ["incorrect", "INVALID_ARGUMENT"],
  [status.UNAUTHENTICATED]: ["forbidden", "UNAUTHENTICATED"],
  [status.PERMISSION_DENIED]: ["forbidden", "ROLE_MISSING"],
  [status.UNIMPLEMENTED]: ["unsupported", "UNSUPPORTED"],
  [status.RESOURCE_EXHAUSTED]: ["busy", "MESSAGE_TOO_LARGE"],
  [status.OUT_OF_RANGE]: ["busy", "MESSAGE_TOO_LARGE"],
};

/** grpc-js reports only as text that a call found no connection, and which HTTP status an error page had. */
const NO_CONNECTION = /^(No connection established|Name resolution failed)|internal client error: .*alert (.*certificate|unknown ca)/;
const PERMANENT_PAGE = /HTTP status code (?!40[1348]|429)(4\d\d)/;

/** The trailer with the google.rpc.Status of a failure. */
export const STATUS_DETAILS = "grpc-status-details-bin";

/** Whether a failure comes from a server, and not from gRPC or a proxy. */
export function isFromAnnals(failure: ServiceError): boolean {
  return annalsError(failure, undefined) !== undefined;
}

/** Whether a failure shows that its call was never sent. One that comes from a proxy has headers. */
export function foundNoConnection({ details, metadata }: ServiceError): boolean {
  return !Object.keys(metadata.getMap()).length && NO_CONNECTION.test(details);
}

/** Translates the failure of a call to `endpoint`. */
export function fromStatus(failure: ServiceError, request: unknown, endpoint: string): AnnalsError {
  const error = annalsError(failure, request);
  if (error) return error;
  if (/certificate|alert unknown ca|alert decrypt/i.test(failure.details)) {
    const hint = "check ca, cert and key in the profile, and that the server's certificate has this host name";
    return new AnnalsError("forbidden", "UNAUTHENTICATED", `TLS with ${endpoint} failed: ${failure.details}`, { hint });
  }
  if (isMisparsedPage(failure)) return unreachable(endpoint, "a proxy responded with an error page");
  const [, page] = PERMANENT_PAGE.exec(failure.details) ?? [];
  const known = FOREIGN[page ? (page === "413" ? status.RESOURCE_EXHAUSTED : status.INVALID_ARGUMENT) : failure.code];
  return known ? new AnnalsError(...known, failure.details) : unreachable(endpoint, failure.details);
}

/** grpc-js takes the text of an error page with the HTTP status 200 for the length of a message. */
function isMisparsedPage({ details }: ServiceError): boolean {
  const [, length] = /^Received message larger than max \((\d+)/.exec(details) ?? [];
  const bytes = [24, 16, 8, 0].map((shift) => (Number(length) >>> shift) & 0xff);
  return /^[\s -~]{4}$/.test(String.fromCharCode(...bytes));
}

function annalsError({ metadata }: ServiceError, request: unknown): AnnalsError | undefined {
  const [encoded] = metadata.get(STATUS_DETAILS);
  return parseStatus(typeof encoded === "string" ? undefined : encoded, request);
}
