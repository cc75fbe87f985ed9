//! Streams the entities of a database, with references in the form that [`References`] gives them.

use std::collections::HashMap;

use annals_edn::{Edn, Error, Keyword, body_mark};
use annals_files::plan::ALIAS;
use annals_files::{Attribute, Type};

use super::constraints::{CONSTRAINTS, Constraint, ON_DELETE, PREDICATES, TARGET};
use super::idents::Resolved;
use super::omissions::{Omission, Omissions};
use super::reader::{Facts, Reader};
use super::references::{
    PARTITIONS, References, is_built_in, is_ref_slot, is_system, is_transaction, is_users, name_of,
};
use super::schema::is_property;

/// One entity: its local name, if it needs one, and its values by attribute.
pub struct Entity {
    /// Set if the entity refers to others by local names, or they refer to it that way.
    pub name: Option<Edn>,
    /// In index order.
    pub values: Vec<(Keyword, Vec<Edn>)>,
}

impl Entity {
    /// The record that states a former name of an entity.
    pub fn alias(alias: &Resolved) -> Entity {
        let value = |(key, name): (&str, &Keyword)| (Keyword::new(key), vec![Edn::keyword(name.as_str())]);
        Entity { name: None, values: [("db/ident", &alias.current), (ALIAS, &alias.name)].map(value).into() }
    }

    /// The record that installs partitions.
    pub fn partitions(idents: &[Keyword]) -> Entity {
        let ident = |name: &str| (Keyword::new("db/ident"), vec![Edn::keyword(name)]);
        let partition = |it: &Keyword| Edn::map(vec![(Edn::keyword("db/ident"), Edn::keyword(it.as_str()))]);
        Entity {
            name: None,
            values: vec![
                ident("db.part/db"),
                (Keyword::new(PARTITIONS), idents.iter().map(partition).collect()),
            ],
        }
    }

    /// The record that adds a constraint; `None` if its entity has no other record.
    pub fn constraint(constraint: &Constraint, references: &References) -> Option<Entity> {
        let reference = references.to(constraint.entity, true, false)?;
        let entries = reference.as_map().unwrap_or_default().iter();
        let mut values = Vec::from_iter(
            entries.filter_map(|(key, value)| Some((key.as_keyword()?.clone(), vec![value.clone()]))),
        );
        values.push((constraint.attribute.clone(), constraint.values.clone()));
        Some(Entity { name: reference.as_tagged().is_some().then_some(reference), values })
    }

    /// True for a stored function.
    pub fn is_function(&self) -> bool {
        self.values.iter().any(|(attribute, _)| attribute.as_str() == "db/fn")
    }
}

/// Reads the entities of a database.
pub struct Entities<'a> {
    rows: Facts,
    attributes: HashMap<Keyword, &'a Attribute>,
    references: &'a References,
    /// Whether to read the entities with an ident, or those without.
    with_ident: bool,
    /// The first row of the next entity.
    next: Option<(i64, Keyword, Edn)>,
    omissions: &'a mut Omissions,
}

