//! Converts one untyped value to a given type.

use std::sync::Arc;

use annals_db::identify::{free_literal, show};
use annals_db::{Attribute, ValueType};
use annals_edn::reader::parse_uuid;
use annals_edn::{Code, Edn, Error, Keyword, Node, Symbol, instant, is_name};
use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive};

use crate::value::decimal::Decimal;
use crate::value::untyped::{Literal, natural_number};
use crate::value::{bytes_node, check_symbol, float_node, uri_node, without_schema};

/// Converts `form` to the type of an attribute or of one of its tuple elements. A number that does not have that type
/// gets its natural one, which the engine then rejects or compares by value. So does anything inside a collection.
pub(super) fn resolve(target: Option<(&Attribute, ValueType)>, form: &mut Edn) -> Result<(), Error> {
    let node = match (target, Literal::of(&form.node)) {
        (Some((_, ty)), Some(Literal::Number(x))) => Ok(from_double(ty, x)),
        (Some((_, ValueType::String)), Some(Literal::Text(text))) => Ok(Node::Str(Arc::clone(text))),
        (Some((_, ty)), Some(Literal::Text(text))) => from_text(ty, text),
        (Some((_, ty)), Some(Literal::Decimal(literal))) => from_decimal(ty, literal),
        (None, Some(Literal::Decimal(literal))) => Decimal::parse(literal).map(|decimal| decimal.natural()),
        _ => {
            without_schema(form);
            return Ok(());
        }
    };
    form.node = node.map_err(|error| match target {
        Some((attribute, _)) => for_attribute(attribute, &error),
        None => error,
    })?;
    Ok(())
}

/// A value of another type as one of type `ty`, if it is a number or the usual spelling of one. A key that is only looked
/// up can also be an integer or a UUID that was stored as a string.
pub(super) fn converted(ty: ValueType, node: &Node, is_key: bool) -> Option<Node> {
    use ValueType::{BigDec, BigInt, Double, Float, Long, String};
    let is_whole = |x: f64| x.fract() == 0.0 && x.abs() < 2_f64.powi(53);
    match (ty, node) {
        (String, Node::Long(n)) if is_key => Some(Node::Str(n.to_string().into())),
        (String, Node::Uuid(_)) if is_key => Some(Node::Str(node.to_string().split('"').nth(1)?.into())),
        (String, _) if is_key && let Some(natural) = Literal::of(node).and_then(Literal::natural) => {
            converted(ty, &natural, is_key)
        }
        (String, _) => None,
        (_, Node::Str(text)) => from_text(ty, text).ok(),
        (Float | BigDec, Node::Double(x)) => Some(from_double(ty, *x)),
        (Long | BigInt, Node::Double(x)) if is_whole(*x) => Some(from_double(ty, *x)),
        (Double | Float | BigInt | BigDec, Node::Long(n)) => from_decimal(ty, &n.to_string()).ok(),
        (Long | Double | Float | BigDec, Node::BigInt(n)) => from_decimal(ty, &n.to_string()).ok(),
        (Double | Float, Node::BigDec(x)) => from_decimal(ty, &x.to_string()).ok(),
        (Long | BigInt, Node::BigDec(x)) if x.is_integer() => from_decimal(ty, &x.to_string()).ok(),
        _ => None,
    }
}

/// Rejects a finite number that a float attribute would store as infinity.
pub(super) fn check_float(attribute: &Attribute, node: &Node) -> Result<(), Error> {
    match (node, Literal::of(node)) {
        (&Node::Double(x), _) | (_, Some(Literal::Number(x)))
            if x.is_finite() && (x as f32).is_infinite() =>
        {
            let cause = Error::new(Code::ValueOutOfRange, format!("{x:e} is out of range for a float"));
            Err(for_attribute(attribute, &cause.hint("store numbers beyond 3.4e38 in a double attribute")))
        }
        _ => Ok(()),
    }
}

/// Rejects an end of a range that cannot be compared with the values of `attribute`.
pub(super) fn check_bound(attribute: Option<&Attribute>, form: &Edn) -> Result<(), Error> {
    use ValueType::{BigDec, BigInt, Double, Float, Long, Ref, Tuple};
    let is_number = |ty| matches!(ty, Long | BigInt | Float | Double | BigDec);
    match (
        attribute.and_then(|attribute| attribute.value_type),
        free_literal(form).map(|value| value.value_type()),
    ) {
        (Some(Ref | Tuple) | None, _) | (_, None) => Ok(()),
        (Some(ty), Some(given)) if ty == given || (is_number(ty) && is_number(given)) => Ok(()),
        (Some(ty), _) => Err(wrong_type(ty, form)),
    }
}

fn wrong_type(ty: ValueType, form: &Edn) -> Error {
    let shown = show(form);
    Error::new(Code::WrongTypeForAttribute, format!("expected {}, got {shown}", ty.name()))
        .with("value", shown)
        .with("expected", ty.name())
        .hint(notation(ty))
}

fn for_attribute(attribute: &Attribute, cause: &Error) -> Error {
    let message = format!("invalid value for {}: {}", attribute.ident, cause.message());
    let error = Error::new(cause.code(), message).with("attribute", &attribute.ident);
    let error = cause.details().iter().fold(error, |error, (name, value)| error.with(name.clone(), value));
    cause.hint_text().into_iter().fold(error, Error::hint)
}

