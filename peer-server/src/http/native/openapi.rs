//! Generates the OpenAPI 3.1 document. Paths and parameters come from the table of operations; `openapi/base.json` has
//! the schemas that they refer to. A test compares the result with `docs/openapi.json`.

mod examples;
mod schemas;

use std::sync::LazyLock;

use annals_server::auth::routes::{Access, ScopeRule};
use http::Method;
use serde_json::{Map, Value, json};

use super::operations::{self, Action, DATABASE_INPUT, EDN, JSON, Operation};
use examples::Details;
use schemas::reference;

const BASE: &str = include_str!("openapi/base.json");

/// The document, as JSON.
pub fn document() -> &'static [u8] {
    static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", generate()));
    DOCUMENT.as_bytes()
}

fn generate() -> Value {
    let mut document: Value = serde_json::from_str(BASE).expect("base.json is valid");
    document["components"]["schemas"]["DatabaseInput"] = schemas::object(DATABASE_INPUT);
    for operation in operations::OPERATIONS {
        let Some(details) = Details::of(operation) else { continue };
        // A POST is the usual form of a read, so it comes first.
        for method in operation.methods.iter().rev() {
            document["paths"][operation.path][method.as_str().to_lowercase()] =
                describe(operation, method, &details);
        }
    }
    document
}

fn describe(operation: &Operation, method: &Method, details: &Details) -> Value {
    let is_alternative = method == Method::GET && operation.methods.len() > 1;
    let has_body = method == Method::POST || method == Method::PUT;
    let mut parameters = outside_the_table(operation, method, details);
    if !has_body {
        let all = operation.parameters.iter().copied().flatten();
        parameters
            .extend(all.map(|parameter| schemas::in_url(parameter, details.example.get(parameter.name))));
    }
    let mut described = json!({
        "operationId": format!("{}{}", operation.id, if is_alternative { "ByUrl" } else { "" }),
        "tags": [if is_alternative { "Cacheable reads" } else { details.tag }],
        "summary": operation.summary,
        "parameters": parameters,
    });
    match operation.route.access {
        Access::Needs(_) if operation.route.scope == ScopeRule::Own => {}
        Access::Needs(role) => {
            described["description"] = format!("Needs the role `{}`.", role.as_str()).into()
        }
        Access::Open => described["security"] = json!([]),
    }
    if has_body {
        described["requestBody"] = json!({
            "required": method == Method::POST,
            "content": {
                JSON: { "schema": schemas::object(operation.parameters), "example": details.example },
                EDN: { "schema": reference("schemas", "EdnMap"), "example": details.edn_example },
            },
        });
    }
    described["responses"] = responses(operation, method, details);
    described
}

/// The variables of the path, and the request headers.
fn outside_the_table(operation: &Operation, method: &Method, details: &Details) -> Vec<Value> {
    let variables =
        operation.path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
    let variable = |name: &str| match name {
        "database" => json!({
            "name": name,
            "in": "path",
            "required": true,
            "schema": reference("schemas", "DatabaseName"),
            "example": details.database,
        }),
        _ => reference("parameters", name),
    };
    let header = match operation.action {
        Action::Transact => Some("Idempotency-Key"),
        Action::Changes => Some("Last-Event-ID"),
        Action::Read(_) if method == Method::GET => Some("If-None-Match"),
        _ => None,
    };
    variables.map(variable).chain(header.map(|name| reference("parameters", name))).collect()
}

fn responses(operation: &Operation, method: &Method, details: &Details) -> Value {
    let media = |format: &&str| {
        let schema = if *format == JSON {
            reference("schemas", details.response)
        } else {
            json!({ "type": "string" })
        };
        ((*format).to_owned(), json!({ "schema": schema }))
    };
    let content: Map<String, Value> = operation.formats.iter().map(media).collect();
    let mut responses = json!({ "200": { "description": details.outcome, "content": content } });
    let mut shared = vec!["400", "401", "403", "404", "default"];
    match operation.action {
        Action::Read(_) => {
            let names = ["Annals-T", "Annals-Incarnation", "Annals-Position", "Annals-Next", "ETag"];
            let headers = names.map(|name| (name.to_owned(), reference("headers", name)));
            responses["200"]["headers"] = Value::Object(headers.into_iter().collect());
            shared.push("409");
            shared.extend((method == Method::GET).then_some("304"));
        }
        Action::Create => {
            responses["201"] = json!({ "description": "The database was created.", "content": content });
            shared.push("409");
        }
        Action::Transact | Action::Speculate => shared.push("409"),
        Action::Document => shared = vec!["default"],
        _ => {}
    }
    shared.sort_unstable();
    for status in shared {
        responses[status] = reference("responses", status);
    }
    responses
}
