//! Predicts the ids that an empty database allocates while it imports a history (docs/design/writing.md#entity-ids).
//!
//! Both databases count upward, so the counters of entities map in runs. A complete history is a single run; each range of
//! entities that is excised or hidden starts another.
//!
//! Keeping the original ids would need a placeholder for each hidden entity, so a tenant's export would grow with the
//! data of the others.

use std::collections::{BTreeMap, HashMap};

use crate::export::references::{is_built_in, is_transaction, is_users};
use crate::history::log::TX_BASE;

const COUNTER_BITS: u32 = 42;
const EXPLICIT_PARTITION: i64 = 0;
const SCHEMA_PARTITION: i64 = 1;
const USER_PARTITION: i64 = 3;
/// The partitions from this one on have no schema element.
const FIRST_IMPLICIT_PARTITION: i64 = 1 << 19;
/// The first counter of entities, and of the schema elements that are not built in.
const FIRST_COUNTER: i64 = 1000;
/// The id of the first attribute or partition that a user defines.
pub const FIRST_ELEMENT: i64 = join(SCHEMA_PARTITION, FIRST_COUNTER);
/// No schema element has this id or a higher one.
pub const UNUSED_ELEMENT: i64 = join(SCHEMA_PARTITION, 1 << 20);

/// The id in the copy of each entity of the original.
pub struct Ids {
    /// Explicit ids advance the counter, and new entities get such ids by default.
    is_schema_on_read: bool,
    /// For the first counter of each run: that in the copy, and the length of the run.
    runs: BTreeMap<i64, (i64, i64)>,
    next_counter: i64,
    elements: HashMap<i64, i64>,
    /// For each t that was split: how many more transactions the copy has from then on.
    shifts: BTreeMap<i64, i64>,
}

impl Ids {
    pub fn new(is_schema_on_read: bool) -> Ids {
        let (runs, elements, shifts) = Default::default();
        let next_counter = if is_schema_on_read { 1 } else { FIRST_COUNTER };
        Ids { is_schema_on_read, runs, next_counter, elements, shifts }
    }

    /// Whether the copy has yet to allocate an id for `entity`.
    pub fn is_new(&self, entity: i64) -> bool {
        match partition(entity) {
            SCHEMA_PARTITION => !is_built_in(entity) && !self.elements.contains_key(&entity),
            EXPLICIT_PARTITION => false,
            _ => !is_transaction(entity) && self.counter_in_copy(counter(entity)).is_none(),
        }
    }

    /// Gives `entity` the next id.
    pub fn allocate(&mut self, entity: i64) {
        if is_element(entity) {
            self.elements.insert(entity, FIRST_ELEMENT + self.elements.len() as i64);
            return;
        }
        let (original, copy) = (counter(entity), self.next_counter);
        self.next_counter += 1;
        match self.runs.range_mut(..original).next_back() {
            Some((first, (start, length))) if first + *length == original && *start + *length == copy => {
                *length += 1;
            }
            _ => drop(self.runs.insert(original, (copy, 1))),
        }
    }

    /// Notes that a transaction uses `entity` as an entity or as a reference, before its new entities are allocated.
    pub fn mention(&mut self, entity: i64) {
        if self.is_schema_on_read && partition(entity) == EXPLICIT_PARTITION {
            self.next_counter = self.next_counter.max(entity + 1);
        }
    }

    /// Notes that `extra` transactions precede the one that stands for `t`.
    pub fn shift(&mut self, t: i64, extra: usize) {
        if extra > 0 {
            self.shifts.insert(t, self.shift_at(t) + extra as i64);
        }
    }

    /// The id of `entity` in the copy.
    pub fn in_copy(&self, entity: i64) -> i64 {
        match (partition(entity), counter(entity)) {
            (EXPLICIT_PARTITION, _) => entity,
            (SCHEMA_PARTITION, _) => self.elements.get(&entity).copied().unwrap_or(entity),
            _ if is_transaction(entity) => entity + self.shift_at(entity - TX_BASE),
            (partition, own) => {
                let partition = counter(self.in_copy(join(SCHEMA_PARTITION, partition)));
                join(partition, self.counter_in_copy(own).unwrap_or(own))
            }
        }
    }

    /// What `:db/force-partition` must specify for a new `entity`, unless that gets the default partition.
    pub fn forced_partition(&self, entity: i64) -> Option<i64> {
        match partition(entity) {
            USER_PARTITION if !self.is_schema_on_read => None,
            implicit @ FIRST_IMPLICIT_PARTITION.. => Some(implicit),
            named => Some(self.in_copy(join(SCHEMA_PARTITION, named))),
        }
    }

    fn counter_in_copy(&self, counter: i64) -> Option<i64> {
        let (first, (start, length)) = self.runs.range(..=counter).next_back()?;
        (counter < first + length).then_some(start + counter - first)
    }

    fn shift_at(&self, t: i64) -> i64 {
        self.shifts.range(..=t).next_back().map_or(0, |(_, shift)| *shift)
    }
}

/// Whether `entity` is in the partition of attributes and partitions.
pub fn is_element(entity: i64) -> bool {
    !is_users(entity) && !is_transaction(entity)
}

/// The part of an id that is allocated. All partitions of users' entities share one sequence.
pub fn counter(entity: i64) -> i64 {
    entity & ((1 << COUNTER_BITS) - 1)
}

fn partition(entity: i64) -> i64 {
    entity >> COUNTER_BITS
}

const fn join(partition: i64, counter: i64) -> i64 {
    (partition << COUNTER_BITS) + counter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_follows_the_gaps_and_not_the_entities() {
        let (mut ids, user) = (Ids::new(false), |counter| join(USER_PARTITION, counter));
        (1000..5000).chain(7000..9000).chain([6000]).for_each(|counter| ids.allocate(user(counter)));
        assert_eq!(ids.runs.len(), 3);
        assert_eq!(
            [4999, 7000, 6000].map(|counter| ids.in_copy(user(counter))),
            [4999, 5000, 7000].map(user)
        );
        assert!(ids.is_new(user(5000)) && ids.is_new(user(6001)) && !ids.is_new(user(8999)));
    }
}
