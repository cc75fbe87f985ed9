//! Converts between the suite's JSON encoding of values and [`Edn`].

use annals_edn::read_one;
use annals_wire::value::{from_edn, to_edn};
use annalsdb::v1;
use annalsdb::v1::value::Kind;
use annalsdb::{Edn, Node};
use serde_json::{Value, json};
use uuid::Uuid;

/// A value as the EDN text that the client takes.
pub fn edn_text(value: &Value) -> String {
    value["edn"].as_str().map_or_else(|| from_json(value).to_string(), str::to_owned)
}

pub fn from_json(value: &Value) -> Edn {
    let (kind, inner) = match value {
        Value::Bool(value) => return Edn::bool(*value),
        Value::String(text) => return Edn::string(text.as_str()),
        Value::Array(items) => return Edn::vector(items.iter().map(from_json).collect()),
        Value::Object(object) => object.iter().next().expect("a value has one key"),
        _ => return Edn::nil(),
    };
    let text = inner.as_str().unwrap_or_default();
    match kind.as_str() {
        "long" => Edn::long(text.parse().expect("a long")),
        "bigint" => Edn::bigint(text.parse().expect("an integer")),
        "double" => Edn::double(text.parse().expect("a double")),
        "float" => Edn::tagged("float", Edn::double(text.parse().expect("a float"))),
        "bigdec" => Edn::bigdec(text.parse().expect("a decimal")),
        "instant" => Edn::instant(text.parse().expect("milliseconds")),
        "uuid" => Edn::uuid(Uuid::parse_str(text).expect("a UUID").as_u128()),
        "uri" => Edn::tagged("uri", Edn::string(text)),
        "bytes" => bytes(text),
        "keyword" => Edn::keyword(text),
        "symbol" => Edn::symbol(text),
        "map" => Edn::map(items(inner).iter().map(entry).collect()),
        "edn" => read_one(text).expect("valid EDN"),
        _ => panic!("unknown value {value}"),
    }
}

pub fn to_json(form: &Edn) -> Value {
    let all = |items: &[Edn]| items.iter().map(to_json).collect::<Value>();
    match &form.node {
        Node::Nil => Value::Null,
        Node::Bool(value) => json!(value),
        Node::Str(text) => json!(**text),
        Node::Char(value) => json!({"char": value}),
        Node::Long(value) => json!({"long": value.to_string()}),
        Node::BigInt(value) => json!({"bigint": value.to_string()}),
        Node::Double(value) => json!({"double": float_text(*value)}),
        Node::BigDec(_) => json!({"bigdec": form.to_string().trim_end_matches('M')}),
        Node::Keyword(name) => json!({"keyword": name.as_str()}),
        Node::Symbol(name) => json!({"symbol": name.as_str()}),
        Node::Instant(millis) => json!({"instant": millis.to_string()}),
        Node::Uuid(id) => json!({"uuid": Uuid::from_u128(id.bits()).to_string()}),
        Node::List(items) | Node::Vector(items) => all(items),
        Node::Set(items) => json!({"set": all(items)}),
        Node::Map(entries) => {
            json!({"map": entries.iter().map(|(key, value)| json!([to_json(key), to_json(value)])).collect::<Value>()})
        }
        Node::Tagged(tag, inner) => match from_edn(form).kind {
            Some(Kind::FloatValue(value)) => json!({"float": float_text(value.into())}),
            Some(Kind::UriValue(uri)) => json!({"uri": uri}),
            Some(Kind::BytesValue(bytes)) => json!({"bytes": format!("{bytes:x}")}),
            _ => json!({"tagged": [tag.as_str(), to_json(inner)]}),
        },
    }
}

pub fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

/// The elements of an array, or none for a missing field.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn entry(pair: &Value) -> (Edn, Edn) {
    (pair[0].as_str().map_or_else(|| from_json(&pair[0]), Edn::keyword), from_json(&pair[1]))
}

fn bytes(hex: &str) -> Edn {
    let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hexadecimal digits");
    let kind = Kind::BytesValue((0..hex.len()).step_by(2).map(byte).collect());
    to_edn(&v1::Value { kind: Some(kind) }).expect("bytes are a value")
}

fn float_text(value: f64) -> String {
    format!("{value:?}").replace("inf", "Infinity")
}
