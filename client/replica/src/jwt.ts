/** The contents of tokens. */
import { base64Decode } from "@bufbuild/protobuf/wire";
import type { Value } from "annalsdb/browser";

/** Returns the claims of a JWT, without verifying it. */
export function claimsOf(token: string): Record<string, Value> | undefined {
  try {
    const claims = JSON.parse(new TextDecoder().decode(base64Decode(token.split(".")[1])));
    return typeof claims === "object" && claims ? claims : undefined;
  } catch {
    return undefined;
  }
}