impl<'a> Entities<'a> {
    /// Starts reading the `attributes` of either the entities with an ident or those without.
    ///
    /// # Errors
    /// A datoms request fails.
    pub async fn read(
        reader: &Reader<'_>,
        attributes: &'a [(Attribute, Edn)],
        references: &'a References,
        with_ident: bool,
        omissions: &'a mut Omissions,
    ) -> Result<Entities<'a>, Error> {
        let rows = reader.scan(None).await?;
        let attributes =
            attributes.iter().map(|(attribute, _)| (attribute.ident.clone(), attribute)).collect();
        Ok(Entities { rows, attributes, references, with_ident, next: None, omissions })
    }

    /// The next entity that has any value.
    ///
    /// # Errors
    /// A datoms request fails.
    pub async fn next(&mut self) -> Result<Option<Entity>, Error> {
        loop {
            let first = match self.next.take() {
                Some(row) => Some(row),
                None => self.row().await?,
            };
            let Some((id, attribute, value)) = first else { return Ok(None) };
            let mut entity =
                Entity { name: self.references.needs_name(id).then(|| name_of(id)), values: Vec::new() };
            self.add(id, &mut entity, attribute, value);
            while let Some((next, attribute, value)) = self.row().await? {
                if next != id {
                    self.next = Some((next, attribute, value));
                    break;
                }
                self.add(id, &mut entity, attribute, value);
            }
            // The ident of an attribute is in its declaration.
            if is_users(id) || entity.values.len() > 1 {
                return Ok(Some(entity));
            }
        }
    }

    fn add(&mut self, id: i64, entity: &mut Entity, attribute: Keyword, value: Edn) {
        let value = match self.attributes.get(&attribute).map(|attribute| &attribute.value_type) {
            Some(Type::Ref) => self.reference(id, entity, &value, false),
            Some(Type::Tuple(slots)) if slots.contains(&Type::Ref) => {
                let items = value.as_seq().unwrap_or_default().iter().enumerate();
                let item = |(at, item): (usize, &Edn)| match is_ref_slot(slots, at) {
                    true => self.reference(id, entity, item, true),
                    false => Some(item.clone()),
                };
                items.map(item).collect::<Option<_>>().map(Edn::vector)
            }
            _ if attribute.as_str() == "db/fn" => value.as_str().map(body_mark::exported).map(Edn::string),
            _ => Some(value),
        };
        let Some(value) = value else { return self.omissions.add(Omission::Dangling, &attribute) };
        match entity.values.last_mut().filter(|(last, _)| *last == attribute) {
            Some((_, values)) => values.push(value),
            None => entity.values.push((attribute, vec![value])),
        }
    }

    /// `None` if the target has no record. An entity with an ident that refers to a name gets a name too: the import
    /// then creates it early, before other records use its ident.
    fn reference(&self, id: i64, entity: &mut Entity, value: &Edn, in_tuple: bool) -> Option<Edn> {
        let Some(target) = value.as_long() else { return Some(value.clone()) };
        let reference = self.references.to(target, self.with_ident, in_tuple)?;
        if self.with_ident && reference.as_tagged().is_some() {
            entity.name.get_or_insert_with(|| name_of(id));
        }
        Some(reference)
    }

    /// Why a fact is not exported; `None` if it is exported, derived, built in or not requested.
    fn omission(&self, id: i64, attribute: &Keyword) -> Option<Omission> {
        let declared = self.attributes.get(attribute);
        let name = attribute.as_str();
        let is_rule = [TARGET, ON_DELETE].contains(&name) && self.references.is_annotated(id);
        if declared.map_or(self.references.is_partial && !is_rule, |attribute| attribute.composite) {
            return None;
        }
        let is_constraint = || {
            CONSTRAINTS.contains(&name)
                && self.references.constraints.iter().any(|it| (it.entity, &it.attribute) == (id, attribute))
        };
        match () {
            () if self.is_wanted(id, attribute) || is_constraint() => None,
            () if is_users(id) => (declared.is_none() && !is_system(name)).then_some(Omission::System),
            // Imports use the documentation of their transactions for bookkeeping.
            () if is_transaction(id) => declared.map(|_| Omission::Transaction),
            () if declared.is_some() || [PREDICATES, TARGET, ON_DELETE].contains(&name) => {
                Some(Omission::Schema)
            }
            () if is_built_in(id) => None,
            () => (!self.references.is_attribute(id) || !is_property(name)).then_some(Omission::Schema),
        }
    }

    /// Whether a fact belongs in the record of its entity.
    fn is_wanted(&self, id: i64, attribute: &Keyword) -> bool {
        let name = attribute.as_str();
        let is_in_declaration =
            || self.references.is_attribute(id) && is_property(name) && name != "db/ident";
        let is_written =
            self.attributes.get(attribute).map_or_else(|| is_system(name), |attribute| !attribute.composite);
        is_written && (is_users(id) || (self.references.is_annotated(id) && !is_in_declaration()))
    }

    /// The next fact to export.
    async fn row(&mut self) -> Result<Option<(i64, Keyword, Edn)>, Error> {
        while let Some((id, attribute, value)) = self.rows.next().await? {
            // Both passes see every fact; the first one counts.
            if self.with_ident
                && let Some(reason) = self.omission(id, &attribute)
            {
                self.omissions.add(reason, &attribute);
            }
            if self.is_wanted(id, &attribute) && self.references.has_ident(id) == self.with_ident {
                return Ok(Some((id, attribute, value)));
            }
        }
        Ok(None)
    }
}
