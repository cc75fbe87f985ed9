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

/** The trailer with the google.rpc.Status of a failure. */
export const STATUS_DETAILS = "grpc-status-details-bin";

/** Whether a failure comes from a server, and not from gRPC or a proxy. */
export function isFromAnnals(failure: ServiceError): boolean {
  return failure.metadata.get(STATUS_DETAILS).length > 0;
}

/** Translates the failure of a call to `endpoint`. */
export function fromStatus(failure: ServiceError, request: unknown, endpoint: string): AnnalsError {
  const [encoded] = failure.metadata.get(STATUS_DETAILS);
  const error = parseStatus(typeof encoded === "string" ? undefined : encoded, request);
  if (error) return error;
  if (/certificate|alert unknown ca|alert decrypt/i.test(failure.details)) {
    const hint = "check ca, cert and key in the profile, and that the server's certificate has this host name";
    return new AnnalsError("forbidden", "UNAUTHENTICATED", `TLS with ${endpoint} failed: ${failure.details}`, { hint });
  }
  const known = FOREIGN[failure.code];
  return known ? new AnnalsError(...known, failure.details) : unreachable(endpoint, failure.details);
}
