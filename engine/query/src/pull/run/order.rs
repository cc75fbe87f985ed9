//! Sorts the entities that a collection refers to, before its limit applies.

use annals_db::overlapped;
use annals_db::{Cardinality, Column};
use annals_edn::{Code, Error};

use super::super::layout::{AttributeSlot, SortedBy};
use super::facts::FactReader;
use crate::batches::frame::FrameColumn;
use crate::batches::identity::packed;
use crate::batches::key_table::NONE;
use crate::batches::nils::gather_or;
use crate::batches::radix_sort;
use crate::batches::sort::{self, SortKey};
use crate::values::datum::Datum;

/// The memory of sorting one entity, without its keys.
const SORTED_BYTES: usize = 64;

impl FactReader<'_, '_> {
    /// `values` in the order of `slot` within each run of equal `owners`. Ties are in the order of ids.
    pub(super) fn sorted(
        self,
        slot: &AttributeSlot,
        owners: &[u32],
        values: &Column,
    ) -> Result<Column, Error> {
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
        Ok(values.gather(&sort::sorted(&cols, ids.len(), &keys, false, &|_| self.pull.check())?))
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
