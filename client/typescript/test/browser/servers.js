// The servers of chromium.test.js: Annals with JWTs, and the web server of a page.
import { execFile, spawn } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readFile, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { join, resolve } from "node:path";
import { promisify } from "node:util";

export const TOKEN_SECONDS = 4;
const [ISSUER, AUDIENCE] = ["https://id.test", "annals"];
const { publicKey, privateKey } = generateKeyPairSync("ed25519");
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("ANNALS_")));

/** Runs a command against the server in the current directory, and returns its output. */
export async function annals(...args) {
  return (await promisify(execFile)(process.env.ANNALS, args, { env })).stdout;
}

/** Starts `annals dev` with its data in the current directory. */
export async function startAnnals(web = "127.0.0.1:0") {
  await writeFile("jwks.json", JSON.stringify({ keys: [{ ...publicKey.export({ format: "jwk" }), kid: "test" }] }));
  const settings = [`jwt.issuer=${ISSUER}`, `jwt.audience=${AUDIENCE}`, `jwt.jwks_file=${resolve("jwks.json")}`];
  settings.push("http.cors_origin_patterns=http://localhost:[0-9]+");
  const args = ["dev", "--listen", "127.0.0.1:0", "--web", web, ...settings.flatMap((setting) => ["--set", setting])];
  const child = spawn(process.env.ANNALS, args, { env });
  const closed = once(child, "close");
  let output = "";
  child.stderr.on("data", (text) => (output += text));
  await new Promise((ready, failed) => {
    child.stdout.on("data", (text) => (output += text).includes("annals is ready") && ready());
    closed.then(() => failed(new Error(output)), failed);
  });
  const [url] = JSON.parse(await readFile(".annals/web.json", "utf8")).urls;
  return { url, kill: () => child.kill("SIGKILL") && closed };
}

/** Serves a built page, and short-lived JWTs at /token. */
export async function servePage(directory) {
  const server = createServer(async (request, response) => {
    const { pathname, searchParams } = new URL(request.url, "http://page");
    if (pathname === "/token") return response.end(jwt(searchParams.get("user")));
    response.setHeader("content-type", pathname.endsWith(".js") ? "text/javascript" : "text/html");
    response.end(await readFile(join(directory, pathname === "/" ? "index.html" : pathname)).catch(() => ""));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return { url: `http://localhost:${server.address().port}`, close: () => server.close() };
}

function jwt(sub) {
  const claims = { iss: ISSUER, aud: AUDIENCE, sub, exp: Math.floor(Date.now() / 1000) + TOKEN_SECONDS };
  const parts = [{ alg: "EdDSA", kid: "test" }, claims].map((part) => Buffer.from(JSON.stringify(part)));
  const signed = parts.map((part) => part.toString("base64url")).join(".");
  return `${signed}.${sign(null, Buffer.from(signed), privateKey).toString("base64url")}`;
}
