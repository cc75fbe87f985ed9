//! The downward pass of a pull: reads the attributes of each level, and finds the entities of the next.

use annals_db::{Column, EntityId, ValueRef};
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::super::layout::{AttributeSlot, ReferencedEntities};
use super::facts::Facts;
use super::wildcard::{Entries, key};
use super::{
    AttributeRead, ID, MAX_PULL_DEPTH, MAX_VISITED, NONE, PathStep, PullRun, PulledNode, SKIP, SlotRef,
    ValueDisplay, Visit,
};
use crate::batches::radix_sort;
use crate::syntax::pull_pattern::{Limit, Wildcard};

/// The entities of a visit.
struct VisitedEntities {
    level: usize,
    /// distinct, ascending
    entities: Vec<u64>,
    /// the index of each node's entity; `None` if node `i` has entity `i`
    of_node: Option<Vec<u32>>,
}

/// A step from one level of a pattern to another.
#[derive(Clone, Copy)]
struct Descent {
    level: usize,
    child: usize,
    /// through a component reference without a subpattern
    parts: bool,
}

/// The facts of the visits of one depth, in the order in which they are used.
type FactStream<'s> = dyn Iterator<Item = Result<Facts, Error>> + 's;

impl PullRun<'_, '_> {
    /// Reads everything that the pattern selects from `entities`, which must be ascending and distinct.
    pub(super) fn read(&mut self, entities: &[u64]) -> Result<(), Error> {
        let nodes = entities.iter().map(|&entity| self.root(0, entity)).collect();
        self.visits.push(Visit { level: 0, nodes, read: Vec::new(), scanned: Vec::new() });
        let mut next = 0;
        while next < self.visits.len() {
            self.pull.check()?;
            self.nodes += self.visits[next..].iter().map(|visit| visit.nodes.len()).sum::<usize>();
            if self.nodes > MAX_VISITED {
                let message = format!("the pull exceeded the limit of {MAX_VISITED} entities");
                return Err(Error::new(Code::PullTooDeep, message).hint("limit the recursion depth"));
            }
            let depth: SmallVec<VisitedEntities, 2> =
                self.visits[next..].iter().map(VisitedEntities::of).collect();
            let layout = self.layout;
            let mut facts =
                self.facts.read(depth.iter().map(|it| (&layout.levels[it.level], &it.entities[..])));
            for keys in &depth {
                let read = self.visit(next, keys, &mut facts)?;
                self.visits[next].read = read;
                next += 1;
            }
        }
        Ok(())
    }

    /// A node that begins a path.
    fn root(&mut self, level: usize, entity: u64) -> PulledNode {
        if !self.layout.levels[level].on_path {
            return PulledNode { entity, path: NONE, seen: false };
        }
        let depth = |slot: &AttributeSlot| match slot.child {
            ReferencedEntities::Recur(depth) => Some(depth.unwrap_or(u64::MAX)),
            _ => None,
        };
        let left = self.layout.levels[level].slots.iter().filter_map(depth).collect();
        self.lefts.push(left);
        self.steps.push(PathStep { entity, parent: NONE, depth: 0, left: self.lefts.len() as u32 - 1 });
        PulledNode { entity, path: self.steps.len() as u32 - 1, seen: false }
    }

    /// A node one step further on the path of `parent`.
    fn step(&mut self, parent: PulledNode, entity: u64, left: u32) -> Result<PulledNode, Error> {
        let depth = self.steps[parent.path as usize].depth + 1;
        if depth > MAX_PULL_DEPTH {
            let message = format!("the pull exceeded the maximum depth of {MAX_PULL_DEPTH}");
            return Err(Error::new(Code::PullTooDeep, message).hint("limit the recursion depth"));
        }
        let mut above = parent.path;
        let mut seen = false;
        while above != NONE && !seen {
            let step = &self.steps[above as usize];
            seen = step.entity == entity;
            above = step.parent;
        }
        self.steps.push(PathStep { entity, parent: parent.path, depth, left });
        Ok(PulledNode { entity, path: self.steps.len() as u32 - 1, seen })
    }

    fn visit(
        &mut self,
        at: usize,
        keys: &VisitedEntities,
        facts: &mut FactStream<'_>,
    ) -> Result<Vec<AttributeRead>, Error> {
        let (level, nodes) = (keys.level, std::mem::take(&mut self.visits[at].nodes));
        let mut read = Vec::with_capacity(self.layout.levels[level].slots.len());
        let mut recursive = 0;
        for slot in 0..self.layout.levels[level].slots.len() {
            let found = self.slot(slot, keys, &nodes, recursive, facts)?;
            recursive += usize::from(matches!(
                self.layout.levels[level].slots[slot].child,
                ReferencedEntities::Recur(_)
            ));
            read.extend(found);
        }
        if let Some(wildcard) = self.layout.levels[level].wildcard {
            self.visits[at].scanned = self.everything(wildcard, keys, &nodes, facts, &mut read)?;
        }
        self.visits[at].nodes = nodes;
        Ok(read)
    }

