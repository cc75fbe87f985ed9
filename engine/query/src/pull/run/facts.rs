//! Reads the facts that a pull selects. The reads of one depth are independent, so they share their round trips.

use std::cell::Cell;

use annals_db::{AttrId, Column};
use annals_db::{attempt_has_missed, overlapped};
use annals_edn::{Code, Error};

use super::super::layout::PatternLevel;
use super::Pull;
use super::wildcard::WildcardFacts;

/// A pull reports to its governor each time that it has grown by this many bytes.
const REPORTED_BYTES: usize = 64 << 10;
/// The number of entities that are looked up between two cancellation checks.
const PROBED: usize = 8192;

/// Reads for one run of a pull, and accounts for its memory.
#[derive(Clone, Copy)]
pub(super) struct FactReader<'p, 'a> {
    pub(super) pull: &'p Pull<'a>,
    /// the approximate size of all that has been read and assembled
    pub(super) bytes: &'p Cell<usize>,
}

/// The values of one attribute, after the index of the entity of each.
pub(super) type Values = (Vec<u32>, Column);

/// The result of one read.
pub(super) enum Facts {
    Slot(Values),
    Wildcard(WildcardFacts),
}

impl FactReader<'_, '_> {
    /// For each level with its ascending entities: the facts of each readable slot, and then those of its wildcard.
    pub(super) fn read<'v>(
        self,
        visits: impl Iterator<Item = (&'v PatternLevel, &'v [u64])>,
    ) -> impl Iterator<Item = Result<Facts, Error>> {
        let reads = visits.flat_map(|(level, keys)| {
            let slots = level.slots.iter().filter_map(|slot| Some((slot.readable()?.id, slot)));
            slots.map(Some).chain(level.wildcard.map(|_| None)).map(move |slot| (level, keys, slot))
        });
        overlapped(reads, move |&(level, keys, slot)| {
            let before = self.bytes.get();
            let facts = match slot {
                Some((a, slot)) if slot.is_sorted() => self.probe_unsorted(a, slot, keys).map(Facts::Slot),
                Some((a, slot)) => self.probe(a, slot.reverse, keys).map(Facts::Slot),
                None => self.scan(level, keys).map(Facts::Wildcard),
            };
            if attempt_has_missed() {
                self.bytes.set(before);
            }
            facts
        })
    }

    /// Accounts for `bytes` that are about to be allocated.
    pub(super) fn grow(self, bytes: usize) -> Result<(), Error> {
        let before = self.bytes.get();
        let after = before.saturating_add(bytes);
        self.bytes.set(after);
        if before / REPORTED_BYTES == after / REPORTED_BYTES {
            return Ok(());
        }
        if after > self.pull.max_bytes {
            let message = format!("the pull exceeded the memory limit of {} bytes", self.pull.max_bytes);
            let error = Error::new(Code::MemoryBudgetExceeded, message).with("limit", self.pull.max_bytes);
            return Err(error.hint("give its long lists a limit, as in [:some/attribute :limit 100]"));
        }
        self.pull.governor.reserve(after);
        self.pull.governor.pace(0);
        self.pull.check()
    }

    /// Probes an attribute, forward or in reverse.
    pub(super) fn probe(self, a: AttrId, reverse: bool, keys: &[u64]) -> Result<Values, Error> {
        let db = self.pull.db;
        let probe = |keys: &&[u64]| {
            self.pull.check()?;
            match reverse {
                true => db
                    .probe_values(a, &Column::Ref(keys.to_vec()), false)
                    .map(|it| (it.input, Column::Ref(it.e))),
                false => db.probe_entities(a, keys, false).map(|it| (it.input, it.v)),
            }
        };
        let (mut input, mut found) = (Vec::new(), Column::Mixed(Vec::new()));
        for (chunk, probed) in overlapped(keys.chunks(PROBED), probe).enumerate() {
            let (numbers, values) = probed?;
            self.grow(values.text_bytes())?;
            if chunk == 0 {
                (input, found) = (numbers, values);
            } else {
                input.extend(numbers.iter().map(|number| number + (chunk * PROBED) as u32));
                found.extend_range(&values, 0..values.len());
            }
        }
        Ok((input, found))
    }
}
