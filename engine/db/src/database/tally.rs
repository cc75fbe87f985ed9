//! Exact datom counts.

use super::{Db, View};
use crate::Result;
use crate::datoms::id::AttrId;
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Range};
use crate::segment::sketch::{DistinctSketch, hash_value};

/// The datom counts of a database value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// assertions and retractions in the history of this view
    pub datoms: u64,
    /// current datoms
    pub current: u64,
    /// by attribute, ascending; attributes without a datom are left out
    pub attributes: Vec<AttributeTally>,
}

/// The datom counts of one attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeTally {
    /// the attribute
    pub a: AttrId,
    /// assertions and retractions
    pub datoms: u64,
    /// current datoms
    pub current: u64,
    /// entities that have it
    pub entities: u64,
    /// estimated distinct values in the whole database, regardless of the view; at most `current`. For a restricted
    /// value, only its visible current datoms are counted.
    pub values: u64,
}

impl Db {
    /// Counts datoms by reading AEVT twice, for current datoms and for history: O(datoms). `go_on` is called before
    /// each batch; if it returns false, the result is `None`. The bootstrap schema is counted, but client transaction
    /// ids are not.
    ///
    /// # Errors
    /// Errors from the store and from filters.
    pub fn tally(&self, go_on: &dyn Fn() -> bool) -> Result<Option<Tally>> {
        let mut tally = Tally::default();
        let everything = self.history();
        let netted = self.with_view(View { history: false, ..self.sources.view });
        let mut batch = Batch::new(None);
        let mut scan = everything.scan(&Range::all(Index::Aevt), Columns::A);
        while scan.next(&mut batch)? {
            if !go_on() {
                return Ok(None);
            }
            for run in batch.a.chunk_by(|x, y| x == y) {
                tally.datoms += run.len() as u64;
                tally.last_of(AttrId(run[0])).datoms += run.len() as u64;
            }
        }
        let mut scan = netted.scan(&Range::all(Index::Aevt), Columns::A.with(Columns::E));
        let mut last = None;
        while scan.next(&mut batch)? {
            if !go_on() {
                return Ok(None);
            }
            tally.current += batch.rows as u64;
            let rows: Vec<(u32, u64)> = batch.a.iter().copied().zip(batch.e.iter().copied()).collect();
            for of_attribute in rows.chunk_by(|x, y| x.0 == y.0) {
                let fresh = of_attribute.iter().filter(|row| last.replace(**row) != Some(**row)).count();
                if let Some(held) = tally.held(AttrId(of_attribute[0].0)) {
                    held.current += of_attribute.len() as u64;
                    held.entities += fresh as u64;
                }
            }
        }
        for held in &mut tally.attributes {
            let values = match self.is_restricted() {
                true => netted.visible_values(held.a, go_on)?,
                false => Some(self.distinct_values(held.a).unwrap_or(held.current)),
            };
            let Some(values) = values else { return Ok(None) };
            held.values = values.min(held.current);
        }
        Ok(Some(tally))
    }

    /// Estimates the distinct values of `a` by reading them, because the stored statistics include hidden values.
    fn visible_values(&self, a: AttrId, go_on: &dyn Fn() -> bool) -> Result<Option<u64>> {
        let (mut sketch, mut batch) = (DistinctSketch::default(), Batch::new(self.sources.value_type(a)));
        let mut scan = self.scan(&Range::attr(a), Columns::V);
        while scan.next(&mut batch)? {
            if !go_on() {
                return Ok(None);
            }
            (0..batch.rows).for_each(|row| sketch.add(hash_value(&batch.v.get(row))));
        }
        Ok(Some(sketch.estimate()))
    }
}

impl Tally {
    /// The tally of the attribute being read: the last entry, or a new one.
    fn last_of(&mut self, a: AttrId) -> &mut AttributeTally {
        if self.attributes.last().is_none_or(|last| last.a != a) {
            self.attributes.push(AttributeTally { a, datoms: 0, current: 0, entities: 0, values: 0 });
        }
        self.attributes.last_mut().expect("one was pushed")
    }

    fn held(&mut self, a: AttrId) -> Option<&mut AttributeTally> {
        let at = self.attributes.binary_search_by_key(&a, |held| held.a).ok()?;
        self.attributes.get_mut(at)
    }
}