    /// Reads one slot of a level. `recursive` is its index among the recursive slots.
    fn slot(
        &mut self,
        at: usize,
        keys: &VisitedEntities,
        nodes: &[PulledNode],
        recursive: usize,
        facts: &mut FactStream<'_>,
    ) -> Result<Option<AttributeRead>, Error> {
        let (level, slot) = (keys.level, &self.layout.levels[keys.level].slots[at]);
        let Some(attribute) = slot.readable() else { return Ok(self.absent(at, nodes)) };
        let Some(Facts::Slot((input, mut values))) = facts.next().transpose()? else { return Err(unread()) };
        let (child, mut is_ref) = (slot.child, attribute.is_ref());
        if attribute.value_type.is_none()
            && child != ReferencedEntities::Value
            && let Some(ids) = ids(&values)
        {
            (values, is_ref) = (ids, true);
        }
        if !is_ref && child != ReferencedEntities::Value && !values.is_empty() {
            let message =
                format!("{} is not a reference attribute, so it cannot have a subpattern", attribute.ident);
            return Err(Error::new(Code::InvalidAttrSpec, message).with("attribute", &attribute.ident));
        }
        if !slot.order.is_empty() && slot.is_many() && !values.is_empty() {
            values = self.facts.sorted(slot, &input, &values)?;
        }
        let spans = self.limited_spans(slot, &input, keys);
        self.facts.grow(read_bytes(&values, &spans))?;
        let shown = match child {
            ReferencedEntities::Value => ValueDisplay::Value,
            ReferencedEntities::Id => ValueDisplay::Id,
            ReferencedEntities::Level(child) => {
                self.children(Descent { level, child, parts: false }, &values, &spans, nodes)?
            }
            ReferencedEntities::Part(child) => {
                self.children(Descent { level, child, parts: true }, &values, &spans, nodes)?
            }
            ReferencedEntities::Recur(_) => self.recur(level, recursive, &values, &spans, nodes)?,
        };
        Ok(Some(AttributeRead { slot: SlotRef::Slot(at), values, spans, shown }))
    }

    /// As [`spans`], with the limit of `slot`. Warns if the default limit cuts off any values.
    fn limited_spans(&self, slot: &AttributeSlot, input: &[u32], keys: &VisitedEntities) -> Vec<(u32, u32)> {
        let limit = slot.limit();
        if let (true, Some(attribute), Some(later)) =
            (slot.limit == Limit::Default, &slot.attribute, input.get(limit..))
            && input.iter().zip(later).any(|(key, later)| key == later)
        {
            let _ = attribute;
        }
        spans(input, keys, limit)
    }

    /// A slot without any value.
    fn absent(&self, at: usize, nodes: &[PulledNode]) -> Option<AttributeRead> {
        let (values, spans) = (Column::Mixed(Vec::new()), vec![(0, 0); nodes.len()]);
        Some(AttributeRead { slot: SlotRef::Slot(at), values, spans, shown: ValueDisplay::Value })
    }

    /// Adds a visit of another level for all referenced entities, each once if its path does not matter.
    fn children(
        &mut self,
        descent: Descent,
        values: &Column,
        spans: &[(u32, u32)],
        nodes: &[PulledNode],
    ) -> Result<ValueDisplay, Error> {
        // Components continue their owner's path, so that component cycles terminate. Explicit subpatterns are finite
        // anyway, and components do not inherit a path that recursion took to their owner.
        let Descent { level, child, parts } = descent;
        let from = &self.layout.levels[level];
        let (continues, recurs) = (parts && from.wildcard.is_some(), from.recurs());
        let mut visited = Vec::new();
        let mut known: FxHashMap<u64, u32> = FxHashMap::default();
        let (mut shown, mut starts) = (Vec::new(), Vec::with_capacity(spans.len()));
        for (node, &(first, count)) in nodes.iter().zip(spans) {
            starts.push(shown.len() as u32);
            let owner = if continues && recurs { self.root(child, node.entity) } else { *node };
            for at in first..first + count {
                let entity = reference(values, at)?;
                if continues {
                    let next = self.step(owner, entity, NONE)?;
                    shown.push(if next.seen { ID } else { visited.len() as u32 });
                    if !next.seen {
                        visited.push(next);
                    }
                    continue;
                }
                let number = match known.get(&entity) {
                    Some(number) => *number,
                    None => {
                        visited.push(self.root(child, entity));
                        known.insert(entity, visited.len() as u32 - 1);
                        visited.len() as u32 - 1
                    }
                };
                shown.push(number);
            }
        }
        Ok(self.add_visit(child, visited, shown, starts))
    }

    fn add_visit(
        &mut self,
        level: usize,
        nodes: Vec<PulledNode>,
        shown: Vec<u32>,
        starts: Vec<u32>,
    ) -> ValueDisplay {
        if !nodes.is_empty() {
            self.visits.push(Visit { level, nodes, read: Vec::new(), scanned: Vec::new() });
        }
        ValueDisplay::Visit { visit: self.visits.len() - 1, nodes: shown, starts }
    }

