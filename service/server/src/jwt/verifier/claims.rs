//! Converts the JSON claims of a token to EDN, for grants and policies.
//!
//! A claim that cannot be represented exactly is left out. That fails closed: a missing claim matches no grant, and makes
//! a predicate false.

use std::collections::BTreeMap;

use annals_edn::{Edn, Error, Node};
use serde_json::{Map, Value};

use super::missing_claim;
use crate::auth::Claims;

/// The limit that OpenID Connect sets for `sub`.
const MAX_SUBJECT_BYTES: usize = 255;
/// Bounds the work of flattening, which repeats the name of an object for each of its members.
const MAX_CLAIM_NAME_BYTES: usize = 256;
/// A double of this magnitude can be a rounded integer, such as the id of another tenant.
const INEXACT_DOUBLE: f64 = (1u64 << 53) as f64;

/// The claims by name. The members of nested objects have names such as `realm_access.roles`.
pub(super) fn convert(payload: &Map<String, Value>) -> Claims {
    let mut claims = BTreeMap::new();
    flatten("", payload, &mut claims);
    claims.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}

/// The value of the claim `name`, which identifies the principal.
pub(super) fn subject(claims: &Claims, name: &str) -> Result<String, Error> {
    let subject = match claims.iter().find(|(known, _)| known == name).map(|(_, value)| &value.node) {
        Some(Node::Str(text)) => text.to_string(),
        Some(Node::Long(number)) => number.to_string(),
        _ => String::new(),
    };
    if (1..=MAX_SUBJECT_BYTES).contains(&subject.len()) && !subject.contains(char::is_control) {
        return Ok(subject);
    }
    Err(missing_claim("claims", name)
        .hint(format!("it must be a string of 1 to {MAX_SUBJECT_BYTES} bytes without control characters")))
}

fn flatten(prefix: &str, object: &Map<String, Value>, claims: &mut BTreeMap<String, Option<Edn>>) {
    for (member, value) in
        object.iter().filter(|(member, _)| prefix.len() + member.len() <= MAX_CLAIM_NAME_BYTES)
    {
        let name = format!("{prefix}{member}");
        let converted = match value {
            Value::Object(inner) => {
                flatten(&format!("{name}."), inner, claims);
                continue;
            }
            Value::Array(items) => Some(Edn::vector(items.iter().filter_map(scalar).collect())),
            value => scalar(value),
        };
        // `{"a.b": 1, "a": {"b": 2}}` has one name twice. Users may control one of the two, so neither counts.
        claims.entry(name).and_modify(|known| *known = None).or_insert(converted);
    }
}

fn scalar(value: &Value) -> Option<Edn> {
    match value {
        Value::Bool(value) => Some(Edn::bool(*value)),
        Value::String(text) => Some(Edn::string(text.as_str())),
        Value::Number(number) => {
            let double = || number.as_f64().filter(|value| value.abs() < INEXACT_DOUBLE).map(Edn::double);
            number.as_i64().map(Edn::long).or_else(double)
        }
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
