//! The upward pass of a pull: builds maps from the data that was read.

use annals_edn::{Edn, Error};

use super::super::layout::{AttributeSlot, id_key};
use super::{AttributeRead, ID, PullRun, SKIP, SlotRef, ValueDisplay};
use crate::values::datum::value_to_edn;

/// The output of each node of a visit; `None` for a node without any match.
#[derive(Default)]
struct NodeForms {
    shown: Vec<Option<Edn>>,
    /// the remaining number of uses of each
    wanted: Vec<u32>,
}

impl NodeForms {
    /// The output of `node`: a clone, or the original on its last use.
    fn take(&mut self, node: u32) -> Option<Edn> {
        let (node, left) = (node as usize, &mut self.wanted[node as usize]);
        *left -= 1;
        if *left == 0 { self.shown[node].take() } else { self.shown[node].clone() }
    }
}

impl PullRun<'_, '_> {
    /// The forms of the first visit, which holds the requested entities.
    pub(super) fn assemble(&mut self) -> Result<Vec<Option<Edn>>, Error> {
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
        Ok(forms.swap_remove(0).shown)
    }

    fn visit_forms(&self, at: usize, forms: &mut [NodeForms]) -> Result<Vec<Option<Edn>>, Error> {
        let visit = &self.visits[at];
        let level = &self.layout.levels[visit.level];
        let width = visit.read.len() + usize::from(level.id.is_some());
        let mut shown = Vec::with_capacity(visit.nodes.len());
        for (number, node) in visit.nodes.iter().enumerate() {
            if number % 4096 == 0 {
                self.pull.check()?;
            }
            let mut entries: Vec<(Edn, Edn)> = Vec::with_capacity(width.min(16));
            if let Some(key) = &level.id {
                entries.push((key.clone(), Edn::long(node.entity as i64)));
            }
            for read in &visit.read {
                let slot = match &read.slot {
                    SlotRef::Slot(slot) => &level.slots[*slot],
                    SlotRef::Found(slot) => slot,
                };
                if let Some(value) = self.slot_form(slot, read, number, level.wildcard, forms)?
                    && !entries.iter().any(|(key, _)| *key == slot.key)
                {
                    entries.push((slot.key.clone(), value));
                }
            }
            shown.push((!entries.is_empty()).then(|| Edn::map(entries)));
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
    ) -> Result<Option<Edn>, Error> {
        let (first, count) = read.spans[node];
        let one = |at: u32, position: u32, forms: &mut [NodeForms]| match &read.shown {
            ValueDisplay::Value => Some(value_to_edn(&read.values.get(at as usize))),
            ValueDisplay::Id => Some(id_form(read, at, wildcard)),
            ValueDisplay::Visit { visit, nodes, starts } => match nodes[(starts[node] + position) as usize] {
                SKIP => None,
                ID => Some(id_form(read, at, wildcard)),
                child => forms[*visit].take(child),
            },
        };
        let found = match slot.is_many() {
            false if count > 0 => one(first, 0, forms),
            false => None,
            true => {
                let mut items: Vec<Edn> = Vec::with_capacity(count as usize);
                items.extend((0..count).filter_map(|at| one(first + at, at, forms)));
                (!items.is_empty()).then(|| Edn::vector(items))
            }
        };
        let found = match slot.xform {
            Some(xform) => {
                let form = xform.apply(found.as_ref().unwrap_or(&Edn::nil()))?;
                (!form.is_nil()).then_some(form)
            }
            None => found,
        };
        Ok(found.or_else(|| slot.default.clone()))
    }
}

fn id_form(read: &AttributeRead, at: u32, wildcard: Option<crate::syntax::pull_pattern::Wildcard>) -> Edn {
    let id = read.values.get(at as usize).as_integer().unwrap_or_default();
    Edn::map(vec![(id_key(wildcard), Edn::long(id))])
}
