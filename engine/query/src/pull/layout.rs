//! A pull pattern resolved for a database: attributes are looked up, subpatterns are numbered and recursion is linked.

use std::sync::Arc;

use annals_db::{Attribute, Cardinality, Schema};
use annals_edn::{Dialect, Edn};

use crate::batches::sort::SortKey;
use crate::syntax::pull_pattern::{COMPATIBLE_LIMIT, Limit, Pattern, Spec, Sub, Wildcard, Xform};
use crate::values::saturating_usize;

/// All levels of a pattern. Number 0 is the pattern itself.
pub(super) struct Layout {
    pub(super) levels: Vec<PatternLevel>,
    /// the maximum number of values of an attribute without a `:limit`
    pub(super) default_limit: usize,
    /// a part of the pattern may select nothing, whatever the data is
    pub(super) is_suspect: bool,
    slot_count: usize,
}

/// One pattern or sub-pattern.
pub(super) struct PatternLevel {
    pub(super) slots: Vec<AttributeSlot>,
    /// the key of the id, if it is requested
    pub(super) id: Option<Edn>,
    /// selects all attributes, with string or keyword keys
    pub(super) wildcard: Option<Wildcard>,
    /// an entity's output depends on the path to it, because the level recurses or follows components
    pub(super) on_path: bool,
    /// the level has only the wildcard, as used for expanding components
    pub(super) whole: bool,
    /// the level that expands the components that the wildcard finds
    pub(super) parts: usize,
}

/// One attribute of a level.
pub(super) struct AttributeSlot {
    /// `None` if the attribute does not exist
    pub(super) attribute: Option<Arc<Attribute>>,
    pub(super) reverse: bool,
    pub(super) key: Edn,
    pub(super) limit: Limit,
    pub(super) default: Option<Edn>,
    pub(super) xform: Option<Xform>,
    pub(super) child: ReferencedEntities,
    /// how the referenced entities are sorted
    pub(super) order: Vec<(SortedBy, SortKey)>,
    /// it differs between the slots of a pattern
    pub(super) number: usize,
}

/// What a sort key reads from a referenced entity.
pub(super) enum SortedBy {
    Id,
    Attribute(Arc<Attribute>),
}

/// How the entities that a slot refers to are output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReferencedEntities {
    /// the values are not references
    Value,
    /// `{:db/id n}`
    Id,
    /// pulled with this level
    Level(usize),
    /// components, expanded in full with this level
    Part(usize),
    /// pulled recursively with the slot's own level, up to this depth
    Recur(Option<u64>),
}

impl PatternLevel {
    /// True if one of its slots recurses.
    pub(super) fn recurs(&self) -> bool {
        self.slots.iter().any(|slot| matches!(slot.child, ReferencedEntities::Recur(_)))
    }
}

impl AttributeSlot {
    /// The attribute to read, unless the slot cannot have a value.
    pub(super) fn readable(&self) -> Option<&Attribute> {
        self.attribute.as_deref().filter(|attribute| !self.reverse || attribute.is_ref())
    }

    /// True if the values are output as a vector.
    pub(super) fn is_many(&self) -> bool {
        self.attribute.as_ref().is_some_and(|attribute| match self.reverse {
            true => !attribute.component,
            false => attribute.cardinality == Cardinality::Many,
        })
    }

    /// True if the referenced entities are sorted by their attributes.
    pub(super) fn is_sorted(&self) -> bool {
        !self.order.is_empty() && self.is_many()
    }

    /// The maximum number of values in the output.
    pub(super) fn limit(&self, default: usize) -> usize {
        match self.limit {
            _ if !self.is_many() => usize::MAX,
            Limit::Unlimited => usize::MAX,
            Limit::Default => default,
            Limit::At(limit) => u64::try_from(limit).map_or(0, saturating_usize),
        }
    }
}

