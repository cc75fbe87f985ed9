//! The upward pass of a pull: builds maps from the data that was read.

use annals_edn::{Edn, Error, Node};
use smallvec::SmallVec;

use super::super::layout::{AttributeSlot, PatternLevel, id_key};
use super::{AttributeRead, ID, PullRun, SKIP, SlotRef, ValueDisplay};
use crate::values::datum::value_to_edn;

/// The size of a map entry without the contents of its value.
const ENTRY_BYTES: usize = size_of::<(Edn, Edn)>();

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
            let shown = self.visit_forms(at, &mut forms)?;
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
        self.grow(form.as_ref().map_or(0, |(_, bytes)| *bytes))?;
        Ok(form.clone())
    }

    fn visit_forms(&self, at: usize, forms: &mut [NodeForms]) -> Result<Vec<Option<SizedForm>>, Error> {
        let visit = &self.visits[at];
        let level = &self.layout.levels[visit.level];
        let width = visit.read.len() + usize::from(level.id.is_some());
        let slots: SmallVec<[&AttributeSlot; 8]> =
            visit.read.iter().map(|read| read.slot.of(level)).collect();
        let keys = || level.id.iter().chain(slots.iter().map(|slot| &slot.key));
        // For several entities, the keys are compared once instead of once per map.
        let may_repeat = visit.nodes.len() == 1
            || keys().enumerate().any(|(i, key)| keys().take(i).any(|earlier| earlier == key));
        let mut shown = Vec::with_capacity(visit.nodes.len());
        for (number, node) in visit.nodes.iter().enumerate() {
            if number % 4096 == 0 {
                self.pull.check()?;
            }
            let mut entries: Vec<(Edn, Edn)> = Vec::with_capacity(width.min(16));
            let mut bytes = entries.capacity() * ENTRY_BYTES;
            self.grow(bytes)?;
            if let Some(key) = &level.id {
                entries.push((key.clone(), Edn::long(node.entity as i64)));
            }
            for (read, slot) in visit.read.iter().zip(&slots) {
                if let Some((value, value_bytes)) =
                    self.slot_form(slot, read, number, level.wildcard, forms)?
                    && !(may_repeat && entries.iter().any(|(key, _)| *key == slot.key))
                {
                    entries.push((slot.key.clone(), value));
                    bytes += value_bytes;
                }
            }
            shown.push((!entries.is_empty()).then(|| (Edn::map(entries), bytes)));
        }
        Ok(shown)
    }

    fn slot_form(
        &self,
        slot: &AttributeSlot,
        read: &AttributeRead,
        node: usize,
        wildcard: Option<crate::syntax::pull_pattern::Wildcard>,
        forms: &mut [NodeForms],
    ) -> Result<Option<SizedForm>, Error> {
        let (first, count) = read.spans[node];
        // Nested entities have been accounted for already.
        let (mut own_bytes, mut nested_bytes) = (0, 0);
        let mut one = |position: u32| {
            let at = first + position;
            let form = match &read.shown {
                ValueDisplay::Value => value_to_edn(&read.values.get(at as usize)),
                ValueDisplay::Id => id_form(read, at, wildcard),
                ValueDisplay::Visit { visit, nodes, starts } => {
                    match nodes[(starts[node] + position) as usize] {
                        SKIP => return Ok(None),
                        ID => id_form(read, at, wildcard),
                        child => {
                            let (form, bytes) = self.take(&mut forms[*visit], child)?.unzip();
                            nested_bytes += bytes.unwrap_or_default();
                            return Ok::<_, Error>(form);
                        }
                    }
                }
            };
            own_bytes += match &form.node {
                Node::Str(text) => text.len(),
                Node::Map(_) => ENTRY_BYTES,
                _ => 0,
            };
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
                own_bytes += items.capacity() * size_of::<Edn>();
                (!items.is_empty()).then(|| Edn::vector(items))
            }
        };
        self.grow(own_bytes)?;
        let found = match slot.xform {
            Some(xform) => {
                let form = xform.apply(found.as_ref().unwrap_or(&Edn::nil()))?;
                (!form.is_nil()).then_some(form)
            }
            None => found,
        };
        Ok(found.or_else(|| slot.default.clone()).map(|form| (form, own_bytes + nested_bytes)))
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

fn id_form(read: &AttributeRead, at: u32, wildcard: Option<crate::syntax::pull_pattern::Wildcard>) -> Edn {
    let id = read.values.get(at as usize).as_integer().unwrap_or_default();
    Edn::map(vec![(id_key(wildcard), Edn::long(id))])
}
