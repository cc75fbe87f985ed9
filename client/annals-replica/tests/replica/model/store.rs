//! The store that the tabs of one device share.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use annals_replica::v1::{QueueEntry, Record, StoreRead, StoreWrite};
use annals_wire::db::incarnation_from_wire;
use annals_wire::{Message, v1};
use bytes::Bytes;

#[derive(Clone, Default)]
pub struct Store(pub Rc<RefCell<State>>);

/// Records and entries are numbered from one sequence.
#[derive(Clone, Default)]
pub struct State {
    /// Only the tab that has incremented this last can write records.
    pub epoch: u64,
    last: u64,
    /// The number of the latest snapshot.
    snapshot: u64,
    pub records: Vec<(u64, Bytes)>,
    /// With the ids of their transactions.
    pub entries: Vec<(u64, Bytes, Bytes)>,
    /// The id of every entry that was ever stored, in order.
    pub appended: Vec<Bytes>,
    /// The ids of the entries that were made without data, and therefore belong to no incarnation.
    pub unbound: BTreeSet<Bytes>,
}

/// The last record and the last entry that a tab knows.
#[derive(Clone, Copy, Default)]
pub struct Cursor {
    pub record: u64,
    entry: u64,
}

impl Store {
    pub fn append(&self, tx_id: Bytes, entry: Bytes) {
        let state = &mut *self.0.borrow_mut();
        state.last += 1;
        state.appended.push(tx_id.clone());
        if QueueEntry::decode(entry.clone()).is_ok_and(|entry| entry.incarnation.is_empty()) {
            state.unbound.insert(tx_id.clone());
        }
        state.entries.push((state.last, tx_id, entry));
    }

    /// Returns the number of the record.
    pub fn write(&self, write: StoreWrite) -> u64 {
        let state = &mut *self.0.borrow_mut();
        state.last += 1;
        if write.is_snapshot {
            state.records.clear();
            state.snapshot = state.last;
        }
        state.records.push((state.last, write.record));
        state.entries.retain(|(_, id, _)| !write.dequeue.contains(id));
        state.last
    }

    /// Everything after `cursor`, and the new cursor.
    pub fn read(&self, cursor: Option<Cursor>) -> (StoreRead, Cursor) {
        let state = self.0.borrow();
        let cursor = cursor.filter(|cursor| cursor.record >= state.snapshot);
        let after = cursor.unwrap_or_default();
        let read = StoreRead {
            is_whole: cursor.is_none(),
            records: state.records.iter().filter(|it| it.0 > after.record).map(|it| it.1.clone()).collect(),
            entries: state.entries.iter().filter(|it| it.0 > after.entry).map(|it| it.2.clone()).collect(),
        };
        (read, Cursor { record: state.last, entry: state.last })
    }

    /// An independent store with the same contents.
    pub fn copy(&self) -> Store {
        Store(Rc::new(RefCell::new(self.0.borrow().clone())))
    }

    /// The incarnation and the t of the latest record, or zeros.
    pub fn basis(&self) -> (u128, u64) {
        let last = self.0.borrow().records.last().and_then(|(_, record)| Record::decode(record.clone()).ok());
        last.and_then(|record| record.advance).as_ref().map_or((0, 0), basis_of)
    }

    /// The size of the records.
    pub fn bytes(&self) -> usize {
        self.0.borrow().records.iter().map(|(_, record)| record.len()).sum()
    }

    pub fn contains(&self, text: &str) -> bool {
        self.records_contain(text) || self.0.borrow().entries.iter().any(|it| contains(&it.2, text))
    }

    /// The same, apart from the checks that the replica has added to pending entries.
    pub fn contains_outside_checks(&self, text: &str) -> bool {
        let without_checks = |bytes: &Bytes| {
            let mut entry = QueueEntry::decode(bytes.clone()).expect("the entry is readable");
            let forms = &mut entry.forms.get_or_insert_default().values;
            forms.truncate(forms.len() - entry.checks as usize);
            entry.encode_to_vec()
        };
        self.records_contain(text)
            || self.0.borrow().entries.iter().any(|it| contains(&without_checks(&it.2), text))
    }

    pub fn records_contain(&self, text: &str) -> bool {
        self.0.borrow().records.iter().any(|it| contains(&it.1, text))
    }
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

pub fn basis_of(advance: &v1::LiveAdvance) -> (u128, u64) {
    (incarnation_from_wire(&advance.incarnation).map_or(0, |it| it.0), advance.basis_t)
}
