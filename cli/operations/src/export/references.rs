//! Decides how an export identifies each entity that others refer to.

use std::collections::{HashMap, HashSet};

use annals_edn::{Edn, Error, Keyword};
use annals_files::plan::NAME_TAG;
use annals_files::{Attribute, Type};

use super::constraints::{self, Constraint, ON_DELETE, TARGET};
use super::reader::Reader;

/// An identifier of an entity that is valid in any database.
enum Name {
    Ident(Keyword),
    Identity(Keyword, Edn),
}

/// The built-in attributes that are exported for users' entities, and whether they have cardinality many.
pub const SYSTEM: [(&str, bool); 5] = [
    ("db/ident", false),
    ("db/doc", false),
    ("db/fn", false),
    ("db.entity/attrs", true),
    ("db.entity/preds", true),
];
/// The attribute of `:db.part/db` that lists the partitions.
pub const PARTITIONS: &str = "db.install/partition";
/// An id has its partition above this bit.
const PARTITION_SHIFT: u32 = 42;
/// The partition of attributes and of partitions.
const SCHEMA_PARTITION: i64 = 1;
/// The partition of transactions.
const TX_PARTITION: i64 = 2;
/// The first id of the schema partition that is not built in.
const FIRST_DECLARED: i64 = (SCHEMA_PARTITION << PARTITION_SHIFT) + 1000;

/// True for an attribute of [`SYSTEM`].
pub fn is_system(ident: &str) -> bool {
    SYSTEM.iter().any(|(system, _)| *system == ident)
}

/// True for an entity that every database has.
pub fn is_built_in(entity: i64) -> bool {
    entity >> PARTITION_SHIFT == SCHEMA_PARTITION && entity < FIRST_DECLARED
}

/// True for the entity of a transaction.
pub fn is_transaction(entity: i64) -> bool {
    entity >> PARTITION_SHIFT == TX_PARTITION
}

/// True if slot `at` of a tuple with these types is a reference.
pub fn is_ref_slot(slots: &[Type], at: usize) -> bool {
    slots.get(if slots.len() == 1 { 0 } else { at }) == Some(&Type::Ref)
}

/// True for a user entity, which is neither schema nor a transaction.
pub fn is_users(entity: i64) -> bool {
    ![SCHEMA_PARTITION, TX_PARTITION].contains(&(entity >> PARTITION_SHIFT))
}

/// The entities that others refer to.
#[derive(Default)]
pub struct References {
    targets: HashSet<i64>,
    /// The targets of tuple slots, which cannot hold a map.
    in_tuples: HashSet<i64>,
    /// The targets that have no record.
    absent: HashSet<i64>,
    attributes: HashSet<i64>,
    /// The attributes and partitions whose own facts are exported.
    annotated: HashSet<i64>,
    /// The idents of the partitions that are exported.
    pub partitions: Vec<Keyword>,
    /// The predicates and enforced specs that are exported.
    pub constraints: Vec<Constraint>,
    names: HashMap<i64, Name>,
    /// Some attributes are not exported.
    pub is_partial: bool,
    /// The attributes of [`SYSTEM`] that user entities have.
    pub system: Vec<&'static str>,
}

impl References {
    /// Reads the targets of the attributes that are `written`, and the attributes among `all` that identify them. A
    /// table cannot have the schema, and `has_schema` is false for it.
    ///
    /// # Errors
    /// A datoms request fails.
    pub async fn read(
        reader: &Reader<'_>,
        all: &[(Attribute, Edn)],
        written: impl Fn(&Attribute) -> bool,
        has_schema: bool,
    ) -> Result<References, Error> {
        let mut found = References {
            is_partial: !all.iter().all(|(attribute, _)| written(attribute)),
            ..References::default()
        };
        for attribute in all.iter().map(|(attribute, _)| attribute) {
            if refers(&attribute.value_type) && !attribute.composite && written(attribute) {
                let mut facts = reader.scan(Some(&attribute.ident)).await?;
                while let Some((_, _, value)) = facts.next().await? {
                    let ids = ids_in(&attribute.value_type, &value);
                    if attribute.value_type != Type::Ref {
                        found.in_tuples.extend(ids.iter().filter(|id| is_users(**id)));
                    }
                    found.targets.extend(ids);
                }
            }
        }
        for (system, _) in SYSTEM {
            let mut facts = reader.scan(Some(&Keyword::new(system))).await?;
            let mut is_used = false;
            while let Some((entity, _, value)) = facts.next().await? {
                is_used |= is_users(entity);
                if let Some(ident) = value.as_keyword().filter(|_| system == "db/ident") {
                    found.names.insert(entity, Name::Ident(ident.clone()));
                }
            }
            found.system.extend(is_used.then_some(system));
        }
        let mut installed = reader.scan(Some(&Keyword::new("db.install/attribute"))).await?;
        while let Some((_, _, attribute)) = installed.next().await? {
            found.attributes.extend(attribute.as_long());
        }
        let written = all.iter().map(|(attribute, _)| attribute).filter(|attribute| written(attribute));
        if has_schema {
            found.find_schema(reader, written.clone()).await?;
        }
        found.find_identities(reader, all).await?;
        found.find_absent(reader, written).await?;
        Ok(found)
    }

