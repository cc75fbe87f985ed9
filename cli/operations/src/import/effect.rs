//! What a record does to the database.

use annals_edn::{Edn, Keyword};

/// What a record does to the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It describes a new entity.
    Creates,
    /// Its key identifies an existing entity.
    Updates,
    /// An earlier record has its key.
    Merges,
    /// It declares an attribute or a constraint.
    Declares,
}

/// The attributes for which an entity map has a value, with their values.
pub fn entries(form: &Edn) -> impl Iterator<Item = (&Keyword, &Edn)> {
    let stated = form.as_map().unwrap_or_default().iter().filter(|(_, value)| !value.is_nil());
    stated.filter_map(|(key, value)| Some((key.as_keyword()?, value)))
}
