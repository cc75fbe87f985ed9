//! Converts records to entity maps.

use std::borrow::Cow;
use std::sync::Arc;

use annals_edn::{Code, Edn, Error, Keyword, is_name};

use super::Plan;
use super::fields::{Field, Fields};
use super::links::LINK_HINT;
use super::types::type_flag;
use super::{exact, vectors};
use crate::names::Header;
use crate::record::{Datum, ID, NAME_TAG, Record, is_alias, is_declaration, plain_text};
use crate::schema::{Attribute, Type, Unique};
use crate::{Source, json};

impl Plan {
    /// The entity map of a record; `None` for one that describes an attribute or an alias.
    ///
    /// # Errors
    /// `WRONG_TYPE_FOR_ATTRIBUTE` for a value that its attribute does not accept.
    pub fn entity(&self, record: &Record) -> Result<Option<Edn>, Error> {
        self.entity_with(&self.fields, record)
    }

    pub(super) fn entity_with(&self, fields: &Fields, record: &Record) -> Result<Option<Edn>, Error> {
        if is_declaration(record) || is_alias(record) {
            return Ok(None);
        }
        let entity = self.map(fields, record)?;
        Ok(Some(match &self.composite {
            Some(composite) => composite.identify(entity),
            None => entity,
        }))
    }

    /// An attribute is nil if the record names it, but has no value for it.
    pub(super) fn map(&self, fields: &Fields, record: &Record) -> Result<Edn, Error> {
        let (mut entries, mut removed) = (Vec::<(Edn, Edn)>::with_capacity(record.len()), Vec::new());
        let has =
            |entries: &[(Edn, Edn)], ident| entries.iter().any(|(key, _)| key.as_keyword() == Some(ident));
        for (name, datum) in record {
            let field = match fields.get(name) {
                Some(None) => continue,
                Some(Some(field)) => {
                    if let Some(ident) = field.exact.as_ref().filter(|ident| !has(&entries, ident)) {
                        entries
                            .push((Edn::keyword(ident.shared().clone()), exact::text(field, name, record)));
                    }
                    if is_absent(&field.attribute, datum) {
                        removed.push(&field.attribute.ident);
                        continue;
                    }
                    Cow::Borrowed(field)
                }
                None if *datum == Datum::Null => continue,
                None => Cow::Owned(self.field_called(name)?),
            };
            let ident = &field.attribute.ident;
            if !field.may_round && field.attribute.value_type.rounds(datum, field.spelling) {
                return Err(rounded(&field.attribute, name, datum));
            }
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
        // Several columns can have one attribute.
        removed.sort_unstable();
        removed.dedup();
        removed.retain(|ident| ident.as_str() != ID && !has(&entries, ident));
        entries.extend(removed.into_iter().map(|ident| (Edn::keyword(ident.shared().clone()), Edn::nil())));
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
        let is_bytes = field.attribute.value_type == Type::Bytes;
        let listed = match datum {
            Datum::Cell(text) => json::list(text),
            // A Parquet list of lists arrives as a string.
            Datum::Text(text) if is_bytes && text.starts_with('[') => json::value(text),
            _ => None,
        };
        match listed.as_ref().unwrap_or(datum) {
            list @ Datum::Many(items) if is_bytes && vectors::is_vector(items) => {
                Ok(vec![self.single(field, list)?])
            }
            // A single tuple looks like several values, unless those are lists too.
            Datum::Many(items)
                if !is_tuple || items.iter().flatten().all(|item| matches!(item, Datum::Many(_))) =>
            {
                items.iter().flatten().map(|item| self.single(field, item)).collect()
            }
            _ => Ok(vec![self.single(field, datum)?]),
        }
    }

    fn single(&self, field: &Field, datum: &Datum) -> Result<Edn, Error> {
        // A foreign key is a value of the attribute that it refers to.
        let Attribute { ident, value_type, unique, .. } = field.target.as_ref().unwrap_or(&field.attribute);
        let value = match (value_type, datum) {
            (Type::Ref, _) => self.reference(field, datum)?,
            (Type::Bytes, _) => {
                vectors::read(ident, datum)?.or_else(|| value_type.read(datum, field.spelling))
            }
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
            let shown = shown(datum);
            let message = match datum {
                Datum::Many(_) if !matches!(value_type, Type::Tuple(_)) => {
                    format!("{ident} takes one value, not several")
                }
                _ => format!("{ident} takes {} {value_type}, not {shown}", article(value_type)),
            };
            let error = Error::new(Code::WrongTypeForAttribute, message).with("attribute", ident);
            if *value_type == Type::Ref {
                error.hint(LINK_HINT)
            } else if matches!(datum, Datum::Cell(_)) {
                error.hint(format!("correct it, or read such cells as empty with --null {shown}"))
            } else {
                error
            }
        })
    }

    /// Collects the keys that the file both has and links to.
    pub(super) fn find_own_keys(&mut self, source: &Source) {
        let fields = || self.fields.values().flatten();
        let is_linked = |key: &&Field| {
            key.attribute.unique == Some(Unique::Identity)
                && fields().any(|field| field.target.as_ref() == Some(&key.attribute))
        };
        if !fields().any(|field| is_linked(&field)) {
            return;
        }
        let key = |(name, datum): (Arc<str>, Datum)| {
            let field = self.fields.get(&name)?.as_ref().filter(is_linked)?;
            Some((field.attribute.ident.clone(), self.single(field, &datum).ok()?.to_string()))
        };
        self.own_keys = source.parsed().flat_map(|(_, record)| record).filter_map(key).collect();
    }

    /// A reference to the entity that has `key`. A lookup ref fails if there is none. A key of the same file becomes a
    /// map instead, which creates the entity if its record comes later.
    fn by_key(&self, target: &Keyword, key: Edn) -> Edn {
        let attribute = Edn::keyword(target.shared().clone());
        if !self.own_keys.is_empty() && self.own_keys.contains(&(target.clone(), key.to_string())) {
            Edn::map(vec![(attribute, key)])
        } else {
            Edn::vector(vec![attribute, key])
        }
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
            Some(text).filter(|text| text.starts_with('{')).and_then(json::value)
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

/// The error for a number in `column` that `attribute` cannot hold.
fn rounded(Attribute { ident, value_type, .. }: &Attribute, column: &str, datum: &Datum) -> Error {
    let message = format!("{ident} is a {value_type}, which cannot hold all digits of {}", shown(datum));
    let flag = type_flag(Header::read(column).name, &value_type.to_string());
    Error::new(Code::ValueOutOfRange, message)
        .with("attribute", ident)
        .hint(format!("{flag} rounds such numbers"))
}

/// Whether `datum` stands for no value. So does an empty list, for a tuple or a vector.
fn is_absent(attribute: &Attribute, datum: &Datum) -> bool {
    let is_one_list = matches!(attribute.value_type, Type::Bytes | Type::Tuple(_)) && !attribute.many;
    *datum == Datum::Null || (is_one_list && vectors::is_empty(datum))
}

fn article(value_type: &Type) -> &'static str {
    if matches!(value_type, Type::Instant | Type::Any) { "an" } else { "a" }
}

/// A value for a message.
fn shown(datum: &Datum) -> String {
    match datum {
        Datum::Cell(text) => format!("{:?}", text.trim()),
        Datum::Text(text) => format!("{text:?}"),
        Datum::Many(_) => "a list".into(),
        _ => plain_text(datum).unwrap_or_else(|| "an object".into()),
    }
}