    /// Finds the attributes, partitions and constraints that the export can recreate.
    async fn find_schema(
        &mut self,
        reader: &Reader<'_>,
        written: impl Iterator<Item = &Attribute>,
    ) -> Result<(), Error> {
        let written: HashMap<&Keyword, bool> =
            written.map(|it| (&it.ident, it.value_type != Type::Any)).collect();
        let ident = |id: &i64| match self.names.get(id) {
            Some(Name::Ident(ident)) => written.get_key_value(ident),
            _ => None,
        };
        self.annotated = self
            .attributes
            .iter()
            .copied()
            .filter(|id| ident(id).is_some_and(|(_, is_typed)| *is_typed))
            .collect();
        let mut partitions = reader.scan(Some(&Keyword::new(PARTITIONS))).await?;
        while let Some((_, _, partition)) = partitions.next().await? {
            if let Some(id) = partition.as_long().filter(|id| !is_built_in(*id) && !self.is_partial)
                && let Some(Name::Ident(ident)) = self.names.get(&id)
            {
                self.partitions.push(ident.clone());
                self.annotated.insert(id);
            }
        }
        for constraint in constraints::read(reader).await? {
            let is_exported = match ident(&constraint.entity) {
                // The targets may be among what is omitted.
                _ if self.is_partial && [TARGET, ON_DELETE].contains(&constraint.attribute.as_str()) => false,
                // An attribute without a type is created by its first value.
                Some((ident, is_typed)) => {
                    *is_typed || reader.scan(Some(ident)).await?.next().await?.is_some()
                }
                None => {
                    self.annotated.contains(&constraint.entity)
                        || (is_users(constraint.entity) && !self.is_partial)
                }
            };
            self.constraints.extend(is_exported.then_some(constraint));
        }
        self.targets.extend(self.constraints.iter().map(|constraint| constraint.entity));
        Ok(())
    }

    async fn find_identities(&mut self, reader: &Reader<'_>, all: &[(Attribute, Edn)]) -> Result<(), Error> {
        let identities = all.iter().map(|(attribute, _)| attribute).filter(|attribute| {
            attribute.unique == Some(annals_files::Unique::Identity)
                && !matches!(attribute.value_type, Type::Ref | Type::Tuple(_))
        });
        for attribute in identities {
            let mut facts = reader.scan(Some(&attribute.ident)).await?;
            while let Some((entity, _, value)) = facts.next().await? {
                if self.targets.contains(&entity) {
                    self.names.entry(entity).or_insert(Name::Identity(attribute.ident.clone(), value));
                }
            }
        }
        Ok(())
    }

    /// Finds the targets that an import could not create or find.
    async fn find_absent(
        &mut self,
        reader: &Reader<'_>,
        written: impl Iterator<Item = &Attribute>,
    ) -> Result<(), Error> {
        let is_schema =
            |id: &i64| is_built_in(*id) || self.attributes.contains(id) || self.annotated.contains(id);
        let unproven = |id: &i64| if is_users(*id) { self.needs_name(*id) } else { !is_schema(id) };
        let mut absent: HashSet<i64> = self.targets.iter().copied().filter(unproven).collect();
        let system = self.system.iter().filter(|_| !self.is_partial).map(|ident| Keyword::new(*ident));
        let idents =
            written.filter(|attribute| !attribute.composite).map(|attribute| attribute.ident.clone());
        for ident in idents.chain(system).collect::<Vec<_>>() {
            if absent.is_empty() {
                break;
            }
            let mut facts = reader.scan(Some(&ident)).await?;
            while let Some((entity, ..)) = facts.next().await? {
                if is_users(entity) {
                    absent.remove(&entity);
                }
            }
        }
        self.absent = absent;
        Ok(())
    }

    /// True for the entity of an attribute.
    pub fn is_attribute(&self, entity: i64) -> bool {
        self.attributes.contains(&entity)
    }

    /// True for an attribute or a partition whose own facts are exported.
    pub fn is_annotated(&self, entity: i64) -> bool {
        self.annotated.contains(&entity)
    }

    /// True for an entity with a `:db/ident`.
    pub fn has_ident(&self, entity: i64) -> bool {
        matches!(self.names.get(&entity), Some(Name::Ident(_)))
    }

    /// True for an entity that others refer to by a local name.
    pub fn needs_name(&self, entity: i64) -> bool {
        self.in_tuples.contains(&entity)
            || (self.targets.contains(&entity) && !self.names.contains_key(&entity))
    }

    /// True if any entity needs a local name.
    pub fn has_names(&self) -> bool {
        self.targets.iter().any(|target| self.needs_name(*target) && !self.absent.contains(target))
    }

    /// A reference to an entity; `None` if it has no record. Entities with idents refer to each other by maps, so
    /// that their order does not matter.
    pub fn to(&self, entity: i64, among_idents: bool, in_tuple: bool) -> Option<Edn> {
        if self.absent.contains(&entity) {
            return None;
        }
        Some(match self.names.get(&entity).filter(|_| !(in_tuple && is_users(entity))) {
            Some(Name::Ident(ident)) if among_idents && !in_tuple => {
                Edn::map(vec![(Edn::keyword("db/ident"), Edn::keyword(ident.as_str()))])
            }
            Some(Name::Ident(ident)) => Edn::keyword(ident.as_str()),
            Some(Name::Identity(attribute, value)) => {
                Edn::map(vec![(Edn::keyword(attribute.as_str()), value.clone())])
            }
            None => name_of(entity),
        })
    }
}

/// The local name of an entity.
pub fn name_of(entity: i64) -> Edn {
    Edn::tagged(NAME_TAG, Edn::string(format!("e{entity}")))
}

fn refers(value_type: &Type) -> bool {
    match value_type {
        Type::Ref => true,
        Type::Tuple(slots) => slots.contains(&Type::Ref),
        _ => false,
    }
}

fn ids_in(value_type: &Type, value: &Edn) -> Vec<i64> {
    match value_type {
        Type::Tuple(slots) => {
            let items = value.as_seq().unwrap_or_default().iter().enumerate();
            items.filter(|(at, _)| is_ref_slot(slots, *at)).filter_map(|(_, item)| item.as_long()).collect()
        }
        _ => value.as_long().into_iter().collect(),
    }
}