/// Converts an untyped number to an entity id, if it is a whole number.
pub(super) fn resolve_id(form: &mut Edn) -> Result<(), Error> {
    if let Some(Literal::Decimal(literal)) = Literal::of(&form.node) {
        form.node = from_decimal(ValueType::Ref, literal)?;
    }
    without_schema(form);
    Ok(())
}

/// Parses a keyword whose colon is optional.
pub(super) fn keyword(text: &str) -> Option<Keyword> {
    let name = text.strip_prefix(':').unwrap_or(text);
    (is_name(name) && !name.starts_with(':')).then(|| Keyword::new(name))
}

fn from_double(ty: ValueType, x: f64) -> Node {
    match ty {
        ValueType::Double => Node::Double(x),
        ValueType::Float => float_node(x as f32),
        ValueType::BigInt
            if x.fract() == 0.0
                && let Some(x) = BigInt::from_f64(x) =>
        {
            Node::BigInt(Arc::new(x))
        }
        // The shortest decimal that identifies the double, not its exact value.
        ValueType::BigDec if let Ok(x) = x.to_string().parse::<BigDecimal>() => Node::BigDec(Arc::new(x)),
        _ => natural_number(x),
    }
}

fn from_decimal(ty: ValueType, literal: &str) -> Result<Node, Error> {
    let decimal = Decimal::parse(literal)?;
    let out_of_range = || {
        Error::new(Code::ValueOutOfRange, format!("{literal:.40} is out of range for a {}", ty.name()))
            .hint("store very large or very small numbers in a bigdec attribute")
    };
    Ok(match ty {
        ValueType::Double => Node::Double(decimal.nearest::<f64>().ok_or_else(out_of_range)?),
        ValueType::Float => float_node(decimal.nearest::<f32>().ok_or_else(out_of_range)?),
        ValueType::BigDec => decimal.bigdec(),
        ValueType::Long | ValueType::Ref | ValueType::BigInt => match decimal.integer() {
            Some(Node::Long(long)) if ty == ValueType::BigInt => Node::BigInt(Arc::new(long.into())),
            integer => integer.unwrap_or_else(|| decimal.natural()),
        },
        _ => decimal.natural(),
    })
}

fn from_text(ty: ValueType, given: &str) -> Result<Node, Error> {
    let text = given.trim_ascii();
    let node = match ty {
        ValueType::Uri => Some(uri_node(given)),
        ValueType::Boolean => text.to_ascii_lowercase().parse().ok().map(Node::Bool),
        ValueType::Keyword => keyword(text).map(Node::Keyword),
        ValueType::Symbol => {
            let name = text.strip_prefix(':').unwrap_or(text);
            check_symbol(name).ok().map(|()| Node::Symbol(Symbol::new(name)))
        }
        ValueType::Instant => parse_instant(text).map(Node::Instant),
        ValueType::Uuid => parse_any_uuid(text).map(|bits| Node::Uuid(bits.into())),
        ValueType::Bytes => {
            let digits = text.trim_end_matches('=');
            let bytes = STANDARD_NO_PAD.decode(digits).or_else(|_| URL_SAFE_NO_PAD.decode(digits));
            bytes.ok().map(|bytes| bytes_node(&bytes))
        }
        ValueType::Double | ValueType::Float if let Some(x) = non_finite(text) => Some(from_double(ty, x)),
        ValueType::Long | ValueType::BigInt | ValueType::BigDec | ValueType::Double | ValueType::Float => {
            match from_decimal(ty, text) {
                Err(error) if error.code() == Code::ValueOutOfRange => return Err(error),
                number => number.ok(),
            }
        }
        ValueType::String | ValueType::Ref | ValueType::Tuple => None,
    };
    node.ok_or_else(|| wrong_type(ty, &Edn::string(given)))
}

/// Like PostgreSQL, this also accepts braces, and digits without hyphens.
fn parse_any_uuid(text: &str) -> Option<u128> {
    let text = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    let is_bare = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_bare { u128::from_str_radix(text, 16).ok() } else { parse_uuid(text) }
}

fn non_finite(text: &str) -> Option<f64> {
    match text {
        "NaN" => Some(f64::NAN),
        "Infinity" => Some(f64::INFINITY),
        "-Infinity" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Unlike `#inst`, RFC 3339 also allows lower case, and a space between the date and the time.
fn parse_instant(text: &str) -> Option<i64> {
    instant::parse(text).or_else(|_| instant::parse(&text.to_ascii_uppercase().replacen(' ', "T", 1))).ok()
}

pub(super) fn notation(ty: ValueType) -> &'static str {
    match ty {
        ValueType::Boolean => "write true or false",
        ValueType::Keyword | ValueType::Symbol => "write a name without spaces, such as color/red",
        ValueType::Instant => "write an existing date or time, such as 2026-01-31 or 2026-01-31T12:00:00Z",
        ValueType::Uuid => "write 32 hexadecimal digits in groups of 8-4-4-4-12",
        ValueType::Bytes => "encode the bytes in base64",
        ValueType::String => "write a string",
        ValueType::Long | ValueType::BigInt | ValueType::Ref => {
            "write digits with an optional sign, such as -42"
        }
        ValueType::Double | ValueType::Float => {
            "write a number such as 1.5 or 2e10, NaN, Infinity or -Infinity"
        }
        ValueType::BigDec => "write a number such as 12.50",
        _ => "write a tuple as a list of its elements",
    }
}
