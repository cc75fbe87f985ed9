//! The argument vector of a call, and the conversion of its elements to request values.
//!
//! A configuration among the arguments contains the token, so errors name the type of an argument and never quote it.

use annals_edn::{Code, Edn, Error, Node};
use annals_formats::edn;
use annals_wire::error_location::in_field;
use annals_wire::v1;
use annals_wire::value::{literal, untyped_literal, untyped_text, without_schema};

use super::format::Format;
use super::functions::Function;
use super::pointers::{DATOM_TAG, ENTITY_TAG};
use crate::Result;

/// The arguments that have not been used yet.
pub struct Arguments {
    function: &'static str,
    rest: std::vec::IntoIter<Edn>,
    /// How the strings among the values are typed.
    pub strings: Strings,
}

/// How a string is interpreted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Strings {
    /// A string.
    Literal,
    /// A value of the type that its attribute or its position requires, as in JSON.
    Untyped,
}

impl Arguments {
    /// Parses the arguments of `function`.
    pub fn decode(function: &'static str, format: Format, bytes: &[u8]) -> Result<Arguments> {
        let strings = if format == Format::Json { Strings::Untyped } else { Strings::Literal };
        let mut arguments = Arguments { function, rest: Vec::new().into_iter(), strings };
        if !bytes.is_empty() {
            let items = items(format.decode(bytes)?, "a vector of arguments");
            arguments.rest = items.map_err(|error| arguments.with_usage(error))?.into_iter();
        }
        Ok(arguments)
    }

    /// The next argument, which is described as `what`.
    pub fn take(&mut self, what: &str) -> Result<Edn> {
        let Some(form) = self.rest.next() else {
            let message = format!("{} requires {what}", self.function);
            return Err(self.with_usage(Error::new(Code::InvalidArgument, message)));
        };
        Ok(form)
    }

    /// All remaining arguments.
    pub fn take_rest(&mut self) -> Vec<Edn> {
        self.rest.by_ref().collect()
    }

    /// Whether all arguments have been used.
    pub fn is_empty(&self) -> bool {
        self.rest.len() == 0
    }

    /// Rejects unused arguments.
    pub fn finish(&self) -> Result<()> {
        if self.is_empty() {
            return Ok(());
        }
        let message = format!("too many arguments for {}", self.function);
        Err(self.with_usage(Error::new(Code::InvalidArgument, message)))
    }

    fn with_usage(&self, error: Error) -> Error {
        let usage = Function::named(self.function).map_or("", |function| function.arguments);
        error.hint(format!("send {usage}"))
    }
}

impl Strings {
    /// Converts a form to a request value.
    pub fn value(self, mut form: Edn) -> Result<v1::Value> {
        self.prepare(&mut form)?;
        Ok(literal(&form))
    }

    /// Replaces entities with their ids, and datoms with vectors. The readers limit the depth.
    fn prepare(self, form: &mut Edn) -> Result<()> {
        match &mut form.node {
            Node::Str(text) if self == Strings::Untyped => *form = untyped_text(text),
            Node::List(items) | Node::Vector(items) | Node::Set(items) => {
                items.iter_mut().try_for_each(|item| self.prepare(item))?;
            }
            Node::Map(entries) => entries.iter_mut().try_for_each(|(_, value)| self.prepare(value))?,
            Node::Tagged(tag, inner) if tag.namespace() == Some("datahike") => {
                *form = match tag.as_str() {
                    DATOM_TAG => std::mem::replace(&mut **inner, Edn::nil()),
                    ENTITY_TAG => remove(inner, "eid").unwrap_or_else(Edn::nil),
                    _ => {
                        return Err(Error::new(
                            Code::InvalidArgument,
                            format!("#{tag} cannot be used as a value"),
                        ));
                    }
                };
                self.prepare(form)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Parses a string as EDN, which is how JSON clients abbreviate data. Also returns how its strings are typed.
    pub fn or_edn(self, form: Edn, field: &str) -> Result<(Edn, Strings)> {
        let Some(text) = form.as_str() else { return Ok((form, self)) };
        let parsed = edn::read(text).map_err(|error| in_field(error, field, Some(text)))?;
        Ok((parsed, Strings::Literal))
    }
}

/// The EDN text of a query or a pull pattern that is given as text or as data.
pub fn text_of(mut form: Edn) -> String {
    without_schema(&mut form);
    form.as_str().map_or_else(|| form.to_string(), str::to_owned)
}

/// The elements of a vector, a list or a set. Nil has none.
pub fn items(form: Edn, what: &str) -> Result<Vec<Edn>> {
    match form.node {
        Node::Nil => Ok(Vec::new()),
        Node::List(items) | Node::Vector(items) | Node::Set(items) => Ok(items),
        _ => Err(expected(what, &form)),
    }
}

/// Removes an entry from a map, and returns its value unless that is nil.
pub fn remove(map: &mut Edn, key: &str) -> Option<Edn> {
    let Node::Map(entries) = &mut map.node else { return None };
    let at = entries.iter().position(|(found, _)| is_keyword(found, key))?;
    Some(entries.remove(at).1).filter(|value| !value.is_nil())
}

/// Whether a form is the keyword with this name.
pub fn is_keyword(form: &Edn, name: &str) -> bool {
    form.as_keyword().is_some_and(|keyword| keyword.as_str() == name)
}

/// The name of a keyword, or of a string that JSON uses in its place.
pub fn name_of(form: &Edn) -> Option<&str> {
    match &form.node {
        Node::Keyword(keyword) => Some(keyword.as_str()),
        Node::Str(text) => Some(text.trim_start_matches(':')),
        _ => None,
    }
}

/// An integer in any format.
pub fn integer(form: &Edn) -> Option<i64> {
    form.as_long().or_else(|| untyped_literal(form)?.parse().ok())
}

/// The error for an argument of the wrong type.
pub fn expected(what: &str, found: &Edn) -> Error {
    let kind = if untyped_literal(found).is_some() { "a number" } else { found.kind_name() };
    Error::new(Code::InvalidArgument, format!("expected {what}, but got {kind}"))
}
