//! The read policy of one request, as the restriction of a database value.

use annals_db::database::Restriction;
use annals_db::schema::TupleKind;
use annals_db::{AttrId, Batch, Columns, Datom, Db, EntityId, T, Value, ValueRef};
use annals_edn::Error;
use smallvec::SmallVec;

use super::concealed;
use crate::database_hooks::predicate::memo::Memo;
use crate::database_hooks::predicate::{BoundPredicate, OnFailure, States};

/// A larger batch comes from a scan, which meets each entity once, so its verdicts are not remembered.
const MAX_REMEMBERED_BATCH: usize = 1024;

/// The predicates of one caller, any of which permits a datom.
pub(super) struct ReadPolicy {
    /// `$`
    present: Db,
    predicates: SmallVec<BoundPredicate, 1>,
    columns: Columns,
    /// whether the members of a composite can have other verdicts than the composite
    checks_composites: bool,
    /// the verdicts by entity, if they depend on nothing else
    known: Memo,
}

impl ReadPolicy {
    pub(super) fn new(present: Db, predicates: SmallVec<BoundPredicate, 1>) -> ReadPolicy {
        let columns = predicates.iter().map(BoundPredicate::columns).fold(Columns::NONE, Columns::with);
        let checks_composites = !Columns::E.has(columns) && !present.schema().composites().is_empty();
        let columns = if checks_composites { Columns::ALL } else { columns };
        ReadPolicy { present, predicates, columns, checks_composites, known: Memo::default() }
    }

    /// Whether a predicate takes this part of a datom.
    pub(super) fn reads(&self, column: Columns) -> bool {
        self.predicates.iter().any(|predicate| predicate.columns().has(column))
    }

    fn keep_rows(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        self.any(rows.rows, |predicate| predicate.keep(States::of(&self.present), rows, OnFailure::Hide))
    }

    /// Hides each composite that has a hidden member, whose value it would show.
    fn hide_composites(&self, rows: &Batch, keep: &mut [bool]) -> Result<(), Error> {
        let schema = self.present.schema();

        let (mut members, mut owners) = (Vec::new(), Vec::new());
        for row in
            (0..rows.rows).filter(|row| keep[*row] && schema.composites().contains(&AttrId(rows.a[*row])))
        {
            let tuple = schema.attribute(AttrId(rows.a[row])).and_then(|attribute| attribute.tuple.as_ref());
            let (Some(TupleKind::Composite(attributes)), ValueRef::Tuple(slots)) = (tuple, rows.v.get(row))
            else {
                continue;
            };
            for (a, slot) in attributes.iter().zip(slots.iter()) {
                // That a member is absent is hidden with its attribute.
                let Some(v) = slot.clone().or((!self.reads(Columns::V)).then_some(Value::Boolean(false)))
                else {
                    continue;
                };
                let e = EntityId(rows.e[row]);
                let asserted =
                    if self.reads(Columns::T) { self.present.holds(e, *a, &v.as_ref())? } else { None };
                members.push(Datom {
                    e,
                    a: *a,
                    v,
                    t: asserted.unwrap_or(T(rows.t[row])),
                    added: rows.added[row],
                });
                owners.push(row);
            }
        }
        if !members.is_empty() {
            let verdicts = self.keep_rows(&Batch::of_datoms(&members))?;
            owners.into_iter().zip(verdicts).for_each(|(row, is_visible)| keep[row] &= is_visible);
        }
        Ok(())
    }

    /// For each of `rows` rows, whether `keep` is true for any predicate.
    fn any(
        &self,
        rows: usize,
        keep: impl Fn(&BoundPredicate) -> Result<Vec<bool>, Error>,
    ) -> Result<Vec<bool>, Error> {
        let Some((first, others)) = self.predicates.split_first() else { return Ok(vec![false; rows]) };
        let mut kept = keep(first).map_err(concealed)?;
        for predicate in others {
            if kept.contains(&false) {
                let more = keep(predicate).map_err(concealed)?;
                kept.iter_mut().zip(more).for_each(|(kept, more)| *kept |= more);
            }
        }
        Ok(kept)
    }
}

impl Restriction for ReadPolicy {
    fn columns(&self) -> Columns {
        self.columns
    }

    fn selects_by(&self, a: AttrId) -> bool {
        self.predicates.iter().any(|predicate| predicate.selects_by(a))
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        if self.columns == Columns::E {
            return self.keep_entities(&rows.e);
        }
        let mut keep = self.keep_rows(rows)?;
        if self.checks_composites {
            self.hide_composites(rows, &mut keep)?;
        }
        Ok(keep)
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>, Error> {
        let decide = |entities: &[u64]| {
            self.any(entities.len(), |predicate| predicate.keep_entities(&self.present, entities))
        };
        match entities {
            [first, rest @ ..] if rest.iter().all(|e| e == first) => {
                Ok(vec![self.keep_entity(*first)?; entities.len()])
            }
            _ if entities.len() > MAX_REMEMBERED_BATCH => decide(entities),
            _ => self.known.verdicts(entities, decide),
        }
    }

    fn keep_entity(&self, e: u64) -> Result<bool, Error> {
        self.known.verdict(e, || {
            for predicate in &self.predicates {
                if predicate.keep_entity(&self.present, e).map_err(concealed)? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }
}
