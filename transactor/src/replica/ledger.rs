//! The novelty of each database, from which indexing and backpressure derive. Every operation is O(log databases).
//!
//! An index job has a fixed cost, so writes that are spread over thousands of databases must wait in memory for longer
//! than those of one busy database. Databases are therefore in one of two classes, each with its own *load*, its own
//! index jobs and its own backpressure. The thresholds of the configuration apply to each load.
//!
//! A damaged database cannot be indexed, so its novelty is part of neither load. It slows down only the damaged ones.

use std::collections::{BTreeSet, HashMap, HashSet, VecDeque};

use annals_db::Incarnation;

use crate::config::MemoryBudget;

/// What a datom of a small database counts in addition to its encoding. Like that, it is half of its size in memory.
const SMALL_DATOM_BYTES: u64 = 100;
/// How much longer the log may be for each small database. Their index jobs then recur at most once in this many bytes.
const LOG_BYTES_PER_SMALL: u64 = 64 << 10;
/// The maximum of that extension, as a multiple of the reserve.
const LOG_RESERVES: u64 = 3;
/// The reserve divided by this is the maximum number of entries in that extension, because each one occupies memory.
const RESERVE_PER_ENTRY: u64 = 512;
/// The pool of the damaged databases, which follows those of the classes.
const DAMAGED: usize = 2;

/// How much novelty a database has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// At most [`MemoryBudget::small_bytes`], which is kept in the reserve.
    Small,
    Large,
}

/// The novelty of one database.
#[derive(Default)]
struct Account {
    bytes: u64,
    datoms: u64,
    /// The offset of each transaction's entry in the log, oldest first.
    offsets: VecDeque<u64>,
    /// Whether it is in the pool of the damaged databases.
    is_damaged: bool,
}

/// The databases of one class.
#[derive(Default)]
struct Pool {
    weight: u64,
    by_weight: BTreeSet<(u64, Incarnation)>,
    by_offset: BTreeSet<(u64, Incarnation)>,
}

/// The accounts of the databases that have novelty.
pub(crate) struct Ledger {
    budget: MemoryBudget,
    accounts: HashMap<Incarnation, Account>,
    damaged: HashSet<Incarnation>,
    pools: [Pool; 3],
    /// The encoded size of all novelty.
    bytes: u64,
    /// The size of the entries that this process has applied, before and after the current one.
    entry: (u64, u64),
}

impl Ledger {
    pub(super) fn new(budget: MemoryBudget) -> Self {
        let (accounts, damaged, pools) = Default::default();
        Self { budget, accounts, damaged, pools, bytes: 0, entry: (0, 0) }
    }

    pub(super) fn clear(&mut self) {
        *self = Self::new(self.budget);
    }

    /// Records that the next entry of the log has `bytes`.
    pub(super) fn begin_entry(&mut self, bytes: u64) {
        let min_bytes = self.log_extension() * RESERVE_PER_ENTRY / self.budget.reserve_bytes.max(1);
        self.entry = (self.entry.1, self.entry.1 + bytes.max(min_bytes));
    }

    /// Adds a transaction of the current entry, after which its database has `datoms` in its novelty.
    pub(super) fn add(&mut self, id: Incarnation, bytes: u64, datoms: u64) {
        let offset = self.entry.0;
        self.update(id, |account| {
            (account.bytes, account.datoms) = (account.bytes + bytes, datoms);
            account.offsets.push_back(offset);
        });
    }

    /// Reduces the novelty of a database to its newest `transactions`, which have `bytes` and `datoms`.
    pub(super) fn reduce(&mut self, id: Incarnation, transactions: u64, bytes: u64, datoms: u64) {
        self.update(id, |account| {
            (account.bytes, account.datoms) = (bytes, datoms);
            account.offsets.drain(..account.offsets.len().saturating_sub(transactions as usize));
            account.offsets.shrink_to_fit();
        });
    }

