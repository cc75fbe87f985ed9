//! Orders the composites that are installed after the last transaction of a history.
//!
//! A backfill restates a member, which computes every installed composite of that member. An entity may thus get a tuple that
//! it does not have in the original, and that can be equal to another. The order and the choice of members avoid that if possible.

use std::collections::{BTreeSet, HashMap};

use annals_edn::Error;

use super::schema::{Fact, Schema};
use crate::export::reader::Reader;

/// How to backfill the deferred composites.
pub struct Backfills<'a> {
    schema: &'a Schema,
    /// The composites, in the order of their installation.
    pub order: Vec<i64>,
    /// Those that get tuples which the original does not have.
    pub inexact: BTreeSet<i64>,
    /// For each composite, the entities that have it but lack another that shares a member with it.
    gaps: HashMap<i64, HashMap<i64, Gap>>,
    unique: BTreeSet<i64>,
}

/// A tuple of an entity that lacks other composites.
#[derive(Default)]
struct Gap {
    /// The members that have a value.
    members: Vec<i64>,
    lacking: Vec<i64>,
}

impl<'a> Backfills<'a> {
    /// Plans the backfills of `composites`, of which some are `unique`.
    ///
    /// # Errors
    /// A query fails.
    pub async fn plan(
        reader: &Reader<'_>,
        schema: &'a Schema,
        composites: &BTreeSet<i64>,
        unique: BTreeSet<i64>,
    ) -> Result<Backfills<'a>, Error> {
        let (order, inexact, gaps) = Default::default();
        let mut plan = Backfills { schema, order, inexact, gaps, unique };
        for &composite in composites {
            plan.gaps.insert(composite, gaps_of(reader, schema, composite, composites).await?);
        }
        // The last one is chosen first, because its effect does not depend on the order of the others.
        let mut earlier = Vec::from_iter(composites.iter().rev().copied());
        while let Some((at, added)) = (0..earlier.len())
            .map(|at| (at, plan.added_by(earlier[at], &earlier)))
            .min_by_key(|(_, added)| plan.harm(added))
        {
            plan.order.insert(0, earlier.remove(at));
            plan.inexact.extend(added);
        }
        Ok(plan)
    }

    /// The redundant assertion of a member that makes the database compute `tuple`.
    pub fn restatement(&self, tuple: &Fact) -> Option<Fact> {
        let Some(gap) = self.gaps.get(&tuple.a)?.get(&tuple.e) else {
            return self.schema.backfill(tuple, |_| false);
        };
        let installed = self.order.split(|composite| *composite == tuple.a).next()?;
        let (member, _) = self.best_member(gap, installed)?;
        let slot = self.schema.element(tuple.a).members.iter().position(|a| *a == member)?;
        Some(Fact { a: member, v: tuple.v.as_seq()?.get(slot)?.clone(), ..tuple.clone() })
    }

    /// Those of `installed` to which the backfill of `composite` adds tuples.
    fn added_by(&self, composite: i64, installed: &[i64]) -> BTreeSet<i64> {
        let gaps = self.gaps.get(&composite).into_iter().flat_map(HashMap::values);
        gaps.filter_map(|gap| self.best_member(gap, installed)).flat_map(|(_, added)| added).collect()
    }

    /// The member to restate, and those of `installed` that the entity gets by that.
    fn best_member(&self, gap: &Gap, installed: &[i64]) -> Option<(i64, BTreeSet<i64>)> {
        let added = |member: &i64| {
            let lacking = gap.lacking.iter().copied().filter(|other| installed.contains(other));
            lacking.filter(|other| self.schema.element(*other).members.contains(member)).collect()
        };
        gap.members.iter().map(|member| (*member, added(member))).min_by_key(|(_, added)| self.harm(added))
    }

    /// Additional tuples are worse for a unique composite, which loses its constraint.
    fn harm(&self, added: &BTreeSet<i64>) -> (usize, usize) {
        (added.intersection(&self.unique).count(), added.len())
    }
}

async fn gaps_of(
    reader: &Reader<'_>,
    schema: &Schema,
    composite: i64,
    composites: &BTreeSet<i64>,
) -> Result<HashMap<i64, Gap>, Error> {
    let (members, mut gaps) = (&schema.element(composite).members, HashMap::<i64, Gap>::new());
    let shares = |other: i64| schema.element(other).members.iter().any(|member| members.contains(member));
    for other in composites.iter().copied().filter(|other| *other != composite && shares(*other)) {
        let query = format!("[:find ?e ?tuple :where [?e {composite} ?tuple] (not [?e {other}])]");
        for row in reader.rows(&query, &[]).await? {
            let (Some(e), Some(slots)) = (row[0].as_long(), row[1].as_seq()) else { continue };
            let gap = gaps.entry(e).or_default();
            gap.members = members.iter().zip(slots).filter(|(_, v)| !v.is_nil()).map(|(a, _)| *a).collect();
            gap.lacking.push(other);
        }
    }
    Ok(gaps)
}
