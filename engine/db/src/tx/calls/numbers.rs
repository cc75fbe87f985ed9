//! Negative numbers among the arguments of a call, each of which may be a tempid or an amount.
//!
//! A query finds no facts for a negative number, however it has reached an entity position. To learn whether that matters,
//! the call runs with the entities in place of those numbers, once with their facts and once without.

use annals_edn::{Edn, Node};
use rustc_hash::FxHashSet;

use crate::Result;
use crate::database::{Db, Filter};
use crate::datoms::id::EntityId;
use crate::datoms::range::Batch;
use crate::datoms::value::ValueRef;
use crate::tx::temp::TempidEntities;

/// Hides the facts of some entities, and the references to them.
#[derive(Default)]
pub(super) struct Unseen(FxHashSet<EntityId>);

/// Whether `form` contains a negative number that satisfies `is_meant`.
pub(super) fn has_negative(form: &Edn, is_meant: &dyn Fn(&Edn) -> bool) -> bool {
    match &form.node {
        Node::Long(n) => *n < 0 && is_meant(form),
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            items.iter().any(|item| has_negative(item, is_meant))
        }
        Node::Map(entries) => {
            entries.iter().any(|(key, value)| has_negative(key, is_meant) || has_negative(value, is_meant))
        }
        _ => false,
    }
}

impl Unseen {
    /// Replaces the numbers in `form` that are `tempids` by their entities, and hides those.
    pub(super) fn resolve(&mut self, form: &mut Edn, tempids: &TempidEntities) {
        match &mut form.node {
            Node::Long(_) => {
                if let Some(e) = tempids.get(form) {
                    self.0.insert(e);
                    form.node = Node::Long(e.as_long());
                }
            }
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                items.iter_mut().for_each(|item| self.resolve(item, tempids));
            }
            Node::Map(entries) => {
                for (key, value) in entries {
                    self.resolve(key, tempids);
                    self.resolve(value, tempids);
                }
            }
            _ => {}
        }
    }
}

impl Filter for Unseen {
    fn keep(&self, _: &Db, rows: &Batch) -> Result<Vec<bool>> {
        let is_hidden = |row: usize| {
            self.0.contains(&EntityId(rows.e[row]))
                || matches!(rows.v.get(row), ValueRef::Ref(target) if self.0.contains(&target))
        };
        Ok((0..rows.rows).map(|row| !is_hidden(row)).collect())
    }

    fn name(&self) -> &str {
        "unseen tempids"
    }
}
