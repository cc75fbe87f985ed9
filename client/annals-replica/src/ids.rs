//! Provisional ids: the ids of entities that pending transactions create.
//!
//! An id is fixed by the transaction and the tempid, so it is the same in every prediction. It is never stored or sent:
//! the queue names the tempid instead. Once the entity has a real id, the provisional one remains an alias for it.

use std::collections::HashMap;
use std::sync::Arc;

use annals_db::{EntityId, Partition};

use crate::v1::Alias;

/// The counter of the first provisional id. No real id has such a counter.
const FIRST_COUNTER: u64 = 1 << 41;
/// The number of generations, and the distance between their first counters.
const GENERATIONS: u32 = 1 << 17;
const GENERATION_COUNTERS: u64 = 1 << 22;
/// Stands for the transaction of the tempids in drafts.
pub(crate) const DRAFTS: u128 = 0;

/// The provisional ids of one run of a replica.
#[derive(Default)]
pub(crate) struct Ids {
    /// The distance of this generation's first counter from that of all.
    offset: u64,
    /// By counter.
    names: Vec<Name>,
    numbers: HashMap<(u128, Arc<str>), usize>,
    /// The ids that have come to stand for another since this was last taken.
    pub(crate) aliases: Vec<Alias>,
}

/// What a provisional id stands for.
pub(crate) struct Name {
    pub(crate) tx: u128,
    pub(crate) tempid: Arc<str>,
    provisional: EntityId,
    /// The id of the entity now: the provisional one, that of an entity that it upserts to, or the committed one.
    pub(crate) current: EntityId,
    pub(crate) is_committed: bool,
}

impl Ids {
    pub(crate) fn new(generation: u32) -> Ids {
        Ids { offset: u64::from(generation % GENERATIONS) * GENERATION_COUNTERS, ..Ids::default() }
    }

    /// The provisional id of a tempid that creates an entity in `partition`.
    pub(crate) fn provisional(&mut self, tx: u128, tempid: &Arc<str>, partition: Partition) -> EntityId {
        let number = *self.numbers.entry((tx, tempid.clone())).or_insert(self.names.len());
        if number == self.names.len() {
            let provisional = EntityId::new(partition, FIRST_COUNTER + self.offset + number as u64);
            self.names.push(Name {
                tx,
                tempid: tempid.clone(),
                provisional,
                current: provisional,
                is_committed: false,
            });
        }
        self.names[number].provisional
    }

    /// Records the id that a tempid has now.
    pub(crate) fn resolve(&mut self, tx: u128, tempid: &Arc<str>, current: EntityId, is_committed: bool) {
        let Some(name) = self.numbers.get(&(tx, tempid.clone())).map(|number| &mut self.names[*number])
        else {
            return;
        };
        name.is_committed = is_committed;
        if std::mem::replace(&mut name.current, current) != current {
            self.aliases.push(Alias { provisional: name.provisional.0, entity: current.0 });
        }
    }

    /// Forgets the committed ids, which may name other entities in the server's new history.
    pub(crate) fn forget_commits(&mut self) {
        for name in self.names.iter_mut().filter(|name| name.is_committed) {
            (name.current, name.is_committed) = (name.provisional, false);
            self.aliases.push(Alias { provisional: name.provisional.0, entity: name.provisional.0 });
        }
    }

    /// What `id` stands for, if it is provisional.
    pub(crate) fn name(&self, id: EntityId) -> Option<&Name> {
        let number = usize::try_from(id.counter().checked_sub(FIRST_COUNTER + self.offset)?).ok()?;
        self.names.get(number).filter(|name| name.provisional == id)
    }

    /// The id that the tempid has in the latest prediction, if it ever had a provisional one.
    pub(crate) fn current(&self, id: EntityId) -> EntityId {
        self.name(id).map_or(id, |name| name.current)
    }
}
