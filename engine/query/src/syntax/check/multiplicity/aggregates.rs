//! Decides which rows the aggregates of `:find` count.
//!
//! If the holders of a value determine its row, counting it once per holder and once per row agree. The variables that
//! tell those rows apart are then added to `:with`. Otherwise the query is rejected.

use annals_edn::Error;

use super::dependencies::Trust;
use super::hints::{self, Readings};
use super::model::{Holders, RowModel};
use crate::functions::Aggregate;
use crate::syntax::ast::{At, FindElem};
use crate::values::variable::{VarId, VarSet};

/// An aggregate whose result depends on duplicates.
#[derive(Clone, Copy)]
pub(super) struct Aggregated {
    pub value: VarId,
    pub kind: Kind,
    pub at: At,
}

/// The kinds of such aggregates, in the order in which they are resolved. A count must fit the rows of the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// A sum, a mean and the like.
    Total,
    ValueCount,
    EntityCount,
}

/// The rows of a query with aggregates.
struct Grouping<'g, 'c> {
    model: &'g RowModel<'c>,
    /// the grouping columns
    groups: VarSet,
    /// the variables of `:find` and `:with`, with those that have been added
    basis: VarSet,
    /// the variables that tell the rows of the join apart
    rows: VarSet,
    /// the entities that are counted
    counted: VarSet,
}

impl Kind {
    /// `None` if duplicates do not matter to `aggregate`.
    pub(super) fn of(model: &RowModel<'_>, aggregate: Aggregate, value: VarId) -> Option<Kind> {
        use Aggregate::{Count, CountDistinct, Distinct, Max, MaxN, Min, MinN, Rand, RandN, Sample};
        match aggregate {
            Min | Max | MinN(0 | 1) | MaxN(0 | 1) | CountDistinct | Distinct | Rand | RandN(_)
            | Sample(_) => None,
            Count if model.entities.has(value) => Some(Kind::EntityCount),
            Count => Some(Kind::ValueCount),
            _ => Some(Kind::Total),
        }
    }
}

/// The variables that each aggregate needs in `:with`.
///
/// # Errors
/// `AMBIGUOUS_AGGREGATE`.
pub(super) fn row_keys(model: &RowModel<'_>) -> Result<Vec<(Vec<VarId>, At)>, Error> {
    let query = model.query();
    let aggregated = |element: &FindElem| {
        let FindElem::Aggregate { aggregate, var, at } = *element else { return None };
        Some(Aggregated { value: var, kind: Kind::of(model, aggregate, var)?, at })
    };
    let mut all = Vec::from_iter(query.find.elements.iter().filter_map(aggregated));
    all.sort_by_key(|aggregated| aggregated.kind);
    let mut grouping = Grouping::new(model, &all);
    let resolve = |aggregated: Aggregated| {
        let keys = match aggregated.kind {
            _ if !query.with.is_empty() => grouping.check_with(aggregated).map(|()| Vec::new())?,
            Kind::Total => grouping.total(aggregated)?,
            Kind::ValueCount => grouping.value_count(aggregated)?,
            Kind::EntityCount => grouping.check_entity_count(aggregated).map(|()| Vec::new())?,
        };
        grouping.basis.extend(keys.iter().copied());
        Ok((keys, aggregated.at))
    };
    all.into_iter().map(resolve).collect()
}

impl<'g, 'c> Grouping<'g, 'c> {
    fn new(model: &'g RowModel<'c>, all: &[Aggregated]) -> Grouping<'g, 'c> {
        let (query, mut rows) = (model.query(), model.rows.clone());
        let groups = query.find.elements.iter().filter(|element| element.aggregate().is_none());
        let basis =
            VarSet::from_iter(query.find.elements.iter().map(FindElem::var).chain(query.with.clone()));
        let counted = all.iter().filter(|it| it.kind == Kind::EntityCount).map(|it| it.value).collect();
        rows.join(&basis);
        Grouping { model, groups: groups.map(FindElem::var).collect(), basis, rows, counted }
    }

    fn total(&self, aggregated: Aggregated) -> Result<Vec<VarId>, Error> {
        let holders = self.model.occurrences(aggregated.value);
        let is_constant = self.model.holders(aggregated.value).vars.is_empty();
        let has_row_per_holder = is_constant || self.determined_by(holders.vars.iter()).covers(&self.rows);
        if holders.hidden.is_some() || !has_row_per_holder {
            return Err(self.ambiguous(aggregated, &holders));
        }
        Ok(self.missing_keys(aggregated, &holders))
    }

