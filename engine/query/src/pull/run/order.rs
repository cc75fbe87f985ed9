//! Sorts the entities that a collection refers to, before its limit applies. A long list is sorted once for
//! all batches of a pull, because many rows may share its owner.

use std::cell::{Cell, RefCell};

use annals_db::overlapped;
use annals_db::{AttrId, Cardinality, Column};
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::super::layout::{AttributeSlot, SortedBy};
use super::facts::{FactReader, Values};
use crate::batches::frame::FrameColumn;
use crate::batches::identity::packed;
use crate::batches::key_table::NONE;
use crate::batches::nils::gather_or;
use crate::batches::radix_sort;
use crate::batches::sort::{self, SortKey};
use crate::values::datum::Datum;

/// The memory of sorting one entity, without its keys.
const SORTED_BYTES: usize = 64;
/// A shorter list is not worth remembering.
const MIN_REMEMBERED: usize = 16;
/// The lists are forgotten between two batches once they have more ids.
const MAX_REMEMBERED: usize = 1 << 20;

/// The number of a slot, and the owner of a list.
type ListKey = (usize, u64);

/// The lists that a pull has sorted, each cut to its limit.
#[derive(Default)]
pub(super) struct SortedLists {
    lists: RefCell<FxHashMap<ListKey, Box<[u64]>>>,
    /// their size, in ids
    size: Cell<usize>,
}

impl SortedLists {
    /// Bounds the memory. It must not be called within a batch, which relies on the lists that it has not read.
    pub(super) fn trim(&mut self) {
        if self.size.get() > MAX_REMEMBERED {
            *self = SortedLists::default();
        }
    }
}

impl FactReader<'_, '_> {
    /// Probes attribute `a` of `slot` for those of `keys` whose list has not been sorted yet.
    pub(super) fn probe_unsorted(
        self,
        a: AttrId,
        slot: &AttributeSlot,
        keys: &[u64],
    ) -> Result<Values, Error> {
        let lists = self.pull.sorted.lists.borrow();
        let is_new = |(_, key): &(u32, u64)| !lists.contains_key(&(slot.number, *key));
        let (indexes, new): (Vec<u32>, Vec<u64>) = (0..).zip(keys.iter().copied()).filter(is_new).unzip();
        let (owners, values) = self.probe(a, slot.reverse, &new)?;
        Ok((owners.iter().map(|owner| indexes[*owner as usize]).collect(), values))
    }

    /// The sorted and limited list of each of `keys`, given the result of [`FactReader::probe_unsorted`].
    pub(super) fn sorted_lists(
        self,
        slot: &AttributeSlot,
        keys: &[u64],
        probed: Values,
    ) -> Result<Values, Error> {
        let (owners, values) = probed;
        let sorted = if values.is_empty() { Vec::new() } else { self.sorted(slot, &owners, &values)? };
        let (remembered, limit) = (&self.pull.sorted, slot.limit(self.pull.layout.default_limit));
        let mut lists = remembered.lists.borrow_mut();
        let (mut all_owners, mut all_ids, mut start) = (Vec::new(), Vec::new(), 0);
        for (owner, key) in (0..).zip(keys) {
            let count = owners[start..].iter().take_while(|other| **other == owner).count();
            let own = &sorted[start..start + count.min(limit)];
            start += count;
            if count >= MIN_REMEMBERED {
                lists.insert((slot.number, *key), own.into());
                remembered.size.set(remembered.size.get() + MIN_REMEMBERED + own.len());
            }
            all_ids.extend_from_slice(lists.get(&(slot.number, *key)).map_or(own, |list| list));
            all_owners.resize(all_ids.len(), owner);
        }
        Ok((all_owners, Column::Ref(all_ids)))
    }

    /// `values` in the order of `slot` within each run of equal `owners`. Ties are in the order of ids.
    fn sorted(self, slot: &AttributeSlot, owners: &[u32], values: &Column) -> Result<Vec<u64>, Error> {
        let Column::Ref(ids) = values else {
            let message = format!("{} is not a reference attribute, so it cannot have :order-by", slot.key);
            return Err(
                Error::new(Code::InvalidAttrSpec, message).hint("remove :order-by; its values are ascending")
            );
        };
        self.grow(ids.len() * SORTED_BYTES)?;
        let (entities, numbers) = radix_sort::distinct(ids.clone());
        let read = |(by, _): &&(SortedBy, SortKey)| self.sort_key(by, &entities);
        let mut cols = vec![Column::Ref(owners.iter().copied().map(u64::from).collect()).into()];
        for col in overlapped(&slot.order, read) {
            let col = col?;
            cols.push(numbers.as_ref().map(|numbers| col.gather(numbers)).unwrap_or(col));
            self.grow(cols.last().map_or(0, FrameColumn::bytes))?;
        }
        cols.push(values.clone().into());
        let keys = slot.order.iter().zip(1..).map(|((_, key), column)| SortKey { column, ..*key });
        let keys = Vec::from_iter(
            [SortKey::index(0)].into_iter().chain(keys).chain([SortKey::index(cols.len() - 1)]),
        );
        let order = sort::sorted(&cols, ids.len(), &keys, false, &|_| self.pull.check())?;
        Ok(order.into_iter().map(|row| ids[row as usize]).collect())
    }

    /// The value of each of `entities`, or nil.
    fn sort_key(self, by: &SortedBy, entities: &[u64]) -> Result<FrameColumn, Error> {
        let SortedBy::Attribute(attribute) = by else { return Ok(Column::Ref(entities.to_vec()).into()) };
        if attribute.cardinality == Cardinality::Many {
            let message =
                format!("a pull cannot be ordered by {}, which has cardinality many", attribute.ident);
            return Err(Error::new(Code::InvalidAttrSpec, message)
                .with("attribute", &attribute.ident)
                .hint("order by an attribute of cardinality one"));
        }
        let (owners, values) = self.probe(attribute.id, false, entities)?;
        let mut rows = vec![NONE; entities.len()];
        owners.iter().enumerate().rev().for_each(|(row, owner)| rows[*owner as usize] = row as u32);
        Ok(gather_or(&packed(values.into()), &rows, &Datum::Nil))
    }
}
