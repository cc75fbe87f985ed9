//! What each type of PostgreSQL becomes. A type that is not listed here becomes a string, and is reported.

use crate::catalog::Column;
use crate::value::{Form, Scalar};

/// A column of the type `declared`. `base` is the built-in type of its values or their elements, `enum`, or empty.
pub(super) fn column(declared: &str, base: &str, is_array: bool) -> Column {
    let unknown = format!("the type {declared} is stored as its text, and compares as a string");
    let (scalar, caveat) = match base {
        "bool" => (Scalar::Boolean, ""),
        "int2" | "int4" | "int8" | "oid" => (Scalar::Long, ""),
        "float4" | "float8" => (Scalar::Double, ""),
        "numeric" | "money" => (Scalar::Bigdec, ""),
        "date" | "timestamp" | "timestamptz" => (Scalar::Instant, ""),
        "uuid" => (Scalar::Uuid, ""),
        "bytea" => (Scalar::Bytes, ""),
        "text" | "varchar" | "name" | "char" => (Scalar::Text, ""),
        "bpchar" => (Scalar::Text, "trailing blanks are removed, because PostgreSQL ignores them"),
        "json" | "jsonb" => (Scalar::Text, "JSON is stored as a string"),
        "citext" => (Scalar::Text, "comparisons become case-sensitive"),
        "enum" => (Scalar::Text, "the enum is stored as a string, without its order and its list of values"),
        _ => (Scalar::Text, unknown.as_str()),
    };
    let cast = match (base, is_array) {
        ("money", false) => "::numeric",
        ("money", true) => "::numeric[]",
        ("bpchar", false) => "::text",
        ("bpchar", true) => "::text[]",
        _ => "",
    };
    let mut forms = vec![form(scalar, is_array), form(Scalar::Text, false)];
    forms.dedup();
    Column {
        declared: declared.to_owned(),
        wrapper: ["", cast],
        forms,
        is_limited: declared.contains('('),
        caveats: Vec::from_iter((!caveat.is_empty()).then(|| caveat.to_owned())),
        may_name_large_objects: base == "oid" && !is_array,
        ..Column::default()
    }
}

pub(super) fn form(scalar: Scalar, is_array: bool) -> Form {
    Form { scalar, is_array, parses_text: true, is_chosen: false, zone: Default::default() }
}
