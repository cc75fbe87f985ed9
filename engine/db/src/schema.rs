//! The schema of a database value: attributes by id, and idents in both directions. It is derived from the datoms.
//! Views of the past use the current schema.

pub(crate) mod attribute;
pub mod bootstrap;
pub mod built_in;
mod checks;
mod fingerprint;
mod names;
pub(crate) mod references;

use std::sync::Arc;

use annals_edn::{Code, Error, Keyword};
use rustc_hash::FxHashMap;

use crate::Result;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, Partition};
use crate::datoms::value::{Value, ValueType};
use crate::transaction::TxBody;
pub use attribute::{Attribute, Cardinality, TupleKind, Unique};
use built_in::attr;
pub(crate) use checks::Checks;
pub use fingerprint::Fingerprint;
use fingerprint::LazyFingerprint;
pub(crate) use names::IdentNames;

/// Attributes and idents. Cheap to share (`Arc<Schema>`), rebuilt only by transactions that touch it.
#[derive(Clone, Debug, Default)]
pub struct Schema {
    /// shared between schema versions until an attribute changes
    pub(crate) attributes: Arc<FxHashMap<AttrId, Arc<Attribute>>>,
    pub(crate) names: IdentNames,
    /// the counter that the next element in `:db.part/db` gets
    pub(crate) next_element: u32,
    /// composite attributes, ascending
    pub(crate) composites: Vec<AttrId>,
    pub(crate) checks: Checks,
    pub(crate) revision: u64,
    pub(crate) fingerprint: LazyFingerprint,
}

impl Schema {
    /// The attribute of that id.
    #[must_use]
    pub fn attribute(&self, a: AttrId) -> Option<&Arc<Attribute>> {
        self.attributes.get(&a)
    }

    /// The attribute with that ident; `None` if the ident is unknown or is not an attribute.
    #[must_use]
    pub fn attribute_of(&self, ident: &Keyword) -> Option<&Arc<Attribute>> {
        self.attribute(self.names.entid(ident)?.as_attr()?)
    }

    /// The entity with that ident. Former idents resolve until they are reused.
    #[must_use]
    pub fn entid(&self, ident: &Keyword) -> Option<EntityId> {
        self.names.entid(ident)
    }

    /// The newest ident of an entity.
    #[must_use]
    pub fn ident(&self, e: EntityId) -> Option<&Keyword> {
        self.names.ident(e)
    }

    /// The current idents, in arbitrary order. O(idents).
    pub fn idents(&self) -> impl Iterator<Item = &Keyword> {
        self.names.newest().map(|(_, ident)| ident)
    }

    /// The former idents that still resolve, in arbitrary order. O(idents).
    pub fn former_idents(&self) -> impl Iterator<Item = (&Keyword, EntityId)> {
        self.names.former()
    }

    /// All attributes, in arbitrary order.
    pub fn attributes(&self) -> impl Iterator<Item = &Arc<Attribute>> {
        self.attributes.values()
    }

    /// Increases with every schema change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The counter that the next schema element gets in `:db.part/db`; below [`built_in::MAX_ELEMENTS`].
    #[must_use]
    pub fn next_element(&self) -> u32 {
        self.next_element
    }

    /// True if both share the same attribute map, so that no attribute has changed. Idents may differ. O(1).
    pub(crate) fn has_attributes_of(&self, other: &Schema) -> bool {
        Arc::ptr_eq(&self.attributes, &other.attributes)
    }

    /// The composite tuple attributes, ascending.
    #[must_use]
    pub fn composites(&self) -> &[AttrId] {
        &self.composites
    }

