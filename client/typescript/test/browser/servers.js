// The servers of chromium.test.js: Annals with JWTs, and the web server of a page.
import { generateKeyPairSync, sign } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { resolve } from "node:path";
import { serveFiles, startDev } from "./launcher.mjs";

export const TOKEN_SECONDS = 4;
const [ISSUER, AUDIENCE] = ["https://id.test", "annals"];
const { publicKey, privateKey } = generateKeyPairSync("ed25519");

/** Starts `annals dev` with its data in the current directory. */
export async function startAnnals(web = "127.0.0.1:0") {
  await writeFile("jwks.json", JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "test" }] }));
  const settings = [`jwt.issuer=${ISSUER}`, `jwt.audience=${AUDIENCE}`, `jwt.jwks_file=${resolve("jwks.json")}`];
  settings.push("http.cors_origin_patterns=http://localhost:[0-9]+");
  return startDev(".annals", "--web", web, ...settings.flatMap((setting) => ["--set", setting]));
}

/** Serves a built page, and short-lived JWTs at /token. */
export async function servePage(directory) {
  const { port, close } = await serveFiles(directory, (response, { pathname, searchParams }, content) => {
    if (pathname === "/token") return response.end(jwt(searchParams.get("user")));
    response.setHeader("content-type", pathname.endsWith(".js") ? "text/javascript" : "text/html");
    response.end(content);
  });
  return { url: `http://localhost:${port}`, close };
}

function jwt(sub) {
  const claims = { iss: ISSUER, aud: AUDIENCE, sub, exp: Math.floor(Date.now() / 1000) + TOKEN_SECONDS };
  const parts = [{ alg: "EdDSA", kid: "test" }, claims].map((part) => Buffer.from(JSON.stringify(part)));
  const signed = parts.map((part) => part.toString("base64url")).join(".");
  return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
}
