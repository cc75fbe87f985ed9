//! The interface of earlier releases to [`Untyped`]. It leaves a value that cannot be resolved as it is.

use std::ops::Range;

use annals_db::identify::keyword;
use annals_db::{Attribute, Db};
use annals_edn::{Edn, Error};

use super::Untyped;
use super::input::components;
use crate::v1;

/// The former name of [`Untyped`].
#[derive(Clone, Copy)]
pub struct Numbers<'a> {
    db: Option<&'a Db>,
}

impl<'a> Numbers<'a> {
    /// See [`Untyped::of`].
    #[must_use]
    pub fn of(db: impl Into<Option<&'a Db>>) -> Numbers<'a> {
        Numbers { db: db.into() }
    }

    /// See [`Untyped::are_in`].
    #[must_use]
    pub fn are_in(form: &Edn) -> bool {
        Untyped::are_in(form)
    }

    /// See [`Untyped::in_forms`].
    pub fn in_forms(self, forms: &mut [Edn]) {
        Untyped::of(self.db).in_forms(forms).ok();
    }

    /// See [`Untyped::in_components`].
    pub fn in_components(self, forms: &mut [Edn], values: &Range<usize>) {
        Untyped::of(self.db).in_components(forms, attribute_position(self.db, forms.first()), values).ok();
    }

    /// See [`Untyped::in_lookup_ref`].
    pub fn in_reference(self, parts: &mut [Edn]) {
        Untyped::of(self.db).in_lookup_ref(parts).ok();
    }

    /// See [`Untyped::in_value`].
    pub fn in_value(self, attribute: Option<&Attribute>, form: &mut Edn) {
        Untyped::of(self.db).in_value(attribute, form).ok();
    }
}

/// As [`components`], where the attribute is the first or second component.
///
/// # Errors
/// If a value is invalid.
pub fn listed(db: &Db, given: &[v1::Value], values: &Range<usize>) -> Result<Vec<Edn>, Error> {
    let first = given.first().and_then(|value| crate::value::requested(value).ok());
    components(db, given, attribute_position(Some(db), first.as_ref()), values)
}

fn attribute_position(db: Option<&Db>, first: Option<&Edn>) -> usize {
    let named = db.zip(first.and_then(keyword));
    usize::from(named.is_none_or(|(db, ident)| db.schema().attribute_of(&ident).is_none()))
}
