//! Conversion between query values and EDN. Lists become vectors. `#float`, `#uri` and `#bytes` denote stored types,
//! and `#regex` denotes a regular expression. Other tags are rejected.

use annals_db::{Value, ValueRef};
use annals_edn::{Code, Edn, Error, Node};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::Datum;
use crate::values::entity::id_map;

/// The tag of regular expressions.
const REGEX: &str = "regex";

impl Datum {
    /// Converts a form to a datum.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for an unsupported tag.
    pub fn from_edn(form: &Edn) -> Result<Datum, Error> {
        Ok(Datum::Value(match &form.node {
            Node::Nil => return Ok(Datum::Nil),
            Node::Char(char) => return Ok(Datum::Char(*char)),
            Node::List(items) | Node::Vector(items) => return Ok(Datum::vector(all(items)?)),
            Node::Set(items) => return Ok(Datum::set(all(items)?)),
            Node::Map(entries) => return map(entries),
            Node::Tagged(tag, inner)
                if tag.as_str() == REGEX
                    && let Node::Str(text) = &inner.node =>
            {
                return Ok(Datum::Regex(text.clone()));
            }
            Node::Bool(x) => Value::Boolean(*x),
            Node::Long(x) => Value::Long(*x),
            Node::BigInt(x) => Value::BigInt(x.clone()),
            Node::Double(x) => Value::Double(*x),
            Node::BigDec(x) => Value::BigDec(x.clone()),
            Node::Str(x) => Value::String(x.clone()),
            Node::Keyword(x) => Value::Keyword(x.clone()),
            Node::Symbol(x) => Value::Symbol(x.clone()),
            Node::Instant(x) => Value::Instant(*x),
            Node::Uuid(x) => Value::Uuid(*x),
            Node::Tagged(tag, inner) => tagged(tag.as_str(), inner).ok_or_else(|| {
                let message = format!("invalid or unsupported #{tag} value in a query");
                Error::new(Code::InvalidArgument, message).at(form.span)
            })?,
        }))
    }

    /// The form of a datum.
    #[must_use]
    pub fn to_edn(&self) -> Edn {
        let seq = |items: &[Datum]| items.iter().map(Datum::to_edn).collect();
        match self {
            Datum::Nil | Datum::Failed => Edn::nil(),
            Datum::Value(value) => value_to_edn(&value.as_ref()),
            Datum::Char(char) => Edn::new(Node::Char(*char)),
            Datum::Vector(items) => Edn::vector(seq(items)),
            Datum::Set(items) => Edn::set(seq(items)),
            Datum::Regex(text) => Edn::tagged(REGEX, Edn::string(text.clone())),
            Datum::Entity(entity) => id_map(entity.id()),
            Datum::Map(entries) => {
                Edn::map(entries.iter().map(|(key, value)| (key.to_edn(), value.to_edn())).collect())
            }
        }
    }
}

fn all(items: &[Edn]) -> Result<Vec<Datum>, Error> {
    items.iter().map(Datum::from_edn).collect()
}

fn map(entries: &[(Edn, Edn)]) -> Result<Datum, Error> {
    let pair = |(key, value): &(Edn, Edn)| Ok((Datum::from_edn(key)?, Datum::from_edn(value)?));
    Ok(Datum::map(entries.iter().map(pair).collect::<Result<_, Error>>()?))
}

fn tagged(tag: &str, inner: &Edn) -> Option<Value> {
    Some(match (tag, &inner.node) {
        ("float", Node::Double(x)) => Value::Float(*x as f32),
        ("float", Node::Long(x)) => Value::Float(*x as f32),
        ("uri", Node::Str(text)) => Value::Uri(text.clone()),
        ("bytes", Node::Str(text)) => Value::Bytes(STANDARD.decode(text.as_bytes()).ok()?.into()),
        _ => return None,
    })
}

/// The form of a stored value; a ref is its id.
#[inline]
#[must_use]
pub fn value_to_edn(value: &ValueRef<'_>) -> Edn {
    annals_db::form::form_ref(value)
}

/// Formats a datum for a message, truncating long values.
#[must_use]
pub fn show(datum: &Datum) -> String {
    annals_db::identify::show(&datum.to_edn())
}
