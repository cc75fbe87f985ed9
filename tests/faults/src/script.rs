//! Generates the requests of a session from a seed, for four workloads.

use std::collections::BTreeMap;

use crate::history::{Answer, Call, Change, Event, Family, Key};

/// How many accounts there are, each with [`FIRST_BALANCE`] at first.
const ACCOUNTS: u64 = 5;
const FIRST_BALANCE: i64 = 100;
/// Lists and registers that are in use at a time, and for how many calls: none gets long.
const IN_USE: u64 = 3;
const CALLS_PER_WINDOW: u64 = 1_000;
/// So many calls in a row name the same new person.
const CALLS_PER_PERSON: u64 = 24;

/// One session's part of a workload.
pub struct Script {
    family: Family,
    random: fastrand::Rng,
    /// what it read last, where values are swapped
    seen: BTreeMap<Key, i64>,
}

impl Script {
    /// The script of session `number`: sessions take turns at the workloads.
    #[must_use]
    pub fn new(number: usize, seed: u64) -> Script {
        let family = [Family::List, Family::Register, Family::Account, Family::Person][number % 4];
        let random = fastrand::Rng::with_seed(seed.wrapping_add(number as u64));
        Script { family, random, seen: BTreeMap::new() }
    }

    /// What must be there before the sessions begin.
    #[must_use]
    pub fn opening() -> Call {
        Call::Write(accounts().into_iter().map(|key| Change::Set(key, FIRST_BALANCE)).collect())
    }

    /// The call with this number. It also is what the call writes, so that every value tells where it comes from.
    pub fn next(&mut self, id: u64) -> Call {
        let keys = self.keys(id);
        if self.random.u8(..2) == 0 {
            return Call::Read { keys, strict: self.random.bool() };
        }
        let (key, value) = (keys[self.random.usize(..keys.len())], id as i64);
        match self.family {
            Family::List => {
                let other = keys[self.random.usize(..keys.len())];
                let both = [Change::Add(key, value), Change::Add(other, value)];
                Call::Write(both[..1 + usize::from(key != other)].to_vec())
            }
            Family::Person => Call::Write(vec![Change::Add(key, value)]),
            Family::Register => Call::Write(vec![match self.seen.get(&key) {
                Some(old) if self.random.bool() => Change::Swap(key, *old, value),
                _ => Change::Set(key, value),
            }]),
            Family::Account => self.pay(&keys),
        }
    }

    /// A payment by the balances that were read last.
    fn pay(&mut self, keys: &[Key]) -> Call {
        let from = self.random.usize(..keys.len());
        let to = (from + 1 + self.random.usize(..keys.len() - 1)) % keys.len();
        let (Some(payer), Some(payee)) = (self.seen.get(&keys[from]), self.seen.get(&keys[to])) else {
            return Call::Read { keys: keys.to_vec(), strict: false };
        };
        let sum = self.random.i64(1..10);
        Call::Write(vec![
            Change::Swap(keys[from], *payer, payer - sum),
            Change::Swap(keys[to], *payee, payee + sum),
        ])
    }

    fn keys(&self, id: u64) -> Vec<Key> {
        let numbers = match self.family {
            Family::Account => return accounts(),
            Family::Person => id / CALLS_PER_PERSON..id / CALLS_PER_PERSON + 1,
            _ => id / CALLS_PER_WINDOW * IN_USE..(id / CALLS_PER_WINDOW + 1) * IN_USE,
        };
        numbers.map(|number| Key { family: self.family, number }).collect()
    }

    /// Learns from the answer.
    pub fn heard(&mut self, event: &Event) {
        match (&event.call, &event.answer) {
            (_, Answer::Facts(_, facts)) if !self.family.is_many() => {
                self.seen = facts.iter().map(|fact| (fact.key, fact.value)).collect();
            }
            // The balances are not these any more.
            (Call::Write(_), _) if self.family == Family::Account => self.seen.clear(),
            _ => {}
        }
    }
}

fn accounts() -> Vec<Key> {
    (0..ACCOUNTS).map(|number| Key { family: Family::Account, number }).collect()
}
