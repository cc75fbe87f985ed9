//! Checks that every checked reference has its target after the transaction
//! (docs/design/writing.md#checked-references).
//!
//! That holds before the transaction, so only three things can break it: a new reference, a target that loses its
//! identifying attribute, and a new rule. Only the last reads more than the entities that the transaction changes.
//!
//! Under a policy, targets are looked up in what the caller can read, but the check of a deletion reads all references.
//! A hidden one therefore blocks the deletion, whatever its rule. The alternatives would change data that the caller
//! cannot see, or break the invariant. A visible reference that is asserted again is not checked, so that a caller can
//! write back an entity that it has read.

use std::cell::OnceCell;
use std::ops::Bound;

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::Db;
use crate::database::filtered_scan::{Scan, to_the_end};
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Key, Range};
use crate::datoms::value::{Value, ValueRef, ValueType};
use crate::schema::Schema;
use crate::schema::bootstrap::attr;
use crate::transaction::TxBody;
use crate::tx::ahead::{check_each, each};
use crate::tx::ensure::has_after;
use crate::tx::guard::any_fact;
use crate::tx::places::FactPlaces;

/// The number of targets that the check of a new rule collects before it reads them.
const TARGETS_PER_BATCH: usize = 1 << 14;
/// A lookup costs about as much as scanning this many entities.
const MAX_IDS_PER_TARGET: u64 = 32;

/// The state after one transaction.
struct After<'a> {
    /// all of db-before
    db: &'a Db,
    /// the part of db-before that the caller can read
    readable: &'a Db,
    schema: &'a Schema,
    body: &'a TxBody,
    places: &'a FactPlaces,
    is_guarded: bool,
}

/// `altered` is the schema after `body`, if that changes it. Under a policy, `is_guarded` is true.
///
/// # Errors
/// `REFERENCE_NOT_FOUND`, `ENTITY_REFERENCED`, `INVALID_ALTER_ATTRIBUTE`, and store errors.
pub(super) fn check(
    (db, readable): (&Db, &Db),
    altered: Option<&Schema>,
    body: &TxBody,
    places: &FactPlaces,
    is_guarded: bool,
) -> Result<()> {
    let schema = altered.unwrap_or(db.schema());
    // A replica may lack a target that exists.
    if schema.checks.references().iter().all(|facts| facts.is_empty()) || db.is_replica() {
        return Ok(());
    }
    let after = After { db, readable, schema, body, places, is_guarded };
    after.check_asserted()?;
    after.check_retracted()?;
    altered.map_or(Ok(()), |_| after.check_new_rules())
}