    /// The schema with further attributes, whose ids are new.
    pub(crate) fn with<'s>(&self, attributes: impl Iterator<Item = &'s Attribute>) -> Schema {
        let mut next = self.clone();
        let all = Arc::make_mut(&mut next.attributes);
        for attribute in attributes {
            next.names.name(attribute.id.entity(), &attribute.ident);
            next.next_element = next.next_element.max(attribute.id.0 + 1);
            all.insert(attribute.id, Arc::new(attribute.clone()));
        }
        next
    }

    /// Returns the schema after `body`, or `None` if the transaction does not change it. One pass over the datoms, plus
    /// O(schema) if it changes.
    ///
    /// # Errors
    /// `DATA_LOSS` if the datoms are not a valid schema, which cannot happen for an evaluated transaction.
    pub fn apply(&self, body: &TxBody) -> Result<Option<Schema>> {
        let touches = |datom: &crate::Datom| {
            datom.a <= built_in::LAST_PROPERTY
                || datom.e.partition() == Partition::DB
                || datom.a == attr::ENTITY_ALWAYS
        };
        if !body.datoms.iter().any(touches) {
            return Ok(None);
        }
        let mut next = self.clone();
        next.revision += 1;
        let mut changed = Vec::new();
        for added in [false, true] {
            for datom in body.datoms.iter().filter(|datom| datom.added == added && touches(datom)) {
                next.note(datom.e, datom.a, &datom.v, added)?;
                if datom.a <= built_in::LAST_PROPERTY && datom.e.partition() == Partition::DB {
                    changed.push(datom.e);
                }
            }
        }
        next.note_references(&body.datoms);
        changed.compact().sort_unstable();
        changed.dedup();
        for e in changed {
            next.rebuild(self, e, body)?;
        }
        Ok(Some(next))
    }

    fn note(&mut self, e: EntityId, a: AttrId, v: &Value, added: bool) -> Result<()> {
        if let Some(AttrId(counter)) = e.as_attr() {
            self.next_element = self.next_element.max(counter + 1);
        }
        if a == attr::IDENT && added {
            let Value::Keyword(ident) = v else { return Err(nonsense(e, a)) };
            self.names.name(e, ident);
        }
        if !self.checks.note(e, a, v, added) {
            return Err(nonsense(e, a));
        }
        Ok(())
    }

    /// Rebuilds the attribute `e` from its datoms in `body`. An element without a cardinality is not an attribute.
    fn rebuild(&mut self, before: &Schema, e: EntityId, body: &TxBody) -> Result<()> {
        let id = e.as_attr().ok_or_else(|| nonsense(e, attr::IDENT))?;
        let mut draft = AttributeDraft::of(before.attribute(id));
        let own = || body.datoms.iter().filter(|datom| datom.e == e);
        for datom in own().filter(|datom| !datom.added).chain(own().filter(|datom| datom.added)) {
            draft.set(self, datom.a, datom.added.then_some(&datom.v)).ok_or_else(|| nonsense(e, datom.a))?;
        }
        let former = || before.attribute(id).map(|attribute| attribute.ident.clone());
        let Some(ident) = self.names.ident(e).cloned().or_else(former) else { return Ok(()) };
        let Some(attribute) = draft.finish(id, ident) else { return Ok(()) };
        if matches!(attribute.tuple, Some(TupleKind::Composite(_))) && !self.composites.contains(&id) {
            self.composites.push(id);
            self.composites.compact().sort_unstable();
        }
        Arc::make_mut(&mut self.attributes).insert(id, Arc::new(attribute));
        Ok(())
    }
}

fn nonsense(e: EntityId, a: AttrId) -> Error {
    Error::new(Code::DataLoss, format!("schema element {e} has an invalid value for {a:?}"))
}

/// An attribute under construction.
#[derive(Default)]
struct AttributeDraft {
    value_type: Option<ValueType>,
    cardinality: Option<Cardinality>,
    unique: Option<Unique>,
    indexed: bool,
    component: bool,
    no_history: bool,
    fulltext: bool,
    tuple: Option<TupleKind>,
}

impl AttributeDraft {
    fn of(attribute: Option<&Arc<Attribute>>) -> AttributeDraft {
        let Some(attribute) = attribute else { return AttributeDraft::default() };
        AttributeDraft {
            value_type: attribute.value_type,
            cardinality: Some(attribute.cardinality),
            unique: attribute.unique,
            indexed: attribute.indexed,
            component: attribute.component,
            no_history: attribute.no_history,
            fulltext: attribute.fulltext,
            tuple: attribute.tuple.clone(),
        }
    }

