// Stands in for an identity provider. It signs a JWT for any demo account without a password, so use it only locally.
import { SignJWT, exportJWK, generateKeyPair } from "jose";
import accounts from "../accounts.json" with { type: "json" };

export const ISSUER = "https://task-board.invalid";
export const AUDIENCE = "annals";
const HEADER = { alg: "ES256", kid: "demo" };

const { publicKey, privateKey } = await generateKeyPair(HEADER.alg);

/** The keys with which Annals verifies the tokens. */
export const keySet = { keys: [{ ...(await exportJWK(publicKey)), ...HEADER }] };

/**
 * Handles `POST /token?user=NAME`.
 * @param {import("node:http").IncomingMessage} request
 * @param {import("node:http").ServerResponse} response
 */
export async function issueToken(request, response) {
  const user = new URLSearchParams(request.url?.split("?")[1]).get("user");
  const account = accounts.find((account) => account.user === user);
  if (!account) return response.writeHead(404).end("unknown account");
  const token = new SignJWT({ sub: account.user, team: account.team, iss: ISSUER, aud: AUDIENCE });
  response.end(await token.setProtectedHeader(HEADER).setExpirationTime("10m").sign(privateKey));
}
