// The API server that zero-cache calls to resolve queries and to run mutators. It verifies the user's JWT.
//
// usage: node api.mjs PORT POSTGRES_URL PUBLIC_JWK
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { mustGetMutator, mustGetQuery } from "@rocicorp/zero";
import { handleMutateRequest, handleQueryRequest } from "@rocicorp/zero/server";
import { zeroPostgresJS } from "@rocicorp/zero/server/adapters/postgresjs";
import { importJWK, jwtVerify } from "jose";
import { mutators, queries, schema } from "./application.mjs";

const [port, url, jwk] = process.argv.slice(2);
const key = await importJWK(JSON.parse(jwk), "EdDSA");
const dbProvider = zeroPostgresJS(schema, url);

async function respond(request) {
  const { pathname, searchParams } = new URL(request.url, "http://127.0.0.1");
  const body = await json(request);
  const { payload } = await jwtVerify(request.headers.authorization.replace("Bearer ", ""), key);
  const ctx = { user: payload.sub };
  const common = { query: searchParams, body, userID: payload.sub, logLevel: "error" };
  if (pathname === "/query") {
    const handler = (name, args) => mustGetQuery(queries, name).fn({ args, ctx });
    return handleQueryRequest({ ...common, schema, handler });
  }
  const handler = (transact) => transact((tx, name, args) => mustGetMutator(mutators, name).fn({ tx, args, ctx }));
  return handleMutateRequest({ ...common, dbProvider, handler });
}

createServer(async (request, response) => {
  const body = JSON.stringify(await respond(request));
  response.writeHead(200, { "content-type": "application/json" }).end(body);
}).listen(Number(port), "127.0.0.1");