    /// Applies one fact: an assertion of `v`, or a retraction if `v` is `None`. Returns `None` if the value is invalid.
    fn set(&mut self, schema: &Schema, a: AttrId, v: Option<&Value>) -> Option<()> {
        match a {
            attr::VALUE_TYPE => self.value_type = optional(v, type_value)?,
            attr::CARDINALITY => self.cardinality = optional(v, cardinality_value)?,
            attr::UNIQUE => self.unique = optional(v, unique_value)?,
            attr::INDEX => self.indexed = flag(v)?,
            attr::IS_COMPONENT => self.component = flag(v)?,
            attr::NO_HISTORY => self.no_history = flag(v)?,
            attr::FULLTEXT => self.fulltext = flag(v)?,
            attr::TUPLE_ATTRS => self.tuple = optional(v, |v| composite_value(schema, v))?,
            attr::TUPLE_TYPES => self.tuple = optional(v, heterogeneous_value)?,
            attr::TUPLE_TYPE => self.tuple = optional(v, homogeneous_value)?,
            _ => {}
        }
        Some(())
    }

    fn finish(self, id: AttrId, ident: Keyword) -> Option<Attribute> {
        Some(Attribute {
            id,
            ident,
            value_type: self.value_type,
            cardinality: self.cardinality?,
            unique: self.unique,
            indexed: self.indexed,
            component: self.component,
            no_history: self.no_history,
            fulltext: self.fulltext,
            tuple: self.tuple,
        })
    }
}

/// A retraction clears (`Some(None)`); an assertion must convert.
fn optional<X>(v: Option<&Value>, convert: impl Fn(&Value) -> Option<X>) -> Option<Option<X>> {
    match v {
        None => Some(None),
        Some(v) => convert(v).map(Some),
    }
}

fn flag(v: Option<&Value>) -> Option<bool> {
    match v {
        None => Some(false),
        Some(Value::Boolean(on)) => Some(*on),
        Some(_) => None,
    }
}

/// The value type that a fact of `:db/valueType` names.
pub(crate) fn type_value(v: &Value) -> Option<ValueType> {
    let Value::Ref(e) = v else { return None };
    built_in::type_of_entity(*e)
}

/// The cardinality that a fact of `:db/cardinality` names.
pub(crate) fn cardinality_value(v: &Value) -> Option<Cardinality> {
    match v {
        Value::Ref(built_in::CARDINALITY_ONE) => Some(Cardinality::One),
        Value::Ref(built_in::CARDINALITY_MANY) => Some(Cardinality::Many),
        _ => None,
    }
}

/// The kind that a fact of `:db/unique` names.
pub(crate) fn unique_value(v: &Value) -> Option<Unique> {
    match v {
        Value::Ref(built_in::UNIQUE_IDENTITY) => Some(Unique::Identity),
        Value::Ref(built_in::UNIQUE_VALUE) => Some(Unique::Value),
        _ => None,
    }
}

/// True if the value of a property is valid; `schema` is the schema before the transaction.
pub(crate) fn makes_sense(schema: &Schema, datom: &crate::Datom) -> bool {
    AttributeDraft::default().set(schema, datom.a, Some(&datom.v)).is_some()
}

fn composite_value(schema: &Schema, v: &Value) -> Option<TupleKind> {
    let members: Option<Vec<AttrId>> =
        keywords(v)?.into_iter().map(|ident| schema.entid(ident)?.as_attr()).collect();
    Some(TupleKind::Composite(members?.into()))
}

fn heterogeneous_value(v: &Value) -> Option<TupleKind> {
    let types: Option<Vec<ValueType>> = keywords(v)?.into_iter().map(type_ident).collect();
    Some(TupleKind::Heterogeneous(types?.into()))
}

fn homogeneous_value(v: &Value) -> Option<TupleKind> {
    let Value::Keyword(ident) = v else { return None };
    type_ident(ident).map(TupleKind::Homogeneous)
}

fn keywords(v: &Value) -> Option<Vec<&Keyword>> {
    let Value::Tuple(slots) = v else { return None };
    slots.iter().map(|slot| if let Some(Value::Keyword(ident)) = slot { Some(ident) } else { None }).collect()
}

/// The type of the ident `:db.type/…`.
pub(crate) fn type_ident(ident: &Keyword) -> Option<ValueType> {
    (ident.namespace() == Some("db.type")).then(|| ValueType::from_name(ident.name())).flatten()
}