    /// Moves a database out of its class, or back into it.
    pub(super) fn set_damaged(&mut self, id: Incarnation, is_damaged: bool) {
        match is_damaged {
            true => self.damaged.insert(id),
            false => self.damaged.remove(&id),
        };
        self.update(id, |_| {});
    }

    /// Records that the current entry has copies of `count` transactions of a database, which has `later` ones.
    pub(super) fn move_to_end(&mut self, id: Incarnation, count: usize, later: usize) {
        let offset = self.entry.0;
        self.update(id, |account| {
            account.offsets.iter_mut().rev().skip(later).take(count).for_each(|old| *old = offset);
        });
    }

    /// Forgets a deleted database, and returns the size of its novelty.
    pub(super) fn remove(&mut self, id: Incarnation) -> u64 {
        let before = self.bytes;
        self.reduce(id, 0, 0, 0);
        before - self.bytes
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn class(&self, id: Incarnation) -> Class {
        self.weigh(id).0
    }

    /// The amount of novelty that the thresholds apply to. That of the small databases is scaled, so that it reaches
    /// the threshold for indexing when the reserve is full.
    pub(crate) fn load(&self, class: Class) -> u64 {
        let MemoryBudget { threshold_bytes, reserve_bytes, .. } = self.budget;
        match (class, self.pools[class as usize].weight) {
            (Class::Large, weight) | (_, weight @ 0) => weight,
            (Class::Small, weight) if weight >= reserve_bytes => threshold_bytes + (weight - reserve_bytes),
            (Class::Small, weight) => {
                (u128::from(weight) * u128::from(threshold_bytes)).div_ceil(u128::from(reserve_bytes)) as u64
            }
        }
    }

    /// The higher of the two loads.
    pub(crate) fn highest_load(&self) -> u64 {
        self.load(Class::Small).max(self.load(Class::Large))
    }

    /// The load by which the writes to one database are slowed down, and rejected above `max`. It is that of its
    /// class, or less for a large database that has less than half of their average. Far above `max`, which only
    /// happens if indexing fails, all databases are treated alike.
    pub(crate) fn pressure(&self, id: Incarnation, max: u64) -> u64 {
        if self.damaged.contains(&id) {
            return self.pools[DAMAGED].weight;
        }
        if self.highest_load() > max.saturating_add(max / 2) {
            return self.highest_load();
        }
        match self.weigh(id) {
            (Class::Small, _) => self.load(Class::Small),
            (Class::Large, weight) => {
                let count = self.pools[Class::Large as usize].by_weight.len() as u64;
                self.load(Class::Large).min(weight.saturating_mul(2 * count))
            }
        }
    }

    /// The databases of a class with the most novelty, in descending order, until they have half of it.
    pub(crate) fn largest(&self, class: Class) -> impl Iterator<Item = Incarnation> {
        let pool = &self.pools[class as usize];
        pool.by_weight.iter().rev().scan(0, |sum, (weight, id)| {
            (2 * std::mem::replace(sum, *sum + weight) < pool.weight).then_some(*id)
        })
    }

    /// The databases of a class whose novelty keeps more than `bytes` of the log from being purged, each with that
    /// size, in descending order.
    pub(crate) fn pinning(&self, class: Class, bytes: u64) -> impl Iterator<Item = (u64, Incarnation)> {
        self.pinning_in(class as usize, bytes)
    }

    /// The database whose novelty is the oldest in the log, if it pins more than `bytes`.
    pub(super) fn oldest(&self, bytes: u64) -> Option<Incarnation> {
        (0..self.pools.len()).filter_map(|pool| self.pinning_in(pool, bytes).next()).max().map(|(_, id)| id)
    }

    /// The damaged databases that have novelty. With `bytes`, only those that pin more of the log than that, its
    /// extension and two copies of their novelty, so that copies are a small part of the log.
    pub(crate) fn damaged_pinning(&self, bytes: Option<u64>) -> Vec<Incarnation> {
        let extra = self.log_extension() + 2 * self.pools[DAMAGED].weight;
        self.pinning_in(DAMAGED, bytes.map_or(0, |bytes| bytes.saturating_add(extra)))
            .map(|(_, id)| id)
            .collect()
    }

    fn pinning_in(&self, pool: usize, bytes: u64) -> impl Iterator<Item = (u64, Incarnation)> {
        let pinned = self.pools[pool].by_offset.iter().map(|(offset, id)| (self.entry.1 - offset, *id));
        pinned.take_while(move |(pinned, _)| *pinned > bytes)
    }

    /// How much longer the log may be because of the small databases.
    pub(crate) fn log_extension(&self) -> u64 {
        let count = self.pools[Class::Small as usize].by_weight.len() as u64;
        (count * LOG_BYTES_PER_SMALL).min(self.budget.reserve_bytes * LOG_RESERVES)
    }

    fn weigh(&self, id: Incarnation) -> (Class, u64) {
        self.accounts.get(&id).unwrap_or(&Account::default()).weigh(&self.budget)
    }

    fn update(&mut self, id: Incarnation, change: impl FnOnce(&mut Account)) {
        let account = self.accounts.entry(id).or_default();
        let place = |account: &Account| {
            let (class, weight) = account.weigh(&self.budget);
            let pool = if account.is_damaged { DAMAGED } else { class as usize };
            account.offsets.front().map(|offset| ((pool, *offset), weight, account.bytes))
        };
        let before = place(account);
        change(account);
        account.is_damaged = self.damaged.contains(&id);
        let after = place(account);
        // Most commits change neither the class nor the oldest offset.
        let has_moved = before.map(|(key, ..)| key) != after.map(|(key, ..)| key);
        if let Some(((class, offset), weight, bytes)) = before {
            let pool = &mut self.pools[class];
            pool.by_weight.remove(&(weight, id));
            if has_moved {
                pool.by_offset.remove(&(offset, id));
            }
            (pool.weight, self.bytes) = (pool.weight - weight, self.bytes - bytes);
        }
        let Some(((class, offset), weight, bytes)) = after else {
            self.accounts.remove(&id);
            return;
        };
        let pool = &mut self.pools[class];
        pool.by_weight.insert((weight, id));
        pool.by_offset.extend(has_moved.then_some((offset, id)));
        (pool.weight, self.bytes) = (pool.weight + weight, self.bytes + bytes);
    }
}

impl Account {
    fn weigh(&self, budget: &MemoryBudget) -> (Class, u64) {
        match self.bytes + self.datoms * SMALL_DATOM_BYTES {
            weight if weight < budget.small_bytes => (Class::Small, weight),
            _ => (Class::Large, self.bytes.max(self.datoms * budget.datom_bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: u64 = 4_000;

    fn ledger() -> Ledger {
        let (threshold_bytes, small_bytes, reserve_bytes) = (1_000, 250, 20_000);
        Ledger::new(MemoryBudget { threshold_bytes, small_bytes, reserve_bytes, ..MemoryBudget::default() })
    }

    fn write(ledger: &mut Ledger, id: u128, bytes: u64) {
        ledger.begin_entry(bytes);
        ledger.add(Incarnation(id), bytes, 0);
    }

    #[test]
    fn small_databases_reach_the_threshold_when_the_reserve_is_full() {
        let mut ledger = ledger();
        (0..100).for_each(|id| write(&mut ledger, id, 100));
        assert_eq!((ledger.load(Class::Small), ledger.load(Class::Large)), (500, 0));
        (100..210).for_each(|id| write(&mut ledger, id, 100));
        assert_eq!(ledger.load(Class::Small), 2_000);
        assert_eq!(ledger.largest(Class::Small).count(), 105);
    }

    #[test]
    fn many_tiny_entries_exhaust_the_extension_of_the_log() {
        let mut ledger = ledger();
        write(&mut ledger, 1, 1);
        let pins = |ledger: &Ledger| ledger.pinning(Class::Small, ledger.log_extension()).count();
        (0..20_000 / RESERVE_PER_ENTRY).for_each(|_| ledger.begin_entry(1));
        assert_eq!(pins(&ledger), 0);
        ledger.begin_entry(1);
        assert_eq!(pins(&ledger), 1);
    }

    #[test]
    fn backpressure_falls_on_the_database_that_causes_it() {
        let mut ledger = ledger();
        for (id, bytes) in [(1, MAX), (2, 300), (3, 20)] {
            write(&mut ledger, id, bytes);
        }
        let pressures = |ledger: &Ledger| [1, 2, 3, 4].map(|id| ledger.pressure(Incarnation(id), MAX));
        assert_eq!(pressures(&ledger), [4_300, 1_200, 1, 1]);
        assert_eq!(Vec::from_iter(ledger.largest(Class::Large)), [Incarnation(1)]);
        write(&mut ledger, 1, MAX);
        assert_eq!(pressures(&ledger), [8_300; 4], "memory is bounded even if indexing fails");
    }

    #[test]
    fn a_damaged_database_slows_down_no_other_and_gets_no_index_job() {
        let (mut ledger, damaged) = (ledger(), Incarnation(1));
        write(&mut ledger, 1, 2 * MAX);
        write(&mut ledger, 2, 300);
        ledger.set_damaged(damaged, true);
        assert_eq!([Incarnation(2), damaged].map(|id| ledger.pressure(id, MAX)), [300, 2 * MAX]);
        assert_eq!(Vec::from_iter(ledger.largest(Class::Large)), [Incarnation(2)]);
        assert_eq!((ledger.oldest(0), ledger.damaged_pinning(Some(0))), (Some(damaged), vec![]));
        ledger.begin_entry(3 * MAX);
        assert_eq!(ledger.damaged_pinning(Some(0)), [damaged]);
        ledger.begin_entry(2 * MAX);
        ledger.move_to_end(damaged, 1, 0);
        assert_eq!((ledger.oldest(0), ledger.damaged_pinning(Some(0))), (Some(Incarnation(2)), vec![]));
        ledger.set_damaged(damaged, false);
        assert_eq!(ledger.load(Class::Large), 2 * MAX + 300);
    }

    #[test]
    fn the_totals_and_the_order_follow_any_sequence_of_writes_and_adoptions() {
        let (mut ledger, mut rng, mut end) =
            (ledger(), fastrand::Rng::with_seed(annals_seeds::first_seed(52)), 0);
        // The offset and the size of each transaction of each database.
        let mut model: [Vec<(u64, u64)>; 8] = Default::default();
        let sum = |novelty: &[(u64, u64)]| novelty.iter().map(|(_, bytes)| bytes).sum::<u64>();
        for _ in 0..2_000 {
            let (id, bytes) = (rng.usize(..model.len()), rng.u64(1..150));
            let novelty = &mut model[id];
            if rng.u8(..4) == 0 {
                novelty.drain(..rng.usize(..=novelty.len()));
                ledger.reduce(Incarnation(id as u128), novelty.len() as u64, sum(novelty), 0);
            } else {
                novelty.push((end, bytes));
                write(&mut ledger, id as u128, bytes);
                assert!(ledger.entry.1 >= end + bytes);
                end = ledger.entry.1;
            }
            let large = (0..).zip(&model).filter(|(_, novelty)| sum(novelty) >= 250);
            let mut pinning: Vec<_> =
                large.clone().map(|(id, it)| (end - it[0].0, Incarnation(id))).collect();
            pinning.sort_by(|a, b| b.cmp(a));
            assert_eq!(Vec::from_iter(ledger.pinning(Class::Large, 0)), pinning);
            assert_eq!(ledger.load(Class::Large), large.map(|(_, novelty)| sum(novelty)).sum::<u64>());
            assert_eq!(ledger.bytes(), model.iter().map(|novelty| sum(novelty)).sum::<u64>());
        }
    }
}
