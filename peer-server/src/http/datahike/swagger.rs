//! The Swagger 2.0 document, which is generated from the route table, and the page that shows it.

use annals_server::auth::routes::{Access, Lifetime, Route, ScopeRule};
use annals_server::front_end::Response;
use serde_json::{Map, Value, json};

use super::format::Format;
use super::functions::{FUNCTIONS, Function};
use crate::http::buffering::whole;
use crate::http::swagger_ui;

/// The route of the document, the page and its files.
pub static ROUTE: Route =
    Route::http("datahike/swagger", Access::Open, ScopeRule::Cluster, Lifetime::Bounded);

const TITLE: &str = "Datahike's HTTP API on Annals";

/// Whether a path within the API belongs to the documentation.
pub fn serves(name: &str) -> bool {
    matches!(name, "" | "swagger" | "swagger.json") || name.starts_with("swagger/")
}

/// The response for such a path, if it exists.
pub fn respond(prefix: &str, name: &str) -> Option<Response> {
    match name {
        "" | "swagger" | "swagger/" => {
            Some(swagger_ui::page(TITLE, &format!("{prefix}/swagger.json"), &format!("{prefix}/swagger")))
        }
        "swagger.json" => Some(whole("application/json", document(prefix).to_string().into_bytes())),
        _ => swagger_ui::asset(name.strip_prefix("swagger/")?),
    }
}

fn document(prefix: &str) -> Value {
    let paths: Map<String, Value> =
        FUNCTIONS.iter().map(|function| (format!("/{}", function.name), operations(function))).collect();
    let formats = Format::ALL.map(Format::media_type);
    json!({
        "swagger": "2.0",
        "info": {
            "title": TITLE,
            "version": env!("CARGO_PKG_VERSION"),
            "description": "A request is the vector of a function's arguments. \
                A browser cannot send a body with GET, so use POST on this page.",
        },
        "basePath": if prefix.is_empty() { "/" } else { prefix },
        "consumes": formats,
        "produces": formats,
        "securityDefinitions": {"token": {"type": "apiKey", "in": "header", "name": "token"}},
        "security": [{"token": []}],
        "paths": paths,
        "definitions": {"Error": {
            "type": "object",
            "required": ["msg", "ex-data"],
            "properties": {"msg": {"type": "string"}, "ex-data": {"type": "object"}},
        }},
    })
}

fn operations(function: &Function) -> Value {
    let body = |required: bool| {
        json!({
            "name": "arguments", "in": "body", "required": required, "description": function.arguments,
            "schema": {"type": "array", "items": {}},
        })
    };
    if !function.is_read {
        return json!({"post": operation(function, function.name, json!([body(true)]))});
    }
    let in_url = json!([
        body(false),
        {"name": "args", "in": "query", "type": "string", "description": "The arguments in base64url, instead of a body"},
        {"name": "f", "in": "query", "type": "string", "enum": Format::ALL.map(Format::name), "description": "The format of args"},
        {"name": "args-id", "in": "query", "type": "string", "description": "A hash of the body, for HTTP caches"},
    ]);
    json!({
        "get": operation(function, function.name, in_url),
        "post": operation(function, &format!("{}-by-post", function.name), json!([body(true)])),
    })
}

fn operation(function: &Function, id: &str, parameters: Value) -> Value {
    json!({
        "operationId": id,
        "tags": ["API"],
        "summary": function.summary,
        "parameters": parameters,
        "responses": {
            "200": {"description": "The result", "schema": {}},
            "default": {"description": "An error", "schema": {"$ref": "#/definitions/Error"}},
        },
    })
}
