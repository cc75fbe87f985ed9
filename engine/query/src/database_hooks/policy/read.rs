//! The read policy of one request, as the restriction of a database value.

use annals_db::database::Restriction;
use annals_db::{Batch, Columns, Db};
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
    predicates: SmallVec<[BoundPredicate; 1]>,
    columns: Columns,
    /// the verdicts by entity, if they depend on nothing else
    known: Memo,
}

impl ReadPolicy {
    pub(super) fn new(present: Db, predicates: SmallVec<[BoundPredicate; 1]>) -> ReadPolicy {
        let columns = predicates.iter().map(BoundPredicate::columns).fold(Columns::NONE, Columns::with);
        ReadPolicy { present, predicates, columns, known: Memo::default() }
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

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        if self.columns == Columns::E {
            return self.keep_entities(&rows.e);
        }
        self.any(rows.rows, |predicate| predicate.keep(States::of(&self.present), rows, OnFailure::Hide))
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
