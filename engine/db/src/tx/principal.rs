//! Records who wrote a transaction, in databases that have installed the attribute `:annals/principal`.
//!
//! The record can be trusted because only this module writes it. An ident keeps resolving after it is renamed or
//! retracted, so recording cannot be turned off.

use std::sync::{Arc, LazyLock};

use annals_edn::{Code, Error, Keyword};

use crate::Result;
use crate::database::{Actor, Db};
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::value::{Value, ValueType};
use crate::schema::{Cardinality, Schema};
use crate::tx::op::Resolved;

static IDENT: LazyLock<Keyword> = LazyLock::new(|| Keyword::new("annals/principal"));

/// The principal that is recorded on transaction `t`, if any.
///
/// # Errors
/// If the store fails.
pub fn recorded_principal(db: &Db, t: T) -> Result<Option<Arc<str>>> {
    let Some(a) = attribute(db.schema()) else { return Ok(None) };
    Ok(match db.values(EntityId::of_tx(t), a)?.pop() {
        Some((Value::String(principal), _)) => Some(principal),
        _ => None,
    })
}

/// The attribute, if it is installed.
pub(super) fn attribute(schema: &Schema) -> Option<AttrId> {
    schema.attribute_of(&IDENT).map(|attribute| attribute.id)
}

/// Rejects a stated fact that sets, changes or retracts the principal of a transaction.
pub(super) fn check_stated(db: &Db, a: AttrId, resolved: &Resolved) -> Result<()> {
    let stated = resolved.facts.iter().find(|fact| fact.a == a && fact.e.partition() == Partition::TX);
    let Some(fact) = stated else { return Ok(()) };
    let error =
        Error::new(Code::PolicyDenied, "the :annals/principal of a transaction cannot be set or changed")
            .with("attribute", &*IDENT)
            .hint("remove the fact; the database records the principal itself");
    Err(resolved.paths.placed(db, error, fact.place, Some(a)))
}

/// Adds the principal of transaction `t` to `datoms`, keeping them sorted.
pub(super) fn record(a: AttrId, actor: &Actor, t: T, datoms: &mut Vec<Datom>) {
    let e = EntityId::of_tx(t);
    let at = datoms.partition_point(|datom| (datom.e, datom.a) < (e, a));
    datoms.insert(at, Datom { e, a, v: Value::String(actor.principal.clone()), t, added: true });
}

/// Whether `ident` is `:annals/principal`.
pub(super) fn is_ident(ident: &Keyword) -> bool {
    *ident == *IDENT
}

/// Checks that the attribute, if `schema` has the ident, accepts the principal of every transaction.
pub(super) fn check_definition(schema: &Schema) -> Result<()> {
    let fits = schema.attribute_of(&IDENT).is_some_and(|attribute| {
        let is_string = attribute.value_type == Some(ValueType::String);
        is_string && attribute.cardinality == Cardinality::One && attribute.unique.is_none()
    });
    if fits || schema.entid(&IDENT).is_none() {
        return Ok(());
    }
    let message = ":annals/principal must be a string attribute of cardinality one that is not unique";
    Err(Error::new(Code::InvalidInstallAttribute, message).with("attribute", &*IDENT))
}
