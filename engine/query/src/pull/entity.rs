//! Looks up entities by identifier and returns all of their attributes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use annals_db::overlapped;
use annals_db::{Attribute, Cardinality, Db, EntityId, Keyword};
use annals_edn::{Code, Edn, Error, Node};
use rustc_hash::FxHashSet;

use crate::pull::MAX_PULL_DEPTH;
pub use crate::values::entity::{Entity, Navigated};

/// How many values the map of one entity can repeat. A component with several owners appears under each of them, so
/// every level of such components can double the size of the map.
const MAX_REPEATED_VALUES: usize = 1_000_000;
/// The number of components that are read together.
const COMPONENTS: usize = 256;

impl Entity {
    /// Resolves an id, ident or lookup ref to an entity, or to `None` if there is no match. An id always resolves.
    ///
    /// # Errors
    /// `INVALID_VIEW` for a history view, or an error for an invalid identifier.
    pub fn find(db: &Db, identifier: &Edn) -> Result<Option<Entity>, Error> {
        Entity::identified(db, || {
            crate::pull::identify(db, identifier).map_err(|error| error.at(identifier.span))
        })
    }

    /// Returns a map of `:db/id` and all attributes. Components are expanded, attributes of cardinality many are sets,
    /// and other entities are their ident or `{:db/id n}`. Takes time linear in the datoms of the entity and its
    /// components.
    ///
    /// # Errors
    /// `PULL_TOO_DEEP` if components are too deep or repeated too often, and the errors of [`Entity::get`].
    pub fn touch(&self) -> Result<Edn, Error> {
        self.touch_until(&AtomicBool::new(false))
    }

    fn touch_until(&self, cancel: &AtomicBool) -> Result<Edn, Error> {
        let mut nodes =
            vec![TouchedEntity { entity: self.clone(), parent: None, depth: 0, held: Vec::new() }];
        let (mut at, mut seen, mut repeated) = (0, FxHashSet::default(), 0);
        let read = |node: &&TouchedEntity| match cancel.load(Ordering::Relaxed) {
            true => Err(Error::new(Code::Cancelled, "reading the entity was cancelled")),
            false => node.entity.read(),
        };
        let mut ready = VecDeque::new();
        while at < nodes.len() {
            if ready.is_empty() {
                overlapped(nodes[at..].iter().take(COMPONENTS), read)
                    .try_for_each(|facts| facts.map(|facts| ready.push_back(facts)))?;
            }
            let is_repeated = !seen.insert(nodes[at].entity.id());
            for (attribute, values) in ready.pop_front().unwrap_or_default() {
                repeated += if is_repeated { values.len() } else { 0 };
                if repeated > MAX_REPEATED_VALUES {
                    return Err(too_large(format!(
                        "shared component entities repeat more than {MAX_REPEATED_VALUES} values"
                    )));
                }
                let mut shown = Vec::with_capacity(values.len());
                for value in values {
                    shown.push(match self.navigate(value) {
                        Navigated::Entity(child)
                            if attribute.component && !on_path(&nodes, at, child.id()) =>
                        {
                            nodes.push(TouchedEntity::child(child, at, nodes[at].depth + 1)?);
                            TouchedValue::Node(nodes.len() - 1)
                        }
                        other => TouchedValue::Form(other.to_edn()),
                    });
                }
                nodes[at].held.push((attribute, shown));
            }
            at += 1;
        }
        Ok(assembled(nodes))
    }
}

/// An entity being touched, with the attributes read so far.
struct TouchedEntity {
    entity: Entity,
    parent: Option<usize>,
    depth: u32,
    held: Vec<(Arc<Attribute>, Vec<TouchedValue>)>,
}

enum TouchedValue {
    Form(Edn),
    /// the component at this node index
    Node(usize),
}

impl TouchedEntity {
    fn child(entity: Entity, parent: usize, depth: u32) -> Result<TouchedEntity, Error> {
        match depth > MAX_PULL_DEPTH {
            false => Ok(TouchedEntity { entity, parent: Some(parent), depth, held: Vec::new() }),
            true => Err(too_large(format!(
                "component entities exceed the maximum nesting depth of {MAX_PULL_DEPTH}"
            ))),
        }
    }
}

fn too_large(message: String) -> Error {
    Error::new(Code::PullTooDeep, message).hint("use a pull pattern that lists the required attributes")
}

fn on_path(nodes: &[TouchedEntity], from: usize, id: EntityId) -> bool {
    let mut above = Some(from);
    while let Some(at) = above {
        if nodes[at].entity.id() == id {
            return true;
        }
        above = nodes[at].parent;
    }
    false
}

/// Builds the map of the first node. Components follow their owners, so the maps are built in reverse order.
fn assembled(nodes: Vec<TouchedEntity>) -> Edn {
    let mut forms: Vec<Edn> = vec![Edn::nil(); nodes.len()];
    for (at, node) in nodes.into_iter().enumerate().rev() {
        let mut entries = vec![(Edn::keyword("db/id"), Edn::long(node.entity.id().as_long()))];
        for (attribute, shown) in node.held {
            let mut items: Vec<Edn> = shown
                .into_iter()
                .map(|shown| match shown {
                    TouchedValue::Form(form) => form,
                    TouchedValue::Node(number) => std::mem::replace(&mut forms[number], Edn::nil()),
                })
                .collect();
            let value = match attribute.cardinality {
                Cardinality::Many => Edn::set(items),
                Cardinality::One => items.pop().unwrap_or_else(Edn::nil),
            };
            entries.push((Edn::new(Node::Keyword(attribute.ident.clone())), value));
        }
        forms[at] = Edn::map(entries);
    }
    forms.into_iter().next().unwrap_or_else(Edn::nil)
}

/// Returns a map for each of `identifiers`, with the given `keys` or, if there are none, with all attributes. An
/// identifier that does not resolve yields nil. It stops before the next component once `cancel` is set.
///
/// # Errors
/// The same as [`Entity::find`] and [`Entity::touch`], and `CANCELLED`.
pub fn entities(
    db: &Db,
    identifiers: &[Edn],
    keys: &[Keyword],
    cancel: &AtomicBool,
) -> Result<Vec<Edn>, Error> {
    let one = |identifier: &&Edn| {
        let Some(entity) = Entity::find(db, identifier)? else { return Ok(Edn::nil()) };
        if keys.is_empty() {
            return entity.touch_until(cancel);
        }
        let mut entries = Vec::with_capacity(keys.len());
        let get = |key: &&Keyword| match key.as_str() {
            "db/id" => Ok(Some(Edn::long(entity.id().as_long()))),
            _ => Ok(entity.get(key)?.map(|found| found.to_edn())),
        };
        for (key, shown) in keys.iter().zip(overlapped(keys, get)) {
            entries.extend(shown?.map(|shown| (Edn::new(Node::Keyword(key.clone())), shown)));
        }
        Ok(Edn::map(entries))
    };
    overlapped(identifiers, one).collect()
}