    /// A count of rows and one of distinct values are both common, so the query must say which it means. The elements of a
    /// list are an exception, if nothing else tells rows apart. So is an optional value beside the count of the entity that
    /// does: it counts the rows that have a match.
    fn value_count(&self, aggregated: Aggregated) -> Result<Vec<VarId>, Error> {
        let holders = self.model.occurrences(aggregated.value);
        let (of_basis, of_value) =
            (self.determined_by(self.basis.iter()), self.determined_by([aggregated.value]));
        let has_every_row = of_basis.covers(&self.rows) && of_basis.covers(&holders.vars);
        let is_list = of_value.covers(&self.rows)
            && holders.vars.without(&of_value).iter().all(|var| self.model.is_position(var));
        let has_row_per_holder = self.determined_by(holders.vars.iter()).covers(&self.rows);
        let counts_matches = self.model.dependencies.is_optional(aggregated.value)
            && self.determined_by(self.counted.iter()).covers(&self.rows);
        if holders.hidden.is_some() || !(is_list || (has_every_row && (has_row_per_holder || counts_matches)))
        {
            return Err(self.ambiguous(aggregated, &holders));
        }
        Ok(self.missing_keys(aggregated, &holders))
    }

    /// Each entity counts once, unless another column multiplies it. A count of its own group would always be 1.
    fn check_entity_count(&self, aggregated: Aggregated) -> Result<(), Error> {
        let entity = aggregated.value;
        let is_group =
            self.determined_by([]).has(entity) && !self.model.determined_by([], Trust::Certain).has(entity);
        if self.determined_by([entity]).covers(if is_group { &self.rows } else { &self.basis }) {
            return Ok(());
        }
        Err(self.ambiguous(aggregated, &Holders { vars: VarSet::from_iter([entity]), hidden: None }))
    }

    /// `:with` says which rows count. It is rejected only if it names an entity that several holders share, such as the
    /// customer of the orders whose totals are summed, or a unique value of that entity.
    fn check_with(&self, aggregated: Aggregated) -> Result<(), Error> {
        let (model, with) = (self.model, &self.model.query().with);
        let mut keys = self.counted.clone();
        keys.extend(with.iter().copied());
        // A value is taken for a key of its holders, even if the schema does not say so.
        with.iter()
            .filter(|var| !model.entities.has(**var))
            .for_each(|var| keys.join(&model.holders(*var).vars));
        if self.determined_by(keys.iter()).has(aggregated.value) {
            return Ok(());
        }
        let holders = model.holders(aggregated.value);
        let merged = holders.vars.without(&self.determined_by(keys.iter().chain(self.basis.iter())));
        let shared = model.determined_by(merged.within(&model.entities).iter(), Trust::Intended);
        let shared = shared.within(&model.entities).without(&model.determined_by([], Trust::Intended));
        let is_hidden = holders.hidden.as_ref().is_some_and(|hidden| hidden.is_stored)
            && with.iter().all(|var| model.entities.has(*var));
        let names_shared = |var: &VarId| match model.entities.has(*var) {
            true => shared.has(*var),
            false => {
                let identified = model.determined_by([*var], Trust::Intended);
                identified.within(&model.holders(*var).vars).meets(&shared)
            }
        };
        match is_hidden || with.iter().any(names_shared) {
            true => Err(self.ambiguous(aggregated, &holders)),
            false => Ok(()),
        }
    }

    /// What the grouping columns and `vars` determine.
    fn determined_by(&self, vars: impl IntoIterator<Item = VarId>) -> VarSet {
        self.model.determined_by(self.groups.iter().chain(vars), Trust::Assumed(&self.basis))
    }

    /// The variables that the basis needs to keep every row in which the value is not nil.
    fn missing_keys(&self, aggregated: Aggregated, holders: &Holders) -> Vec<VarId> {
        let mut wanted = self.rows.clone();
        wanted.join(&holders.vars);
        self.model.keys(&self.basis, &wanted, Trust::Present(aggregated.value))
    }

    fn ambiguous(&self, aggregated: Aggregated, holders: &Holders) -> Error {
        let (model, trust) = (self.model, Trust::Present(aggregated.value));
        let nameable = |vars: &VarSet| VarSet::from_iter(vars.iter().filter(|var| !model.is_position(*var)));
        let mut rows = self.rows.clone();
        rows.join(&holders.vars);
        // In a history, the transaction of each datom tells rows apart too.
        self.rows.iter().for_each(|var| rows.join(&model.holders(var).vars));
        let of_holders = self.determined_by(holders.vars.iter());
        let readings = Readings {
            row_keys: model.keys(&self.groups, &nameable(&rows), trust),
            holder_keys: model.keys(&self.groups, &nameable(&holders.vars), trust),
            is_multiplied: !of_holders.covers(&self.basis),
        };
        hints::ambiguous_aggregate(model, aggregated, holders.hidden.as_ref(), &readings)
    }
}
