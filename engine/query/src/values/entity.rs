//! An entity as a lazy map. Attributes are read on demand, and references can be followed in both directions.
//!
//! A reference to an entity with an ident is represented by the ident. Attributes of cardinality many and reverse
//! references yield sets, except that the reverse of a component attribute yields a single entity. Two entities are
//! equal if they have the same id and the same database value.

use std::fmt::{self, Debug};
use std::sync::Arc;

use annals_db::{Attribute, Batch, Cardinality, Columns, Db, EntityId, Keyword, Range, Value};
use annals_edn::{Code, Edn, Error, Node};

use crate::values::datum::{Datum, value_to_edn};

/// An attribute and its values.
pub(crate) type AttributeValues = (Arc<Attribute>, Vec<Value>);

/// An entity in a database value. It is cheap to clone, and reads attributes on demand.
#[derive(Clone)]
pub struct Entity {
    db: Db,
    id: EntityId,
}

/// The value of an entity's attribute.
#[derive(Clone, PartialEq)]
pub enum Navigated {
    /// A value that is not a reference.
    Value(Value),
    /// a reference to an entity with this ident
    Ident(Keyword),
    /// A reference to an entity without an ident.
    Entity(Entity),
    /// cardinality many, and reverse references, in index order
    Set(Vec<Navigated>),
}

impl Debug for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entity {}", self.id)
    }
}

impl PartialEq for Entity {
    fn eq(&self, other: &Entity) -> bool {
        let value = |entity: &Entity| (entity.db.incarnation(), entity.db.basis(), entity.db.view());
        self.id == other.id
            && value(self) == value(other)
            && self.db.filter_names().eq(other.db.filter_names())
    }
}

impl Entity {
    /// The entity that `identify` resolves in `db`.
    ///
    /// # Errors
    /// `INVALID_VIEW` for a history view, and errors of `identify`.
    pub(crate) fn identified(
        db: &Db,
        identify: impl FnOnce() -> Result<Option<EntityId>, Error>,
    ) -> Result<Option<Entity>, Error> {
        if db.view().history {
            return Err(Error::new(Code::InvalidView, "entities cannot be read from a history view")
                .hint("read the entity from the current database or from an as-of view"));
        }
        Ok(identify()?.map(|id| Entity { db: db.clone(), id }))
    }

    /// The entity id.
    #[must_use]
    pub fn id(&self) -> EntityId {
        self.id
    }

    /// The database value that the entity is read from.
    #[must_use]
    pub fn db(&self) -> &Db {
        &self.db
    }

    /// Returns the value of an attribute or, for `:ns/_name`, the entities that refer to this one. Returns `None` if
    /// there is no value or the attribute is unknown. Performs one lookup.
    ///
    /// # Errors
    /// Errors from the store or from filters.
    pub fn get(&self, key: &Keyword) -> Result<Option<Navigated>, Error> {
        if let Some(attribute) = self.db.schema().attribute_of(key) {
            return self.forward(&attribute.clone());
        }
        let Some(name) = key.name().strip_prefix('_') else { return Ok(None) };
        let forward = match key.namespace() {
            Some(namespace) => Keyword::new(format!("{namespace}/{name}")),
            None => Keyword::new(name),
        };
        match self.db.schema().attribute_of(&forward) {
            Some(attribute) if attribute.is_ref() => self.backward(&attribute.clone()),
            _ => Ok(None),
        }
    }

    /// The attributes of the entity, in index order.
    ///
    /// # Errors
    /// The same as [`Entity::get`].
    pub fn keys(&self) -> Result<Vec<Keyword>, Error> {
        Ok(self.read()?.into_iter().map(|(attribute, _)| attribute.ident.clone()).collect())
    }

    fn forward(&self, attribute: &Attribute) -> Result<Option<Navigated>, Error> {
        let values = self.db.values(self.id, attribute.id)?;
        let mut shown: Vec<Navigated> = values.into_iter().map(|(value, _)| self.navigate(value)).collect();
        Ok(match (attribute.cardinality, shown.len()) {
            (_, 0) => None,
            (Cardinality::Many, _) => Some(Navigated::Set(shown)),
            (Cardinality::One, _) => shown.pop(),
        })
    }

    fn backward(&self, attribute: &Attribute) -> Result<Option<Navigated>, Error> {
        let keys = annals_db::Column::Ref(vec![self.id.0]);
        let found = self.db.probe_values(attribute.id, &keys, false)?.e;
        let mut shown = found.into_iter().map(|e| self.navigate(Value::Ref(EntityId(e))));
        Ok(match attribute.component {
            true => shown.next(),
            false => Some(Navigated::Set(shown.collect())).filter(|set| *set != Navigated::Set(Vec::new())),
        })
    }

    pub(crate) fn navigate(&self, value: Value) -> Navigated {
        match value {
            Value::Ref(id) => match self.db.schema().ident(id) {
                Some(ident) => Navigated::Ident(ident.clone()),
                None => Navigated::Entity(Entity { db: self.db.clone(), id }),
            },
            value => Navigated::Value(value),
        }
    }

    /// Its attributes with their values, in index order.
    pub(crate) fn read(&self) -> Result<Vec<AttributeValues>, Error> {
        let mut found: Vec<AttributeValues> = Vec::new();
        let mut scan = self.db.scan(&Range::entity(self.id), Columns::A.with(Columns::V));
        let mut batch = Batch::new(None);
        while scan.next(&mut batch)? {
            for row in 0..batch.rows {
                let a = annals_db::AttrId(batch.a[row]);
                let Some(attribute) = self.db.schema().attribute(a) else { continue };
                if found.last().is_none_or(|(last, _)| last.id != a) {
                    found.push((attribute.clone(), Vec::new()));
                }
                if let Some((_, values)) = found.last_mut() {
                    values.push(batch.v.get(row).to_value());
                }
            }
        }
        Ok(found)
    }
}

impl Navigated {
    /// Converts the value to EDN, with entities as `{:db/id n}`.
    #[must_use]
    pub fn to_edn(&self) -> Edn {
        match self {
            Navigated::Value(value) => value_to_edn(&value.as_ref()),
            Navigated::Ident(ident) => Edn::new(Node::Keyword(ident.clone())),
            Navigated::Entity(entity) => id_map(entity.id),
            Navigated::Set(items) => Edn::set(items.iter().map(Navigated::to_edn).collect()),
        }
    }
}

impl From<Navigated> for Datum {
    fn from(found: Navigated) -> Datum {
        match found {
            Navigated::Value(value) => Datum::Value(value),
            Navigated::Ident(ident) => Datum::Value(Value::Keyword(ident)),
            Navigated::Entity(entity) => Datum::Entity(Arc::new(entity)),
            Navigated::Set(items) => Datum::set(items.into_iter().map(Datum::from).collect()),
        }
    }
}

/// `{:db/id n}`
pub(crate) fn id_map(id: EntityId) -> Edn {
    Edn::map(vec![(Edn::keyword("db/id"), Edn::long(id.as_long()))])
}
