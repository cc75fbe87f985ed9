//! The upward pass of a pull: builds maps from the data that was read.

use annals_db::ValueRef;
use annals_edn::{Edn, Error, Node};
use smallvec::SmallVec;

use super::super::layout::{AttributeSlot, PatternLevel, id_key};
use super::wildcard::Entries;
use super::{AttributeRead, ID, PullRun, SKIP, SlotRef, ValueDisplay};
use crate::syntax::pull_pattern::Wildcard;
use crate::values::datum::value_to_edn;

/// The size of a map entry without the contents of its value.
pub(super) const ENTRY_BYTES: usize = size_of::<(Edn, Edn)>();

/// A form with its approximate size in bytes.
type SizedForm = (Edn, usize);

/// The output of each node of a visit; `None` for a node without any match.
#[derive(Default)]
struct NodeForms {
    shown: Vec<Option<SizedForm>>,
    /// the remaining number of uses of each
    wanted: Vec<u32>,
}

impl PullRun<'_, '_> {
    /// The forms of the requested entities, which the first visit holds: those at `order`, or each of them.
    pub(super) fn assemble(&mut self, order: Option<&[u32]>) -> Result<Vec<Edn>, Error> {
        let mut forms: Vec<NodeForms> = self.visits.iter().map(|_| NodeForms::default()).collect();
        for read in self.visits.iter().flat_map(|visit| &visit.read) {
            if let ValueDisplay::Visit { visit, nodes, .. } = &read.shown {
                let wanted = &mut forms[*visit].wanted;
                wanted.resize(self.visits[*visit].nodes.len(), 0);
                nodes.iter().filter(|node| **node < ID).for_each(|node| wanted[*node as usize] += 1);
            }
        }
        for at in (0..self.visits.len()).rev() {
            let scanned = std::mem::take(&mut self.visits[at].scanned);
            let shown = self.visit_forms(at, scanned, &mut forms)?;
            forms[at].shown = shown;
        }
        let mut roots = forms.swap_remove(0);
        let or_nil = |form: Option<SizedForm>| form.map_or_else(Edn::nil, |(form, _)| form);
        let Some(order) = order else { return Ok(roots.shown.into_iter().map(or_nil).collect()) };
        roots.wanted = vec![0; roots.shown.len()];
        order.iter().for_each(|node| roots.wanted[*node as usize] += 1);
        order.iter().map(|node| self.take(&mut roots, *node).map(or_nil)).collect()
    }

    /// The output of `node`: a clone, or the original on its last use. Clones can make a result exponentially larger
    /// than the data that was read.
    fn take(&self, forms: &mut NodeForms, node: u32) -> Result<Option<SizedForm>, Error> {
        let (form, left) = (&mut forms.shown[node as usize], &mut forms.wanted[node as usize]);
        *left -= 1;
        if *left == 0 {
            return Ok(form.take());
        }
        self.facts.grow(form.as_ref().map_or(0, |(_, bytes)| *bytes))?;
        Ok(form.clone())
    }

