//! What remains of a rejected transaction when the application resolves its conflicts.
//!
//! A *field* is an attribute of an entity. The rest of a transaction is its forms without the fields that conflict or
//! that the resolution sets. Applications also return a whole replacement, so a resolution that creates an entity or
//! calls a function takes the place of all forms that do.
//!
//! A resolution is a new entry of the queue that is removed together with its rejection, so no crash loses both.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use annals_db::REMOVE_COMPONENT;
use annals_db::identify::{entid, keyword};
use annals_db::{Cardinality, Db, EntityId, Keyword};
use annals_edn::{Edn, Node};
use annals_wire::db::tx_data;
use annals_wire::v1::{TransactionData, Value};
use annals_wire::value::from_edn;

use crate::checks::{Field, Shown};
use crate::prediction::{Predictor, is_new};
use crate::rejections::has_checks;
use crate::v1::Settled;
use crate::{Result, checks, forms};

/// The parts of a rejected transaction that a resolution keeps.
#[derive(Default)]
pub(crate) struct Rest {
    pub(crate) forms: Vec<Value>,
    /// The checks of their fields, which still compare with the values that the user saw, and those of a draft.
    pub(crate) checks: Vec<Value>,
    pub(crate) shown: Vec<Shown>,
}

/// Removes fields from the forms of one transaction.
struct Filter<'a> {
    db: &'a Db,
    predictor: &'a Predictor,
    /// `None` for a new entity.
    tempids: BTreeMap<Arc<str>, Option<EntityId>>,
    removed: BTreeSet<Field>,
    /// Whether the forms that create an entity or call a function are removed too.
    removes_others: bool,
    /// The fields of cardinality one that remain.
    kept: BTreeSet<Field>,
    /// The entities that the forms delete, and whose fields are removed from the rest.
    deleted: BTreeSet<EntityId>,
    /// Whether there was a form that creates an entity or calls a function.
    has_others: bool,
    /// Whether there was a form that calls a function or deletes an entity.
    has_indivisible: bool,
}

/// The rest of `rejection` next to the forms `resolution`. Nothing remains of one that never had conflicts.
///
/// # Errors
/// If either is malformed.
pub(crate) fn rest(
    db: &Db,
    predictor: &Predictor,
    rejection: &Settled,
    resolution: &[Value],
) -> Result<Rest> {
    let Some(data) = rejection.data.as_ref().filter(|_| has_checks(rejection)) else {
        return Ok(Rest::default());
    };
    let (mut resolving, forms) = Filter::new(db, predictor, &forms::data(resolution.to_vec()))?;
    resolving.apply(forms);
    let shown = rejection.conflicts.iter().filter_map(|conflict| {
        let field = checks::field_of(db, conflict)?;
        Some(Shown { field, theirs: conflict.theirs.clone(), is_set: resolving.kept.contains(&field) })
    });
    let shown: Vec<Shown> = shown.collect();
    let (mut filter, forms) = Filter::new(db, predictor, data)?;
    filter.removed = resolving.kept.into_iter().chain(shown.iter().map(|it| it.field)).collect();
    (filter.removes_others, filter.deleted) = (resolving.has_others, resolving.deleted);
    let forms = filter.apply(forms).iter().map(from_edn).collect();
    let is_kept = |check: &&Value| checks::field(db, check).is_none_or(|field| filter.kept.contains(&field));
    let checks = rejection.checks.iter().flat_map(|checks| &checks.values).filter(is_kept).cloned().collect();
    Ok(Rest { forms, checks, shown })
}

/// The forms of `data` without the fields `removed`, or no forms if those would change nothing. Returns `None` if `data`
/// calls a function or deletes an entity, because it cannot be divided then.
pub(crate) fn without(
    db: &Db,
    predictor: &Predictor,
    data: &TransactionData,
    removed: BTreeSet<Field>,
) -> Option<Vec<Value>> {
    let (mut filter, forms) = Filter::new(db, predictor, data).ok()?;
    filter.removed = removed;
    let forms = filter.apply(forms);
    let body = predictor.transact(db, &Edn::vector(forms.clone()), db.last_instant());
    let has_effect = !body.is_ok_and(|body| body.datoms.iter().all(|datom| datom.e.as_t().is_some()));
    (!filter.has_indivisible).then(|| forms.iter().filter(|_| has_effect).map(from_edn).collect())
}

impl<'a> Filter<'a> {
    /// A filter that keeps everything, and the forms of `data`.
    fn new(db: &'a Db, predictor: &'a Predictor, data: &TransactionData) -> Result<(Filter<'a>, Vec<Edn>)> {
        let forms = tx_data(db, data)?;
        let body = predictor.transact(db, &forms, db.last_instant());
        let tempids = body.iter().flat_map(|body| &body.tempids);
        let tempids = tempids.map(|(name, e)| (name.clone(), Some(*e).filter(|e| !is_new(db, *e)))).collect();
        let (removed, kept, deleted) = Default::default();
        let filter = Filter {
            db,
            predictor,
            tempids,
            removed,
            removes_others: false,
            kept,
            deleted,
            has_others: false,
            has_indivisible: false,
        };
        Ok((filter, forms.as_seq().unwrap_or_default().to_vec()))
    }

