//! Converts records to entity maps.

use std::borrow::Cow;

use super::links::LINK_HINT;
use super::{
    Attribute, Datum, Edn, Error, Field, Fields, ID, NAME_TAG, Plan, Record, Type, is_alias, is_declaration,
};
use crate::source::json_value;
use annals_edn::{Code, is_name};

impl Plan {
    /// The entity map of a record; `None` for one that describes an attribute or an alias.
    ///
    /// # Errors
    /// `WRONG_TYPE_FOR_ATTRIBUTE` for a value that its attribute does not accept.
    pub fn entity(&self, record: &Record) -> Result<Option<Edn>, Error> {
        if is_declaration(record) || is_alias(record) {
            return Ok(None);
        }
        let entity = self.map(&self.fields, record)?;
        Ok(Some(match &self.composite {
            Some(composite) => composite.identify(entity),
            None => entity,
        }))
    }

    pub(super) fn map(&self, fields: &Fields, record: &Record) -> Result<Edn, Error> {
        let mut entries: Vec<(Edn, Edn)> = Vec::with_capacity(record.len());
        for (name, datum) in record {
            let field = match fields.get(name) {
                Some(None) => continue,
                Some(Some(field)) => Cow::Borrowed(field),
                None => Cow::Owned(self.field_called(name)?),
            };
            let ident = &field.attribute.ident;
            if !field.attribute.many {
                entries.push((Edn::keyword(ident.shared().clone()), self.single(&field, datum)?));
                continue;
            }
            let values = self.several(&field, datum)?;
            match entries.iter_mut().find(|(key, _)| key.as_keyword() == Some(ident)) {
                Some((_, Edn { node: annals_edn::Node::List(found), .. })) => found.extend(values),
                _ => entries.push((Edn::keyword(ident.shared().clone()), Edn::list(values))),
            }
        }
        Ok(Edn::map(entries))
    }

    /// The field of an attribute that only one record names, inside a reference.
    fn field_called(&self, name: &str) -> Result<Field, Error> {
        let name = name.strip_prefix(':').unwrap_or(name);
        let id = Attribute::id();
        let known = if name == ID { Some(&id) } else { self.schema.get(name) };
        let attribute = known.cloned().ok_or_else(|| {
            Error::new(Code::NotAnEntity, format!("unknown attribute {name:?}"))
                .hint("identify the entity by a unique attribute: {\"person/email\": \"ann@example.org\"}")
        })?;
        Ok(Field::of(attribute))
    }

    /// A cell of a cardinality-many column holds one value, or several as a JSON array.
    fn several(&self, field: &Field, datum: &Datum) -> Result<Vec<Edn>, Error> {
        let is_tuple = matches!(field.attribute.value_type, Type::Tuple(_));
        let listed = match datum {
            Datum::Cell(text) if text.trim_start().starts_with('[') => json_value(text),
            _ => None,
        };
        match listed.as_ref().unwrap_or(datum) {
            // A single tuple looks like several values, unless those are lists too.
            Datum::Many(items)
                if !is_tuple || items.iter().flatten().all(|item| matches!(item, Datum::Many(_))) =>
            {
                items.iter().flatten().map(|item| self.single(field, item)).collect()
            }
            _ => Ok(vec![self.single(field, datum)?]),
        }
    }

    pub(super) fn single(&self, field: &Field, datum: &Datum) -> Result<Edn, Error> {
        // A foreign key is a value of the attribute that it refers to.
        let Attribute { ident, value_type, unique, .. } = field.target.as_ref().unwrap_or(&field.attribute);
        let value = match (value_type, datum) {
            (Type::Ref, _) => self.reference(field, datum)?,
            // Padding does not make a different key.
            (Type::String, Datum::Cell(text)) if unique.is_some() || self.is_in_composite(ident) => {
                Some(Edn::string(text.trim()))
            }
            (simple, _) => simple.read(datum, field.spelling),
        };
        let value = match field.target {
            Some(_) => value.map(|key| self.by_key(ident, key)),
            None => value,
        };
        value.ok_or_else(|| {
            let (shown, is_cell) = shown(datum);
            let message = match datum {
                Datum::Many(_) if !matches!(value_type, Type::Tuple(_)) => {
                    format!("{ident} takes one value, not several")
                }
                _ => format!("{ident} takes {} {value_type}, not {shown}", article(value_type)),
            };
            let error = Error::new(Code::WrongTypeForAttribute, message).with("attribute", ident);
            if *value_type == Type::Ref {
                error.hint(LINK_HINT)
            } else if is_cell {
                error.hint(format!("correct it, or skip such cells with --null {shown}"))
            } else {
                error
            }
        })
    }

    /// Converts a reference: an id, an ident, a file-local name, or a map that identifies or describes the entity.
    fn reference(&self, field: &Field, datum: &Datum) -> Result<Option<Edn>, Error> {
        let text = match datum {
            Datum::Long(id) => return Ok(Some(Edn::long(*id))),
            Datum::Record(record) => return self.referred(field, record).map(Some),
            Datum::Cell(text) => text.trim(),
            Datum::Text(text) => text.as_str(),
            _ => return Ok(None),
        };
        if let Some(Datum::Record(record)) =
            Some(text).filter(|text| text.starts_with('{')).and_then(json_value)
        {
            return self.referred(field, &record).map(Some);
        }
        if let Ok(id) = text.parse::<i64>() {
            return Ok(Some(Edn::long(id)));
        }
        if field.attribute.ident.as_str() == ID {
            return Ok(Some(Edn::tagged(NAME_TAG, Edn::string(text))));
        }
        Ok(Some(text.strip_prefix(':').unwrap_or(text)).filter(|text| is_name(text)).map(Edn::keyword))
    }

    fn referred(&self, field: &Field, record: &Record) -> Result<Edn, Error> {
        let map = self.map(&field.inner, record)?;
        match map.as_map() {
            Some([(key, id)]) if key.as_keyword().is_some_and(|key| key.as_str() == ID) => Ok(id.clone()),
            _ => Ok(map),
        }
    }
}

fn article(value_type: &Type) -> &'static str {
    if matches!(value_type, Type::Instant | Type::Any) { "an" } else { "a" }
}

/// A value for a message, and whether it is a cell of a table.
fn shown(datum: &Datum) -> (String, bool) {
    match datum {
        Datum::Cell(text) => (format!("{:?}", text.trim()), true),
        Datum::Text(text) => (format!("{text:?}"), false),
        Datum::Long(value) => (value.to_string(), false),
        Datum::Double(value) => (value.to_string(), false),
        Datum::Bool(value) => (value.to_string(), false),
        Datum::Many(_) => ("a list".into(), false),
        Datum::Record(_) => ("an object".into(), false),
    }
}
