//! Derives the members of a composite identity that a transaction asserts for an entity which does not have it.
//!
//! A composite is computed from its members, so asserting only the tuple would create an entity without its key.

use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::Db;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::value::Value;
use crate::tx::ahead::each;
use crate::tx::op::ResolvedFact;
use crate::tx::settle::members;

/// Adds to `facts` the members that `identities`, the assertions of composite identities, imply. A member that the
/// transaction states keeps that value. An identity has no effect if no fact is about its entity or refers to it.
///
/// # Errors
/// Store errors.
pub(super) fn derive(db: &Db, identities: &[ResolvedFact], facts: &mut Vec<ResolvedFact>) -> Result<()> {
    if identities.is_empty() {
        return Ok(());
    }
    let named: FxHashSet<EntityId> = identities.iter().map(|identity| identity.e).collect();
    let stated: FxHashSet<(EntityId, AttrId)> =
        facts.iter().filter(|fact| named.contains(&fact.e)).map(|fact| (fact.e, fact.a)).collect();
    let used: FxHashSet<EntityId> = (facts.iter().filter(|fact| fact.added).chain(identities))
        .flat_map(|fact| references(&fact.v))
        .chain(facts.iter().filter(|fact| fact.added).map(|fact| fact.e))
        .filter(|e| named.contains(e))
        .collect();
    let derive = |ResolvedFact { e, a, v, place, .. }: &ResolvedFact,
                  facts: &mut Vec<ResolvedFact>|
     -> Result<()> {
        let Value::Tuple(slots) = v else { return Ok(()) };
        let mut unstated = members(db.schema(), *a)
            .iter()
            .zip(slots.iter())
            .filter(|(a, _)| !stated.contains(&(*e, **a)))
            .peekable();
        if unstated.peek().is_none() || db.values(*e, *a)?.iter().any(|(current, _)| current.identical(v)) {
            return Ok(());
        }
        for (a, slot) in unstated {
            let fact = |v, added| ResolvedFact { e: *e, a: *a, v, added, place: *place };
            match slot {
                Some(value) => facts.push(fact(value.clone(), true)),
                None => facts.extend(db.values(*e, *a)?.into_iter().map(|(value, _)| fact(value, false))),
            }
        }
        Ok(())
    };
    let identities = identities.iter().filter(|identity| used.contains(&identity.e));
    each(
        db,
        identities,
        |identity| drop(derive(identity, &mut Vec::new())),
        |identity| derive(identity, facts),
    )
}

/// The entities that a value or its slots refer to.
fn references(value: &Value) -> impl Iterator<Item = EntityId> {
    let slots = if let Value::Tuple(slots) = value { &slots[..] } else { &[] };
    slots.iter().flatten().chain([value]).filter_map(|value| match value {
        Value::Ref(e) => Some(*e),
        _ => None,
    })
}