    fn visit_forms(
        &self,
        at: usize,
        scanned: Vec<Entries>,
        forms: &mut [NodeForms],
    ) -> Result<Vec<Option<SizedForm>>, Error> {
        let visit = &self.visits[at];
        let level = &self.layout.levels[visit.level];
        let width = visit.read.len() + usize::from(level.id.is_some());
        let slots: SmallVec<&AttributeSlot, 8> = visit.read.iter().map(|read| read.slot.of(level)).collect();
        let keys = || level.id.iter().chain(slots.iter().map(|slot| &slot.key));
        // The keys of a wildcard differ. Without one, those of several entities are compared once instead of once per map.
        let has_repeats = || keys().enumerate().any(|(i, key)| keys().take(i).any(|earlier| earlier == key));
        let may_repeat =
            !level.slots.is_empty() && (visit.nodes.len() == 1 || level.wildcard.is_some() || has_repeats());
        let (mut shown, mut scanned) = (Vec::with_capacity(visit.nodes.len()), scanned.into_iter());
        for (number, node) in visit.nodes.iter().enumerate() {
            if number % 4096 == 0 {
                self.pull.check()?;
            }
            let Entries { entries: scanned, mut bytes } = scanned.next().unwrap_or_default();
            let mut entries: Vec<(Edn, Edn)> = Vec::with_capacity(width.min(16) + scanned.len());
            bytes += width.min(16) * ENTRY_BYTES;
            self.facts.grow(width.min(16) * ENTRY_BYTES)?;
            if let Some(key) = &level.id {
                entries.push((key.clone(), Edn::long(node.entity as i64)));
            }
            // Only the keys of the slots, which come first, can occur again.
            let mut add = |key: Edn, value: Edn| {
                if !(may_repeat && entries.iter().take(1 + level.slots.len()).any(|(known, _)| *known == key))
                {
                    entries.push((key, value));
                }
            };
            let mut scanned = scanned.into_iter().peekable();
            for (read, slot) in visit.read.iter().zip(&slots) {
                if let (SlotRef::Found(_), Some(component)) = (&read.slot, &slot.attribute) {
                    while let Some((_, key, value)) = scanned.next_if(|(a, ..)| *a < component.id) {
                        add(key, value);
                    }
                }
                if let Some((value, value_bytes)) =
                    self.slot_form(slot, read, number, level.wildcard, forms)?
                {
                    add(slot.key.clone(), value);
                    bytes += value_bytes;
                }
            }
            scanned.for_each(|(_, key, value)| add(key, value));
            shown.push((!entries.is_empty()).then(|| (Edn::map(entries), bytes)));
        }
        Ok(shown)
    }

    fn slot_form(
        &self,
        slot: &AttributeSlot,
        read: &AttributeRead,
        node: usize,
        wildcard: Option<Wildcard>,
        forms: &mut [NodeForms],
    ) -> Result<Option<SizedForm>, Error> {
        let (first, count) = read.spans[node];
        // Nested entities have been accounted for already.
        let (mut bytes, mut nested_bytes) = (0, 0);
        let mut one = |position: u32| {
            let at = first + position;
            let form = match &read.shown {
                ValueDisplay::Value => value_to_edn(&read.values.get(at as usize)),
                ValueDisplay::Id => id_form(&read.values.get(at as usize), wildcard),
                ValueDisplay::Visit { visit, nodes, starts } => {
                    match nodes[(starts[node] + position) as usize] {
                        SKIP => return Ok(None),
                        ID => id_form(&read.values.get(at as usize), wildcard),
                        child => {
                            let (form, size) = self.take(&mut forms[*visit], child)?.unzip();
                            nested_bytes += size.unwrap_or_default();
                            return Ok::<_, Error>(form);
                        }
                    }
                }
            };
            bytes += own_bytes(&form);
            Ok(Some(form))
        };
        let found = match slot.is_many() {
            false if count > 0 => one(0)?,
            false => None,
            true => {
                let mut items: Vec<Edn> = Vec::with_capacity(count as usize);
                for position in 0..count {
                    items.extend(one(position)?);
                }
                bytes += items.capacity() * size_of::<Edn>();
                (!items.is_empty()).then(|| Edn::vector(items))
            }
        };
        self.facts.grow(bytes)?;
        let found = match slot.xform {
            Some(xform) => {
                let form = xform.apply(found.as_ref().unwrap_or(&Edn::nil()))?;
                (!form.is_nil()).then_some(form)
            }
            None => found,
        };
        Ok(found.or_else(|| slot.default.clone()).map(|form| (form, bytes + nested_bytes)))
    }
}

impl SlotRef {
    fn of<'s>(&'s self, level: &'s PatternLevel) -> &'s AttributeSlot {
        match self {
            SlotRef::Slot(slot) => &level.slots[*slot],
            SlotRef::Found(slot) => slot,
        }
    }
}

/// The size of what a value or a reference without a subpattern has allocated.
pub(super) fn own_bytes(form: &Edn) -> usize {
    match &form.node {
        Node::Str(text) => text.len(),
        Node::Map(_) => ENTRY_BYTES,
        _ => 0,
    }
}

pub(super) fn id_form(id: &ValueRef<'_>, wildcard: Option<Wildcard>) -> Edn {
    Edn::map(vec![(id_key(wildcard), Edn::long(id.as_integer().unwrap_or_default()))])
}
