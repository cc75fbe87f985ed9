//! Converts records on one of several threads.

use std::sync::Arc;

use annals_edn::{Edn, Error, Keyword};

use super::Plan;
use super::fields::{Field, Fields};
use crate::record::Record;
use crate::schema::{Attribute, Type, Unique};
use crate::source::{Records, Source};

/// Converts records as [`Plan::entity`] does. It has its own copies of the idents, because threads that shared them would
/// contend for their reference counts.
pub struct Converter<'p> {
    plan: &'p Plan,
    fields: Fields,
}

impl<'p> Converter<'p> {
    /// A converter of whole records.
    #[must_use]
    pub fn new(plan: &'p Plan) -> Converter<'p> {
        Converter { plan, fields: copied(&plan.fields) }
    }

    /// A converter of the key columns alone. Returns `None` if other columns can identify or describe entities too.
    #[must_use]
    pub fn of_keys(plan: &'p Plan) -> Option<Converter<'p>> {
        let is_plain = |field: &Field| {
            let is_built_in = field.attribute.ident.namespace().is_some_and(|it| it.starts_with("db"));
            let value_type = &field.target.as_ref().unwrap_or(&field.attribute).value_type;
            !is_built_in && !matches!(value_type, Type::Ref | Type::Tuple(_) | Type::Any)
        };
        if !plan.own_keys.is_empty() || !plan.fields.values().flatten().all(is_plain) {
            return None;
        }
        let is_key = |it: &Attribute| it.unique == Some(Unique::Identity) || plan.is_in_composite(&it.ident);
        let mut fields = copied(&plan.fields);
        fields.values_mut().for_each(|field| drop(field.take_if(|field| !is_key(&field.attribute))));
        Some(Converter { plan, fields })
    }

    /// A reader of `source` that may omit the columns which this converter ignores.
    #[must_use]
    pub fn records<'s>(&self, source: &'s Source) -> Records<'s> {
        let is_converted = |fields: &Fields, name: &str| fields.get(name).is_some_and(Option::is_some);
        source.records_without(|name| {
            is_converted(&self.plan.fields, name) && !is_converted(&self.fields, name)
        })
    }

    /// See [`Plan::entity`].
    ///
    /// # Errors
    /// As [`Plan::entity`].
    pub fn entity(&self, record: &Record) -> Result<Option<Edn>, Error> {
        self.plan.entity_with(&self.fields, record)
    }
}

fn copied(fields: &Fields) -> Fields {
    let attribute = |it: &Attribute| Attribute { ident: Keyword::new(it.ident.as_str()), ..it.clone() };
    let field = |it: &Field| Field {
        attribute: attribute(&it.attribute),
        inner: copied(&it.inner),
        target: it.target.as_ref().map(attribute),
        exact: it.exact.as_ref().map(|exact| Keyword::new(exact.as_str())),
        ..*it
    };
    fields.iter().map(|(name, it)| (Arc::clone(name), it.as_ref().map(field))).collect()
}