impl After<'_> {
    /// Under a policy, a hidden reference that is asserted again counts as new, so that the outcome does not reveal it.
    fn check_asserted(&self) -> Result<()> {
        let mut found = FxHashSet::default();
        let checked = self.places.facts().iter().filter(|fact| fact.added).filter_map(|fact| {
            let Value::Ref(target) = fact.v else { return None };
            Some((fact, target, self.schema.reference_rule(fact.a)?.target))
        });
        each(
            self.db,
            checked,
            |(_, target, kind)| drop(self.exists(*target, *kind)),
            |(fact, target, kind)| {
                if found.contains(&(target, kind)) || self.exists(target, kind)? {
                    found.insert((target, kind));
                } else if self.readable.holds(fact.e, fact.a, &fact.v.as_ref())?.is_none() {
                    let (name, kind) = (self.name(fact.a), self.lack(kind));
                    let message = format!("{name} refers to entity {target}, which {kind}");
                    let error = Error::new(Code::ReferenceNotFound, message)
                        .with("attribute", name)
                        .with("entity", fact.e)
                        .with("value", target);
                    return Err(self.places.paths().placed(self.db, error, fact.place, Some(fact.a)));
                }
                Ok(())
            },
        )
    }

    fn check_retracted(&self) -> Result<()> {
        if self.body.datoms.iter().all(|datom| datom.added) {
            return Ok(());
        }
        let rules = OnceCell::new();
        check_each(self.db, self.body.datoms.chunk_by(|x, y| x.e == y.e), |datoms| {
            let e = datoms[0].e;
            let emptied =
                datoms.chunk_by(|x, y| x.a == y.a).filter(|same| same.iter().all(|datom| !datom.added));
            let may_be_gone = datoms.iter().all(|datom| !datom.added);
            for kind in emptied.map(|same| Some(same[0].a)).chain(may_be_gone.then_some(None)) {
                let rules = rules.get_or_init(|| self.rules_by_target());
                let rules = &rules[rules.partition_point(|(target, _)| *target < kind)..];
                let rules = &rules[..rules.partition_point(|(target, _)| *target == kind)];
                if !rules.is_empty() && !self.exists(e, kind)? {
                    check_each(self.db, rules, |(_, a)| self.check_unreferenced(e, *a))?;
                }
            }
            Ok(())
        })
    }

    /// Each checked attribute after its target, ascending.
    fn rules_by_target(&self) -> Vec<(Option<AttrId>, AttrId)> {
        let attributes = self.schema.checks.references().into_iter().flatten();
        let rules = attributes.filter_map(|(a, _)| Some((self.schema.reference_rule(*a)?.target, *a)));
        let mut rules = Vec::from_iter(rules);
        rules.sort_unstable();
        rules.dedup();
        rules
    }

    /// Under a policy, the error does not name the referring entity, because that may be hidden.
    fn check_unreferenced(&self, target: EntityId, a: AttrId) -> Result<()> {
        let mut referrer = None;
        self.visit_remaining(
            &Range::attr_value(a, Value::Ref(target)),
            a,
            |scan| scan,
            |e, _| {
                referrer = Some(e);
                Ok(true)
            },
        )?;
        let Some(referrer) = referrer else { return Ok(()) };
        let (name, named) = (self.name(a), (!self.is_guarded).then_some(referrer));
        let by = named.map_or_else(|| name.clone(), |e| format!("{name} of entity {e}"));
        let error = Error::new(Code::EntityReferenced, format!("{by} still refers to entity {target}"))
            .with("attribute", name)
            .with("entity", target);
        let error = named.into_iter().fold(error, |error, e| error.with("referrer", e));
        Err(self.places.of_entity(self.db, error, target))
    }

    /// Scans each attribute whose rule asks for more than it did.
    fn check_new_rules(&self) -> Result<()> {
        for (kind, a) in self.rules_by_target() {
            let before = self.db.schema().reference_rule(a).map(|rule| rule.target);
            if before.is_some_and(|before| before == kind || kind.is_none()) {
                continue;
            }
            let (mut last, mut batch) = (None, Vec::new());
            let check = |batch: &mut Vec<_>| {
                kind.map_or(Ok(()), |kind| self.remove_present(batch, kind))?;
                check_each(self.db, batch.drain(..), |(e, target)| self.check_target((e, a, target), kind))
            };
            self.visit_remaining(&Range::attr_by_value(a), a, to_the_end, |e, target| {
                if last.replace(target) != Some(target) {
                    batch.push((e, target));
                }
                if batch.len() == TARGETS_PER_BATCH {
                    check(&mut batch)?;
                }
                Ok(false)
            })?;
            check(&mut batch)?;
        }
        Ok(())
    }

    /// Removes the references whose targets keep the attribute `kind`, if the ascending targets are so dense that one scan
    /// is cheaper than a lookup for each.
    fn remove_present(&self, references: &mut Vec<(EntityId, EntityId)>, kind: AttrId) -> Result<()> {
        let [(_, first), .., (_, last)] = references[..] else { return Ok(()) };
        let is_dense = last.0.abs_diff(first.0) / MAX_IDS_PER_TARGET < references.len() as u64;
        if !is_dense || self.is_guarded || self.db.schema().attribute(kind).is_none() {
            return Ok(());
        }
        let bound = |e| Bound::Included(Key { e: Some(e), a: Some(kind), v: None });
        let range = Range { index: Index::Aevt, start: bound(first), end: bound(last) };
        let (mut scan, mut batch, mut present) =
            (self.db.scan(&range, Columns::E), Batch::new(None), Vec::new());
        while scan.next(&mut batch)? {
            present.extend_from_slice(&batch.e[..batch.rows]);
        }
        let mut present = present.into_iter().peekable();
        references.retain(|(_, target)| {
            while present.next_if(|e| *e < target.0).is_some() {}
            present.peek() != Some(&target.0)
                || self.body.datoms.binary_search_by_key(target, |it| it.e).is_ok()
        });
        Ok(())
    }

    /// Checks an existing reference against a new rule.
    fn check_target(&self, (e, a, target): (EntityId, AttrId, EntityId), kind: Option<AttrId>) -> Result<()> {
        if self.exists(target, kind)? {
            return Ok(());
        }
        let (name, kind) = (self.name(a), self.lack(kind));
        let message = format!("cannot check {name}: entity {e} refers to entity {target}, which {kind}");
        let error = Error::new(Code::InvalidAlterAttribute, message)
            .with("attribute", name)
            .with("error", "REFERENCE_NOT_FOUND")
            .with("entity", e)
            .with("value", target)
            .hint("retract or correct such references first; 'annals schema diff' lists them");
        Err(self.places.of_entity(self.db, error, a.entity()))
    }

    /// Visits the entity and the target of the references in `range` that the transaction keeps, until `visit` returns true.
    fn visit_remaining(
        &self,
        range: &Range,
        a: AttrId,
        hinted: fn(Scan<'_>) -> Scan<'_>,
        mut visit: impl FnMut(EntityId, EntityId) -> Result<bool>,
    ) -> Result<()> {
        if self.db.schema().attribute(a).is_none() {
            return Ok(());
        }
        let (mut scan, mut batch) =
            (hinted(self.db.scan(range, Columns::E.with(Columns::V))), Batch::new(Some(ValueType::Ref)));
        while scan.next(&mut batch)? {
            for row in 0..batch.rows {
                let (e, ValueRef::Ref(target)) = (EntityId(batch.e[row]), batch.v.get(row)) else { continue };
                if !self.is_ended(e, a, &Value::Ref(target)) && visit(e, target)? {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Whether `e` has the attribute `kind`, or else any attribute, as far as the caller can know.
    fn exists(&self, e: EntityId, kind: Option<AttrId>) -> Result<bool> {
        if e == EntityId::of_tx(self.body.t) && kind.is_none_or(|a| a == attr::TX_INSTANT) {
            return Ok(true);
        }
        // A redundant assertion of a hidden fact has no datom.
        let stated = kind.map_or_else(|| self.places.of(e), |a| self.places.about(e, a));
        if stated.iter().any(|fact| fact.added) {
            return Ok(true);
        }
        match kind {
            Some(a) => has_after(self.readable, &self.body.datoms, e, a),
            None => any_fact(self.readable, e, |a, v| !self.is_ended(e, a, &v)),
        }
    }

    /// Whether the transaction retracts a fact. O(log datoms).
    fn is_ended(&self, e: EntityId, a: AttrId, v: &Value) -> bool {
        let order = |datom: &Datom| {
            (datom.e, datom.a, datom.added).cmp(&(e, a, false)).then_with(|| datom.v.cmp_index(v))
        };
        self.body.datoms.binary_search_by(order).is_ok()
    }

    /// What is wrong with a target.
    fn lack(&self, kind: Option<AttrId>) -> String {
        kind.map_or_else(|| "does not exist".to_owned(), |a| format!("has no {}", self.name(a)))
    }

    fn name(&self, a: AttrId) -> String {
        self.schema.ident(a.entity()).map_or_else(|| a.entity().to_string(), ToString::to_string)
    }
}