impl Layout {
    /// Resolves `pattern` against `schema`.
    pub(super) fn new(pattern: &Pattern, schema: &Schema, dialect: Dialect) -> Layout {
        let default_limit = if dialect == Dialect::Compatible { COMPATIBLE_LIMIT } else { usize::MAX };
        let mut layout = Layout { levels: Vec::new(), default_limit, is_suspect: false, slot_count: 0 };
        layout.add(pattern, schema);
        layout
    }

    fn add(&mut self, pattern: &Pattern, schema: &Schema) -> usize {
        let number = self.levels.len();
        self.is_suspect |= !pattern.ignored.is_empty();
        let (id, wildcard) = (pattern.id.clone(), pattern.wildcard);
        let (on_path, whole) = (wildcard.is_some(), wildcard.is_some() && pattern.specs.is_empty());
        self.levels.push(PatternLevel { slots: Vec::new(), id, wildcard, on_path, whole, parts: number });
        for spec in &pattern.specs {
            let slot = self.slot(spec, wildcard, schema);
            self.levels[number].on_path |= matches!(slot.child, ReferencedEntities::Recur(_));
            self.levels[number].slots.push(slot);
        }
        if wildcard.is_some() && self.levels[number].id.is_none() {
            self.levels[number].id = Some(id_key(wildcard));
        }
        if wildcard.is_some() {
            self.levels[number].parts = self.everything(wildcard);
        }
        number
    }

    fn slot(&mut self, spec: &Spec, wildcard: Option<Wildcard>, schema: &Schema) -> AttributeSlot {
        let found = spec.attribute(schema);
        let reverse = found.map_or(spec.reverse, |(_, reverse)| reverse);
        let attribute = found.map(|(attribute, _)| attribute.clone());
        // An attribute of a sort key is not kept if it is unknown.
        self.is_suspect |= !spec.order.keys.is_empty() || found.is_none_or(|(it, _)| reverse && !it.is_ref());
        let is_ref = attribute.as_ref().is_some_and(|attribute| attribute.is_ref());
        let component = attribute.as_ref().is_some_and(|attribute| attribute.component);
        let child = match &spec.sub {
            Some(Sub::Pattern(pattern)) => ReferencedEntities::Level(self.add(pattern, schema)),
            Some(Sub::Recur(depth)) => ReferencedEntities::Recur(*depth),
            None if !is_ref => ReferencedEntities::Value,
            None if component && !reverse => ReferencedEntities::Part(self.everything(wildcard)),
            None => ReferencedEntities::Id,
        };
        self.slot_count += 1;
        // An unknown attribute has no values, so all entities tie.
        let sorted_by = |key: &SortKey| match &spec.order.attributes[key.column].0 {
            name if name.as_str() == "db/id" => Some((SortedBy::Id, *key)),
            name => Some((SortedBy::Attribute(schema.attribute_of(name)?.clone()), *key)),
        };
        AttributeSlot {
            attribute,
            reverse,
            key: spec.key.clone(),
            limit: spec.limit,
            default: spec.default.clone(),
            xform: spec.xform,
            child,
            order: spec.order.keys.iter().filter_map(sorted_by).collect(),
            number: self.slot_count,
        }
    }

    /// The level that expands a component in full.
    fn everything(&mut self, like: Option<Wildcard>) -> usize {
        let wildcard = Some(like.unwrap_or(Wildcard::Symbol));
        let whole = |level: &PatternLevel| level.whole && level.wildcard == wildcard;
        if let Some(known) = self.levels.iter().position(whole) {
            return known;
        }
        let (id, parts) = (Some(id_key(wildcard)), self.levels.len());
        self.levels.push(PatternLevel { slots: Vec::new(), id, wildcard, on_path: true, whole: true, parts });
        parts
    }
}

/// The key of ids: `:db/id`, as a keyword or a string.
pub(super) fn id_key(wildcard: Option<Wildcard>) -> Edn {
    match wildcard {
        Some(Wildcard::Text) => Edn::string(":db/id"),
        _ => Edn::keyword("db/id"),
    }
}
