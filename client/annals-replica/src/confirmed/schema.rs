//! Builds a database with the server's schema from the facts of its schema elements.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use annals_db::bootstrap::attr;
use annals_db::{Datom, Db, EntityId, Incarnation, Keyword, Options, Partition, T, TxBody, Value};
use annals_wire::v1::{FormerIdent, FormerIdents};

use super::facts::SCRATCH_COUNTER;
use crate::Result;

/// Facts by the idents of their attributes.
pub(super) type Named = Vec<(Keyword, Value)>;

/// A database that has only the schema elements among `entities`.
#[inline(never)]
pub(super) fn build(
    entities: &BTreeMap<u64, Named>,
    former: &FormerIdents,
    schema_on_read: bool,
) -> Result<Db> {
    let elements = || entities.iter().filter(|(e, _)| EntityId(**e).partition() == Partition::DB);
    let is_ident = |(name, _): &&(Keyword, Value)| name.as_str() == "db/ident";
    let idents = elements().flat_map(|(_, facts)| facts.iter().filter(is_ident));
    let idents = idents.filter_map(|(_, value)| keyword(value));
    let idents: BTreeSet<&str> = idents.chain(former.idents.iter().map(|it| it.ident.as_str())).collect();
    let mut db =
        Db::empty(Incarnation::REPLICA, Options { schema_on_write: !schema_on_read, keep_history: true });
    // An ident continues to resolve after its retraction.
    for added in [true, false].into_iter().filter(|_| !former.idents.is_empty()) {
        let datom = |FormerIdent { ident, entity }: &FormerIdent| Datom {
            e: EntityId(*entity),
            a: attr::IDENT,
            v: Value::Keyword(Keyword::new(ident.as_str())),
            t: T(0),
            added,
        };
        db = commit(&db, former.idents.iter().map(datom).collect())?.0;
    }
    // The second pass adds the facts whose attributes the first has defined.
    for _ in 0..2 {
        let mut datoms = Vec::new();
        for (e, (ident, value)) in
            elements().flat_map(|(e, facts)| facts.iter().map(|fact| (EntityId(*e), fact)))
        {
            let Some(a) = db.schema().attribute_of(ident).map(|attribute| attribute.id) else { continue };
            // A composite names its parts by the idents that they had then, which an earlier server does not send.
            let is_known = |slot: &Option<Value>| {
                slot.as_ref().and_then(keyword).is_some_and(|name| idents.contains(name))
            };
            let is_usable = match value {
                Value::Tuple(slots) if a == attr::TUPLE_ATTRS => slots.iter().all(is_known),
                _ => a != attr::EXCISE,
            };
            if is_usable && db.holds(e, a, &value.as_ref())?.is_none() {
                datoms.push(Datom { e, a, v: value.clone(), t: T(0), added: true });
            }
        }
        db = commit(&db, datoms)?.0;
    }
    Ok(db)
}

/// Applies `datoms`, which must not be redundant, as the next local transaction.
#[inline(never)]
pub(super) fn commit(db: &Db, mut datoms: Vec<Datom>) -> Result<(Db, Vec<Datom>)> {
    let t = T(db.basis().0 + 1);
    datoms.iter_mut().for_each(|datom| datom.t = t);
    let (client_id, next_counter, tempids) = (None, SCRATCH_COUNTER, Vec::new());
    let body = Arc::new(TxBody { t, instant: 0, client_id, request_hash: 0, next_counter, tempids, datoms });
    Ok((db.apply(&body)?, Arc::unwrap_or_clone(body).datoms))
}

fn keyword(value: &Value) -> Option<&str> {
    if let Value::Keyword(name) = value { Some(name.as_str()) } else { None }
}
