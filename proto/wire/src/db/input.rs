//! Converts structured client input to the forms that the engine accepts. Nothing is printed and parsed again, so the
//! contents of a string are never interpreted as EDN.

use std::ops::Range;

use annals_db::{Db, EntityId};
use annals_edn::{Code, Edn, Error, read_one};

use super::Untyped;
use crate::rows::{Cell, Rows};
use crate::v1;
use crate::v1::entity_ref::Ref;
use crate::v1::transaction_data::Data;
use crate::value::{check_keyword, check_symbol, invalid, is_literal, requested};

/// Converts transaction data to a form. The schema of `db` determines the types of untyped values.
///
/// # Errors
/// If the EDN text or a value is invalid. Errors in text have a span.
pub fn tx_data(db: &Db, given: &v1::TransactionData) -> Result<Edn, Error> {
    match &given.data {
        Some(Data::Edn(text)) => read_one(text),
        Some(Data::Forms(forms)) => {
            let read = |(at, form)| requested(form).map_err(|error| error.with("form", at));
            let resolver = Untyped::of(db).converting(!forms.values.iter().any(is_literal));
            let mut forms = forms.values.iter().enumerate().map(read).collect::<Result<Vec<Edn>, Error>>()?;
            resolver.in_forms(&mut forms)?;
            Ok(Edn::vector(forms))
        }
        Some(Data::Transaction(_)) | None => {
            Err(Error::new(Code::InvalidArgument, "transaction data is missing or in an unsupported format")
                .hint("set the edn or forms field of TransactionData"))
        }
    }
}

/// Converts an entity identifier to a form.
///
/// # Errors
/// If the EDN text or the value of a lookup ref is invalid. Errors in text have a span.
pub fn entity(db: &Db, given: &v1::EntityRef) -> Result<Edn, Error> {
    match &given.r#ref {
        Some(Ref::Id(id)) if *id <= EntityId::MAX.0 => Ok(Edn::long(id.cast_signed())),
        Some(Ref::Id(id)) => {
            Err(Error::new(Code::InvalidEntityId, format!("{id} exceeds the maximum entity id")))
        }
        Some(Ref::Ident(name)) if let Some(e) = Untyped::of(db).spelled_id(name) => {
            Ok(Edn::long(e.as_long()))
        }
        Some(Ref::Ident(name)) => check_keyword(name).map(|()| Edn::keyword(name.as_str())),
        Some(Ref::Lookup(v1::LookupRef { attribute, value })) => {
            check_keyword(attribute)?;
            let value = value.as_ref().ok_or_else(|| invalid("lookup ref", "missing value"))?;
            let mut parts = vec![Edn::keyword(attribute.as_str()), requested(value)?];
            Untyped::of(db).converting(!is_literal(value)).in_lookup_ref(&mut parts)?;
            Ok(Edn::vector(parts))
        }
        Some(Ref::Edn(text)) => read_one(text),
        None => Err(invalid("entity reference", "no identifier is set")),
    }
}

/// Converts index components, or the start position of an index scan, to forms. The component at `attribute` is an
/// attribute, and those in the range `values` are its values.
///
/// # Errors
/// If a value is invalid.
pub fn components(
    db: &Db,
    given: &[v1::Value],
    attribute: usize,
    values: &Range<usize>,
) -> Result<Vec<Edn>, Error> {
    let read = |(at, value)| requested(value).map_err(|error| error.with("component", at + 1));
    let mut forms = given.iter().enumerate().map(read).collect::<Result<Vec<Edn>, Error>>()?;
    Untyped::of(db).converting(!given.iter().any(is_literal)).in_components(&mut forms, attribute, values)?;
    Ok(forms)
}

/// Converts rows to a vector of vectors or, if `collection` is set, to a vector of the values in their only column.
///
/// # Errors
/// If a column or a value is invalid.
pub fn rows(chunk: &v1::Chunk, collection: bool) -> Result<Edn, Error> {
    let rows = Rows::new(chunk)?;
    if rows.width() == 0 && !rows.is_empty() {
        return Err(invalid("chunk of rows", "no columns"));
    }
    if collection && rows.width() > 1 {
        let message = format!("the input has {} columns, but the query binds one", rows.width());
        return Err(Error::new(Code::ArgsMismatch, message));
    }
    let row = |at| match collection {
        true => cell(&rows, at, 0),
        false => {
            (0..rows.width()).map(|column| cell(&rows, at, column)).collect::<Result<_, _>>().map(Edn::vector)
        }
    };
    (0..rows.len()).map(row).collect::<Result<_, _>>().map(Edn::vector)
}

fn cell(rows: &Rows<'_>, row: usize, column: usize) -> Result<Edn, Error> {
    let given = rows.cell(row, column);
    match given {
        Cell::Value(value) => return requested(value),
        // A short text can spell a number of any length.
        Cell::BigInt(_) | Cell::BigDec(_) => return requested(&given.to_value()),
        Cell::Keyword(text) => check_keyword(text)?,
        Cell::Symbol(text) => check_symbol(text)?,
        _ => {}
    }
    rows.edn(row, column)
}
