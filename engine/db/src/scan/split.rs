//! Splits a range of one attribute into parts that several threads can read in parallel.

use std::ops::Bound;

use super::by_value::contains;
use super::run_cursor::RunCursor;
use crate::attribute_columns::LayerWindow;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::order::Index;
use crate::datoms::range::{Key, Range};
use crate::datoms::value::{Value, ValueRef};
use crate::sources::Sources;

impl Sources {
    /// See [`crate::Db::split`].
    pub(crate) fn split(&self, range: &Range, rows: usize) -> Vec<Range> {
        let is_cut = |a: &AttrId| match range.index {
            Index::Eavt => false,
            Index::Aevt => true,
            Index::Avet => self.avet_is_whole(*a),
        };
        let Some(a) = range.attribute().filter(is_cut) else { return vec![range.clone()] };
        let mut borders = self.borders(range, a, rows.max(1));
        borders.sort_by(|x, y| range.index.cmp_eav(&x.first_row(a), &y.first_row(a)));
        borders.dedup();
        let (mut parts, mut rest) = (Vec::new(), range.clone());
        for border in borders.into_iter().filter(|border| contains(range, &border.first_row(a))) {
            let key = Key { e: Some(border.e), a: Some(a), v: border.v };
            parts.push(Range { end: Bound::Excluded(key.clone()), ..rest.clone() });
            rest.start = Bound::Included(key);
        }
        parts.push(rest);
        parts
    }

    /// Split points about every `rows` rows of each source; in trees, at leaf boundaries.
    fn borders(&self, range: &Range, a: AttrId, rows: usize) -> Vec<Border> {
        let (window, by_value, mut borders) = (self.window(), range.index == Index::Avet, Vec::new());
        for held in &self.layers {
            let Some(span) = LayerWindow::of(&window, held) else { continue };
            for run in held.layer.sorted_runs(range.index, held.end).runs() {
                let Some(part) = RunCursor::open(&held.layer, run, span, range, window.history) else {
                    continue;
                };
                let events = (part.at..part.end).step_by(rows).skip(1).map(|row| part.event(row));
                borders.extend(
                    events.map(|event| Border { e: EntityId(event.e), v: by_value.then(|| event.value()) }),
                );
            }
        }
        for (tree, _) in self.trees(range.index, &window) {
            let mut passed = 0;
            for entry in &tree.entries()[tree.leaf_range(range)] {
                let v = entry.sep.v.as_ref().filter(|_| by_value);
                if passed >= rows && entry.sep.a == Some(a) && v.is_some() == by_value {
                    borders.push(Border { e: entry.sep.e.unwrap_or(EntityId(0)), v: v.cloned() });
                    passed = 0;
                }
                passed += entry.count as usize;
            }
        }
        borders
    }
}

/// The start of a part: an entity, or in AVET a value and an entity.
#[derive(PartialEq)]
struct Border {
    e: EntityId,
    v: Option<Value>,
}

impl Border {
    fn first_row(&self, a: AttrId) -> DatomRef<'_> {
        // No value sorts before `false`.
        let v = self.v.as_ref().map_or(ValueRef::Boolean(false), Value::as_ref);
        DatomRef { e: self.e, a, v, t: T(0), added: true }
    }
}
