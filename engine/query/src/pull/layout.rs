//! A pull pattern resolved for a database: attributes are looked up, subpatterns are numbered and recursion is linked.

use std::sync::Arc;

use annals_db::{Attribute, Cardinality, Schema};
use annals_edn::{Edn, Keyword};

use crate::batches::sort::SortKey;
use crate::syntax::pull_pattern::{DEFAULT_LIMIT, Limit, Pattern, Spec, Sub, Wildcard, Xform};
use crate::values::saturating_usize;

/// All levels of a pattern. Number 0 is the pattern itself.
pub(super) struct Layout {
    pub(super) levels: Vec<PatternLevel>,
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

    /// The maximum number of values in the output.
    pub(super) fn limit(&self) -> usize {
        match self.limit {
            _ if !self.is_many() => usize::MAX,
            Limit::Unlimited => usize::MAX,
            Limit::Default => DEFAULT_LIMIT as usize,
            Limit::At(limit) => u64::try_from(limit).map_or(0, saturating_usize),
        }
    }
}

impl Layout {
    /// Resolves `pattern` against `schema`.
    pub(super) fn new(pattern: &Pattern, schema: &Schema) -> Layout {
        let mut layout = Layout { levels: Vec::new() };
        layout.add(pattern, schema);
        layout
    }

    fn add(&mut self, pattern: &Pattern, schema: &Schema) -> usize {
        let number = self.levels.len();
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
        // An attribute whose own name starts with an underscore takes precedence over a reverse reference.
        let forward = if spec.reverse { underscored(&spec.attr, schema) } else { None };
        let reverse = spec.reverse && forward.is_none();
        let attribute = forward.or_else(|| schema.attribute_of(&spec.attr).cloned());
        let is_ref = attribute.as_ref().is_some_and(|attribute| attribute.is_ref());
        let component = attribute.as_ref().is_some_and(|attribute| attribute.component);
        let child = match &spec.sub {
            Some(Sub::Pattern(pattern)) => ReferencedEntities::Level(self.add(pattern, schema)),
            Some(Sub::Recur(depth)) => ReferencedEntities::Recur(*depth),
            None if !is_ref => ReferencedEntities::Value,
            None if component && !reverse => ReferencedEntities::Part(self.everything(wildcard)),
            None => ReferencedEntities::Id,
        };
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

fn underscored(attr: &Keyword, schema: &Schema) -> Option<Arc<Attribute>> {
    let name = match attr.namespace() {
        Some(namespace) => format!("{namespace}/_{}", attr.name()),
        None => format!("_{}", attr.name()),
    };
    schema.attribute_of(&Keyword::new(name)).cloned()
}
