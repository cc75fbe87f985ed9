//! Deletion of entities: `:db/retractEntity`, and the cascades that follow from it.
//!
//! A cascade is decided after tempids are resolved, because the transaction may give the referring entity another target.

use annals_edn::{Code, Error};
use rustc_hash::{FxHashMap, FxHashSet};

use super::expand::{DATOM_BYTES, value_bytes};
use crate::Result;
use crate::database::Db;
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::value::Value;
use crate::schema::bootstrap::attr;
use crate::schema::references::OnDelete;
use crate::schema::{Attribute, Cardinality, Schema, TupleKind};
use crate::tx::functions::Caller;
use crate::tx::guard::{any_fact, check_attribute};
use crate::tx::limits::Limits;
use crate::tx::op::{Resolved, ResolvedFact};
use crate::tx::paths::Place;

/// The entities that one transaction deletes.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    deleted: FxHashSet<EntityId>,
    /// the references to deleted entities that delete their own entity, each with the position of its cause
    cascades: Vec<(EntityId, AttrId, EntityId, Place)>,
}

impl Deletions {
    /// Calls `retract` for the facts of `root` in `db`, for the references to it that are simply removed, and likewise for
    /// its components. It skips the entities that are deleted already.
    pub(super) fn delete<'a>(
        &mut self,
        (db, schema): (&Db, &'a Schema),
        (root, place): (EntityId, Place),
        mut retract: impl FnMut(EntityId, &'a Attribute, Value) -> Result<()>,
    ) -> Result<()> {
        let on_delete = |a| schema.reference_rule(a).map_or(OnDelete::Remove, |rule| rule.on_delete);
        let mut todo = vec![root];
        while let Some(e) = todo.pop() {
            if !self.deleted.insert(e) {
                continue;
            }
            let mut facts = Vec::new();
            any_fact(db, e, |a, value| {
                facts.extend(schema.attribute(a).map(|attribute| (attribute, value)));
                false
            })?;
            for (attribute, value) in facts {
                if let (true, Value::Ref(part)) = (attribute.component, &value) {
                    todo.push(*part);
                }
                if !matches!(attribute.tuple, Some(TupleKind::Composite(_))) {
                    retract(e, attribute, value)?;
                }
            }
            // A later stage rejects the transaction if one of the other references remains.
            for (a, owner, _) in db.referrers_through(e, |a| on_delete(a) != OnDelete::Reject)? {
                let Some(attribute) = schema.attribute(a) else { continue };
                match on_delete(a) {
                    OnDelete::Cascade if owner.partition() != Partition::TX => {
                        self.cascades.push((owner, a, e, place))
                    }
                    _ => retract(owner, attribute, Value::Ref(e))?,
                }
            }
        }
        Ok(())
    }

    /// Adds the facts of all cascades to `resolved`. A reference that the transaction retracts or replaces causes none.
    ///
    /// # Errors
    /// `TX_TOO_LARGE`, `POLICY_DENIED`, `RESET_TX_INSTANT`, and store errors.
    pub(super) fn cascade(
        mut self,
        db: &Db,
        resolved: &mut Resolved,
        (caller, limits): (&Caller<'_>, &Limits),
    ) -> Result<()> {
        if self.cascades.is_empty() {
            return Ok(());
        }
        let (schema, facts) = (db.schema(), &mut resolved.facts);
        let (mut retracted, mut replaced, mut bytes) = (FxHashSet::default(), FxHashMap::default(), 0);
        for fact in facts.iter() {
            bytes += DATOM_BYTES + value_bytes(&fact.v);
            let Value::Ref(target) = fact.v else { continue };
            if !fact.added {
                retracted.insert((fact.e, fact.a, target));
            } else if schema.attribute(fact.a).is_some_and(|it| it.cardinality == Cardinality::One) {
                replaced.insert((fact.e, fact.a), target);
            }
        }
        while let Some((owner, a, target, place)) = self.cascades.pop() {
            if retracted.contains(&(owner, a, target))
                || replaced.get(&(owner, a)).is_some_and(|to| *to != target)
            {
                continue;
            }
            self.delete((db, schema), (owner, place), |e, attribute, v| {
                caller.guard.map_or(Ok(()), |_| check_attribute(attribute))?;
                if attribute.id == attr::TX_INSTANT && e.partition() == Partition::TX {
                    let message =
                        format!("a cascade cannot delete the transaction {e}, which is a component");
                    return Err(Error::new(Code::ResetTxInstant, message).with("entity", e));
                }
                bytes += DATOM_BYTES + value_bytes(&v);
                facts.push(ResolvedFact { e, a: attribute.id, v, added: false, place });
                limits.check_size(facts.len(), bytes)
            })
            .map_err(|error| resolved.paths.placed(db, error, place, None))?;
        }
        Ok(())
    }
}
