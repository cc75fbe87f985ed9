//! Converts the parameters of operations to JSON Schema.

use serde_json::{Map, Value, json};

use crate::http::native::operations::{JSON, Kind, Parameter};

/// A reference to a component of `base.json`.
pub fn reference(section: &str, name: &str) -> Value {
    json!({ "$ref": format!("#/components/{section}/{name}") })
}

/// The schema of an object whose members are these parameters.
pub fn object(groups: &[&[Parameter]]) -> Value {
    let all = || groups.iter().copied().flatten();
    let property = |parameter: &Parameter| {
        let mut schema = of(&parameter.kind);
        schema["description"] = parameter.description.into();
        (parameter.name.to_owned(), schema)
    };
    let properties: Map<String, Value> = all().map(property).collect();
    let required: Vec<&str> =
        all().filter(|parameter| parameter.required).map(|parameter| parameter.name).collect();
    json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
}

/// A parameter of the query string.
pub fn in_url(parameter: &Parameter, example: Option<&Value>) -> Value {
    let mut value = json!({ "schema": of(&parameter.kind) });
    if let Some(example) = example {
        value["example"] = example.clone();
    }
    if matches!(parameter.kind, Kind::Entity | Kind::Value | Kind::Transaction | Kind::List(_)) {
        value = json!({ "content": { JSON: value } });
    }
    let mut described = json!({
        "name": parameter.name,
        "in": "query",
        "required": parameter.required,
        "description": parameter.description,
    });
    for (key, member) in value.as_object().into_iter().flatten() {
        described[key] = member.clone();
    }
    described
}

fn of(kind: &Kind) -> Value {
    match kind {
        Kind::Boolean => json!({ "type": "boolean" }),
        Kind::Integer { min, max } if *max > u64::from(u32::MAX) => {
            // JavaScript would round the maximum, which the format implies.
            json!({ "type": "integer", "format": "int64", "minimum": min })
        }
        Kind::Integer { min, max } => json!({ "type": "integer", "minimum": min, "maximum": max }),
        Kind::Text | Kind::Edn => json!({ "type": "string" }),
        Kind::Uuid => json!({ "type": "string", "format": "uuid" }),
        Kind::Choice(choices) => json!({ "type": "string", "enum": choices }),
        Kind::Instant => reference("schemas", "Instant"),
        Kind::Time => reference("schemas", "Time"),
        Kind::Position => reference("schemas", "Position"),
        Kind::Entity => reference("schemas", "Entity"),
        Kind::Value => reference("schemas", "Value"),
        Kind::Transaction => reference("schemas", "Transaction"),
        Kind::List(items) => json!({ "type": "array", "items": of(items) }),
    }
}