    /// Adds a visit of the same level, one step further along each path.
    fn recur(
        &mut self,
        level: usize,
        recursive: usize,
        values: &Column,
        spans: &[(u32, u32)],
        nodes: &[PulledNode],
    ) -> Result<ValueDisplay, Error> {
        let shows_ids = self.layout.levels[level].id.is_some();
        let (mut visited, mut shown) = (Vec::new(), Vec::new());
        let mut starts = Vec::with_capacity(spans.len());
        for (node, &(first, count)) in nodes.iter().zip(spans) {
            starts.push(shown.len() as u32);
            if count == 0 {
                continue;
            }
            let mut left = self.lefts[self.steps[node.path as usize].left as usize].clone();
            let spent = left[recursive] == 0;
            left[recursive] = left[recursive].saturating_sub(1);
            self.lefts.push(left);
            let left = self.lefts.len() as u32 - 1;
            for at in first..first + count {
                if spent || node.seen {
                    shown.push(if shows_ids { ID } else { SKIP });
                    continue;
                }
                let entity = reference(values, at)?;
                shown.push(visited.len() as u32);
                visited.push(self.step(*node, entity, left)?);
            }
        }
        Ok(self.add_visit(level, visited, shown, starts))
    }

    /// Reads all attributes of the entities, except those that a slot of the level names. Adds components to `read`,
    /// and returns the other entries of each node.
    fn everything(
        &mut self,
        wildcard: Wildcard,
        keys: &VisitedEntities,
        nodes: &[PulledNode],
        facts: &mut FactStream<'_>,
        read: &mut Vec<AttributeRead>,
    ) -> Result<Vec<Entries>, Error> {
        let Some(Facts::Wildcard(found)) = facts.next().transpose()? else { return Err(unread()) };
        let (level, child) = (keys.level, self.layout.levels[keys.level].parts);
        // Warnings are in the order of the attributes.
        let mut cut = found.truncated.into_values().peekable();
        for (attribute, (input, values)) in found.components.into_values() {
            while let Some(earlier) = cut.next_if(|other| other.id < attribute.id) {
                let _ = earlier;
            }
            let slot = AttributeSlot {
                key: key(wildcard, &attribute),
                attribute: Some(attribute),
                reverse: false,
                limit: Limit::Default,
                default: None,
                xform: None,
                child: ReferencedEntities::Part(child),
                order: Vec::new(),
            };
            let spans = self.limited_spans(&slot, &input, keys);
            self.facts.grow(read_bytes(&values, &spans))?;
            let shown = self.children(Descent { level, child, parts: true }, &values, &spans, nodes)?;
            read.push(AttributeRead { slot: SlotRef::Found(Box::new(slot)), values, spans, shown });
        }
        let Some(numbers) = &keys.of_node else { return Ok(found.entities) };
        let mut uses = vec![0_u32; found.entities.len()];
        numbers.iter().for_each(|number| uses[*number as usize] += 1);
        let mut entities = found.entities;
        let of_node = |number: &u32| {
            let (entity, left) = (&mut entities[*number as usize], &mut uses[*number as usize]);
            *left -= 1;
            if *left == 0 {
                Ok(std::mem::take(entity))
            } else {
                self.facts.grow(entity.bytes).map(|()| entity.clone())
            }
        };
        numbers.iter().map(of_node).collect()
    }
}

impl VisitedEntities {
    fn of(visit: &Visit) -> VisitedEntities {
        let (entities, of_node) = radix_sort::distinct(visit.nodes.iter().map(|node| node.entity).collect());
        VisitedEntities { level: visit.level, entities, of_node }
    }
}

fn unread() -> Error {
    Error::new(Code::Internal, "a pull did not read one of its attributes")
}

/// The index of each node's first value, and the number of values to output.
fn spans(input: &[u32], keys: &VisitedEntities, limit: usize) -> Vec<(u32, u32)> {
    let mut of_key = vec![(0u32, 0u32); keys.entities.len()];
    let mut at = 0;
    while at < input.len() {
        let key = input[at];
        let count = input[at..].iter().take_while(|other| **other == key).count();
        of_key[key as usize] = (at as u32, count.min(limit) as u32);
        at += count;
    }
    match &keys.of_node {
        None => of_key,
        Some(numbers) => numbers.iter().map(|number| of_key[*number as usize]).collect(),
    }
}

/// Converts values without a declared type to entity ids, if all of them are valid ids.
fn ids(values: &Column) -> Option<Column> {
    let id = |row| values.get(row).as_integer().and_then(EntityId::from_long).map(|e| e.0);
    (0..values.len()).map(id).collect::<Option<Vec<u64>>>().map(Column::Ref)
}

fn reference(values: &Column, at: u32) -> Result<u64, Error> {
    match values.get(at as usize) {
        ValueRef::Ref(e) => Ok(e.0),
        _ => Err(Error::new(Code::Internal, "a reference value is not an entity id")),
    }
}

/// The approximate size of the values of one attribute, and of the nodes that they lead to.
fn read_bytes(values: &Column, spans: &[(u32, u32)]) -> usize {
    let shown: usize = spans.iter().map(|(_, count)| *count as usize).sum();
    values.len() * size_of::<u64>() + size_of_val(spans) + shown * size_of::<(PulledNode, PathStep)>()
}
