//! Parses the index components of a request, and locates errors in them.

use std::ops::Range;

use annals_edn::{Edn, read_one};
use annals_peer::db::Db;
use annals_peer::db::components::NamedIndex;
use annals_wire::v1;

use super::places::{Texts, placed};
use crate::Result;
use crate::api::read::request::one_of;

/// The components of a request for datoms, given as text or as values.
///
/// # Errors
/// An invalid component, with its position.
pub fn of_index(db: &Db, request: &v1::DatomsRequest, index: NamedIndex) -> Result<(Vec<Edn>, Texts)> {
    let v1::DatomsRequest { components: given, component_values: typed, .. } = request;
    one_of("components", given, "component_values", typed)?;
    if typed.is_empty() {
        return texts_of("components", given);
    }
    let (attribute, values) = match (request.mode(), index) {
        (v1::DatomsMode::Range, _) => (0, 1..3),
        (_, NamedIndex::Avet) => (0, 1..2),
        (_, NamedIndex::Aevt) => (0, 2..3),
        (_, NamedIndex::Eavt) => (1, 2..3),
        (_, NamedIndex::Vaet) => (1, 0..0),
    };
    values_of(db, "component_values", typed, attribute, &values)
}

/// Parses components that are given as text.
///
/// # Errors
/// A syntax error, with the component's position.
pub(super) fn texts_of(field: &'static str, given: &[String]) -> Result<(Vec<Edn>, Texts)> {
    let texts = Texts::default().and("component", field, given.iter().map(|text| Some(text.as_str())));
    let read = |(at, text): (usize, &String)| match read_one(text) {
        Ok(form) => Ok(placed(form, at)),
        Err(error) => Err(texts.told_of(&error, at)),
    };
    let forms = given.iter().enumerate().map(read).collect::<Result<_>>()?;
    Ok((forms, texts))
}

/// Converts components that are given as values. Those at `values` are values of the one at `attribute`.
///
/// # Errors
/// An invalid value, with the component's position.
pub(super) fn values_of(
    db: &Db,
    field: &'static str,
    given: &[v1::Value],
    attribute: usize,
    values: &Range<usize>,
) -> Result<(Vec<Edn>, Texts)> {
    let texts = Texts::default().and("component", field, given.iter().map(|_| None));
    let forms = annals_wire::db::components(db, given, attribute, values)?;
    Ok((forms.into_iter().enumerate().map(|(at, form)| placed(form, at)).collect(), texts))
}
