//! Proves that a composite tuple is *complete*: every entity that has its first member has the tuple, with the current
//! values of all members. Its index can then serve a query on the members.
//!
//! Every transaction that writes a member recomputes the tuple, so a complete composite stays complete until the schema
//! changes or data is excised. One proof therefore serves all values with the same root and schema.

use std::ops::Bound;

use super::{Db, View};
use crate::Result;
use crate::datoms::id::{AttrId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::schema::bootstrap::{attr, is_reserved};
use crate::schema::{Attribute, Cardinality, TupleKind};

/// The most tuples without a first member that a proof counts.
const MAX_COUNTED_TUPLES: u64 = 1 << 16;

impl Db {
    /// True if every entity that has the first member of the composite `a` is known to have the tuple of its members'
    /// values, in this view and in AVET. False if any datoms may be hidden. O(1), except for the first call on a root
    /// and schema, which usually reads a few leaves. It records no reads.
    ///
    /// # Errors
    /// If the store fails.
    pub fn composite_is_complete(&self, a: AttrId) -> Result<bool> {
        let (schemas, schema, view) = (&self.sources.schemas, self.schema(), self.view());
        let (Ok(number), Some(TupleKind::Composite(members))) =
            (schema.composites().binary_search(&a), schema.attribute(a).and_then(|a| a.tuple.as_ref()))
        else {
            return Ok(false);
        };
        let proven_at = self.base_t().max(schemas.last_change());
        let seen = view.as_of.map_or(self.basis(), |t| t.min(self.basis()));
        let has_history =
            |a: &AttrId| self.options().keep_history && schema.attribute(*a).is_some_and(|a| !a.no_history);
        let is_whole_state = !(view.history || view.since.is_some() || self.hides() || self.is_replica())
            && (seen == self.basis() || members.iter().chain([&a]).all(has_history));
        // The proof would count the later transactions of the root.
        let has_branched = self.base().is_some_and(|base| self.base_t() < base.t());
        if !is_whole_state || has_branched || seen < proven_at || !self.avet_is_whole(a) {
            return Ok(false);
        }
        if let Some(known) = schemas.complete[number].get() {
            return Ok(*known);
        }
        let then = Db { recorder: None, ..self.with_view(View::default()) }.at(proven_at)?;
        let is_complete = then.proves_complete(a, members)?;
        Ok(*schemas.complete[number].get_or_init(|| is_complete))
    }

    fn proves_complete(&self, a: AttrId, members: &[AttrId]) -> Result<bool> {
        let asserted = |a: AttrId, property| -> Result<Option<T>> {
            Ok(self.values(a.entity(), property)?.first().map(|(_, t)| *t))
        };
        let (Some(installed), Some(first)) = (asserted(a, attr::VALUE_TYPE)?, members.first()) else {
            return Ok(false);
        };
        // Tuples follow neither the facts that the database adds itself, nor an attribute while it has many values.
        let is_followed = |a: &Attribute| a.cardinality == Cardinality::One && !is_reserved(&a.ident);
        for member in members.iter().chain([&a]) {
            if !self.schema().attribute(*member).is_some_and(|member| is_followed(member))
                || asserted(*member, attr::CARDINALITY)?.is_none_or(|t| t > installed)
            {
                return Ok(false);
            }
        }
        // Older releases let an excision assert a tuple with an excised value, which no count reveals.
        if self.last_excision()? >= installed {
            return Ok(false);
        }
        let has_older_facts = self.as_of(installed).rows_up_to(&Range::attr(*first), 0)? > 0;
        if !has_older_facts {
            return Ok(true);
        }
        // Tuples can be missing but not outdated.
        Ok(installed <= self.base_t() && self.root_has_all_tuples(a, *first)?)
    }

    /// True if the root has as many tuples with a first slot as it has facts of the `first` member.
    fn root_has_all_tuples(&self, a: AttrId, first: AttrId) -> Result<bool> {
        let Some(base) = self.base().filter(|base| base.avet.contains(&a)) else { return Ok(false) };
        let facts = |a: AttrId| base.stats.attribute(a).map_or(0, |stats| stats.datoms);
        let Some(surplus) = facts(a).checked_sub(facts(first)).filter(|rows| *rows <= MAX_COUNTED_TUPLES)
        else {
            return Ok(false);
        };
        // `false` is the least value.
        let least = Value::Tuple([Some(Value::Boolean(false))].into());
        let without_first = Range::attr_values(a, Bound::Unbounded, Bound::Excluded(least));
        Ok(Db::open(base.clone()).rows_up_to(&without_first, surplus)? == surplus)
    }

    /// Counts the rows of `range`, and stops once there are more than `limit`.
    fn rows_up_to(&self, range: &Range, limit: u64) -> Result<u64> {
        let (mut scan, mut batch, mut rows) = (self.scan(range, Columns::E), Batch::new(None), 0);
        while rows <= limit && scan.next(&mut batch)? {
            rows += batch.rows as u64;
        }
        Ok(rows)
    }
}
