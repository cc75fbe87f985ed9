//! Validates the declarations of checked references, apart from the data.

use annals_edn::{Code, Error};

use super::{built_in, named};
use crate::Result;
use crate::datoms::datom::Datom;
use crate::datoms::value::Value;
use crate::schema::references::{OnDelete, reference_property};
use crate::schema::{Attribute, Schema};

/// Checks one datom of a transaction that leads from the schema `before` to `after`.
///
/// # Errors
/// `INVALID_INSTALL_ATTRIBUTE`, `INVALID_ALTER_ATTRIBUTE`.
pub(super) fn check(before: &Schema, after: &Schema, datom: &Datom) -> Result<()> {
    let own = datom.e.as_attr().and_then(|a| after.attribute(a));
    if datom.e.as_attr().is_some_and(|a| before.reference_properties().contains(&Some(a))) {
        return Err(built_in(before, datom.e));
    }
    if let Some(property) = after.ident(datom.e).and_then(reference_property)
        && own.is_none_or(|own| **own != Attribute { id: own.id, ..property.clone() })
    {
        let message = format!("{} is installed by its first use, and cannot be defined", property.ident);
        return Err(Error::new(Code::InvalidInstallAttribute, message).with("attribute", &property.ident));
    }
    let [target, on_delete] = after.reference_properties().map(|property| property == Some(datom.a));
    let (Value::Keyword(value), true) = (&datom.v, datom.added && (target || on_delete)) else {
        return Ok(());
    };
    let why = match own {
        Some(own) if own.is_ref() && !super::is_built_in(datom.e) => match target {
            true if after.reference_target(value).is_none() => "that is neither an attribute nor :db/id",
            false if OnDelete::of(value).is_none() => "the valid values are :remove, :reject and :cascade",
            _ => return Ok(()),
        },
        _ => "only a user-defined ref attribute can be checked",
    };
    let (name, property) = (named(after, datom.e), named(after, datom.a.entity()));
    let is_new = datom.e.as_attr().is_none_or(|a| before.attribute(a).is_none());
    let code = if is_new { Code::InvalidInstallAttribute } else { Code::InvalidAlterAttribute };
    Err(Error::new(code, format!("{name} cannot have {property} {value}: {why}")).with("attribute", name))
}