    fn apply(&mut self, mut forms: Vec<Edn>) -> Vec<Edn> {
        forms.retain_mut(|form| self.keeps_form(form));
        forms
    }

    fn keeps_form(&mut self, form: &mut Edn) -> bool {
        let parts = match &mut form.node {
            Node::Map(entries) => return self.keeps_map(None, entries) && entries.len() > 1,
            Node::Vector(parts) | Node::List(parts) => &mut parts[..],
            _ => return true,
        };
        let operation = parts.first().and_then(keyword);
        match (operation.as_ref().map_or("", Keyword::as_str), parts) {
            ("db/add" | "db/retract" | "db/cas" | "db.fn/cas" | REMOVE_COMPONENT, [_, e, a, values @ ..]) => {
                let e = self.entity(e);
                (e.is_some() || self.keeps_other()) && self.keeps_field(e, a, values)
            }
            ("db/patch", [_, e, Edn { node: Node::Map(entries), .. }]) => self.keeps_map(Some(e), entries),
            ("db/retractEntity" | "db.fn/retractEntity", [_, e]) => {
                let e = self.entity(e);
                let is_kept = !self.sets_removed_field(form);
                self.deleted.extend(e.filter(|_| is_kept));
                self.has_indivisible = true;
                is_kept
            }
            _ => {
                self.has_indivisible = true;
                self.keeps_other() && !self.sets_removed_field(form)
            }
        }
    }

    fn keeps_map(&mut self, id: Option<&Edn>, entries: &mut Vec<(Edn, Edn)>) -> bool {
        let is_id = |key: &Edn| keyword(key).is_some_and(|key| key.as_str() == "db/id");
        let e = id
            .or(entries.iter().find(|(key, _)| is_id(key)).map(|(_, id)| id))
            .and_then(|id| self.entity(id));
        if e.is_none() && !self.keeps_other() {
            return false;
        }
        entries
            .retain_mut(|(key, value)| is_id(key) || self.keeps_field(e, key, std::slice::from_mut(value)));
        true
    }

    fn keeps_field(&mut self, e: Option<EntityId>, a: &Edn, values: &mut [Edn]) -> bool {
        if e.is_some_and(|e| self.deleted.contains(&e)) {
            return false;
        }
        let a = entid(self.db, a).ok().flatten().and_then(|a| self.db.schema().attribute(a.as_attr()?));
        let field = e.zip(a.filter(|a| a.cardinality == Cardinality::One).map(|a| a.id));
        // An upsert finds its entity by the value of a unique attribute, which is the same in the resolution.
        let is_unchanged = |value: &Edn| {
            let lookup_ref = a.map(|a| Edn::vector(vec![Edn::keyword(a.ident.as_str()), value.clone()]));
            e.is_some() && lookup_ref.and_then(|form| entid(self.db, &form).ok().flatten()) == e
        };
        if a.is_some_and(|a| a.unique.is_some()) && values.iter().all(is_unchanged) && !values.is_empty() {
            return true;
        }
        let is_kept = field.is_none_or(|field| !self.removed.contains(&field))
            && (a.is_some_and(|a| !a.is_ref()) || values.iter_mut().all(|value| self.keeps_reference(value)));
        self.kept.extend(field.filter(|_| is_kept));
        is_kept
    }

    fn keeps_reference(&mut self, value: &mut Edn) -> bool {
        match &mut value.node {
            Node::Map(entries) => self.keeps_map(None, entries),
            Node::Str(tempid) if self.tempids.get(tempid) == Some(&None) => self.keeps_other(),
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                items.iter_mut().all(|item| self.keeps_reference(item))
            }
            _ => true,
        }
    }

    fn keeps_other(&mut self) -> bool {
        self.has_others = true;
        !self.removes_others
    }

    /// Such a form cannot be divided.
    fn sets_removed_field(&self, form: &Edn) -> bool {
        let body = self.predictor.transact(self.db, &Edn::vector(vec![form.clone()]), self.db.last_instant());
        body.is_ok_and(|body| body.datoms.iter().any(|datom| self.removed.contains(&(datom.e, datom.a))))
    }

    /// The entity that `form` names, unless it is new.
    fn entity(&self, form: &Edn) -> Option<EntityId> {
        match form.as_str().and_then(|tempid| self.tempids.get(tempid)) {
            Some(e) => *e,
            None => entid(self.db, form).ok().flatten(),
        }
    }
}
