//! Maps each fact to the form that produced it, for errors that are detected only after all forms are combined.

use annals_edn::Error;

use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId};
use crate::schema::TupleKind;
use crate::tx::op::ResolvedFact;
use crate::tx::paths::{Paths, Place};

/// The facts of a transaction, sorted by entity and attribute, with their positions in the tx-data.
#[derive(Debug)]
pub(super) struct FactPlaces {
    facts: Vec<ResolvedFact>,
    paths: Paths,
}

impl FactPlaces {
    /// `facts` are sorted by entity and attribute.
    pub(super) fn new(facts: Vec<ResolvedFact>, paths: Paths) -> FactPlaces {
        FactPlaces { facts, paths }
    }

    /// Locates `error` at the form that produced `datom` or, for a composite, one of its members.
    pub(super) fn of_datom(&self, db: &Db, error: Error, datom: &Datom) -> Error {
        let own = self.about(datom.e, datom.a);
        let stated = own.iter().find(|fact| fact.added == datom.added && fact.v.identical(&datom.v));
        let member = || {
            let attribute = db.schema().attribute(datom.a)?;
            let Some(TupleKind::Composite(members)) = &attribute.tuple else { return None };
            members.iter().find_map(|member| self.about(datom.e, *member).last())
        };
        match stated.or_else(|| own.first()).or_else(member) {
            Some(fact) => self.paths.placed(db, error, fact.place, Some(fact.a)),
            None => error,
        }
    }

    /// Locates `error` at the last form about `e`.
    pub(super) fn of_entity(&self, db: &Db, error: Error, e: EntityId) -> Error {
        match self.of(e).iter().max_by_key(|fact| self.paths.form_of(fact.place)) {
            Some(fact) => self.paths.placed(db, error, fact.place, Some(fact.a)),
            None => error,
        }
    }

    /// Locates `error` at `place`.
    pub(super) fn at(&self, db: &Db, error: Error, place: Place) -> Error {
        self.paths.placed(db, error, place, None)
    }

    /// All facts of the transaction.
    pub(super) fn facts(&self) -> &[ResolvedFact] {
        &self.facts
    }

    /// The positions in the tx-data.
    pub(super) fn paths(&self) -> &Paths {
        &self.paths
    }

    /// The facts of one entity.
    pub(super) fn of(&self, e: EntityId) -> &[ResolvedFact] {
        let start = self.facts.partition_point(|fact| fact.e < e);
        &self.facts[start..self.facts.partition_point(|fact| fact.e <= e)]
    }

    /// The facts of one entity and attribute.
    pub(super) fn about(&self, e: EntityId, a: AttrId) -> &[ResolvedFact] {
        let start = self.facts.partition_point(|fact| (fact.e, fact.a) < (e, a));
        let end = self.facts.partition_point(|fact| (fact.e, fact.a) <= (e, a));
        &self.facts[start..end]
    }
}
