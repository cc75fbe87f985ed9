//! Resolves the references between the records of a file, which the transactions of a load cannot look up.
//!
//! A record gets its entity id in advance if it has a local name, or a key by which records refer to others.

use std::collections::HashSet;

use annals_db::{Batch, Cardinality, Columns, Db, EntityId, Partition, Range};
use annals_edn::{Edn, Error, Keyword, Node};
use annals_files::plan::ID;
use rustc_hash::FxHashMap;

use crate::import::effect::entries;
use crate::import::file::ImportFile;
use crate::import::stages::{name_in, name_of};

const IDENT: &str = "db/ident";

/// The ids of the records that can be referred to.
#[derive(Default)]
pub struct Links {
    /// By the attribute and the value of a key. The attribute of a local name is `:db/id`.
    targets: FxHashMap<Keyword, FxHashMap<Edn, LinkTarget>>,
    /// The id of each record that had none.
    assigned: FxHashMap<usize, i64>,
    /// The number of new ids.
    pub reserved: u64,
    /// A spec is always enforced. It could reject a map that precedes its record, because that entity has only a key.
    has_specs: bool,
}

#[derive(Clone, Copy)]
struct LinkTarget {
    id: i64,
    /// The index of its record.
    at: usize,
}

impl Links {
    /// Reads `file`, unless none of its records refers to another. New ids follow those of `db`.
    pub fn of(file: &ImportFile, db: &Db) -> Result<Links, Error> {
        let mut links = Links::default();
        if let Some(always) = db.schema().attribute_of(&Keyword::new("db.entity/always")) {
            links.has_specs = db.scan(&Range::attr(always.id), Columns::ALL).next(&mut Batch::new(None))?;
        }
        if !file.linked_keys.is_empty() || file.has_names() {
            file.each_entity(false, |at, form| links.register(at, &form, &file.linked_keys, db))?;
        }
        Ok(links)
    }

    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    fn register(&mut self, at: usize, form: &Edn, linked: &HashSet<Keyword>, db: &Db) {
        let entries = Vec::from_iter(entries(form));
        let has_facts = entries.iter().any(|(key, value)| {
            key.as_str() != ID && value.as_seq().or(value.as_set()).is_none_or(|values| !values.is_empty())
        });
        let is_key = |(key, value): &(&Keyword, &Edn)| match key.as_str() {
            ID => name_in(value).is_some(),
            _ => linked.contains(*key),
        };
        let mut keys = entries.into_iter().filter(is_key).peekable();
        if keys.peek().is_none() || !has_facts {
            return;
        }
        let known = form.get(IDENT).and_then(Edn::as_keyword).and_then(|ident| db.schema().entid(ident));
        let id = match (form.get(ID).filter(|_| name_of(form).is_none()), known) {
            (Some(Edn { node: Node::Long(id @ 0..), .. }), _) => *id,
            (Some(_), _) => return,
            (None, Some(known)) => known.as_long(),
            (None, None) => {
                self.reserved += 1;
                EntityId::new(Partition::USER, db.next_counter() + self.reserved - 1).as_long()
            }
        };
        self.assigned.insert(at, id);
        for (key, value) in keys {
            self.targets
                .entry(key.clone())
                .or_default()
                .entry(value.clone())
                .or_insert(LinkTarget { id, at });
        }
    }

    /// Replaces the references of record `at` to other records with their ids, and gives it its own.
    pub fn resolve(&self, at: usize, form: &mut Edn, db: &Db) {
        let Node::Map(entries) = &mut form.node else { return };
        if let Some(id) = self.assigned.get(&at) {
            entries.retain(|(key, _)| key.as_keyword().is_none_or(|key| key.as_str() != ID));
            entries.insert(0, (Edn::keyword(ID), Edn::long(*id)));
        }
        if !self.is_empty() {
            self.resolve_values(at, entries, db);
        }
    }

    fn resolve_values(&self, at: usize, entries: &mut [(Edn, Edn)], db: &Db) {
        for (key, value) in entries {
            let attribute = key.as_keyword().and_then(|key| db.schema().attribute_of(key));
            // A spec of the file is not in the database, where it would seem to require nothing.
            if attribute.is_some_and(|it| it.ident.as_str() == "db/ensure") {
                continue;
            }
            match (attribute.filter(|it| it.is_ref()).map(|it| it.cardinality), &mut value.node) {
                (None, _) => self.resolve_names(value),
                (Some(Cardinality::Many), Node::Vector(items) | Node::List(items) | Node::Set(items)) => {
                    items.iter_mut().for_each(|item| self.resolve_reference(at, item, db));
                }
                (Some(_), _) => self.resolve_reference(at, value, db),
            }
        }
    }

    /// A name or a map may precede its record. A lookup ref or an ident must follow it.
    fn resolve_reference(&self, at: usize, value: &mut Edn, db: &Db) {
        let earlier = |target: &LinkTarget| target.at < at;
        let target = match &value.node {
            Node::Keyword(_) => self.target(&Edn::keyword(IDENT), value).filter(earlier),
            Node::Vector(parts) | Node::List(parts) if let [key, value] = &parts[..] => {
                self.target(key, value).filter(earlier)
            }
            Node::Map(entries) if let [(key, value)] = &entries[..] => {
                self.target(key, value).filter(|target| !self.has_specs || earlier(target))
            }
            _ => None,
        };
        match (target, &mut value.node) {
            (Some(target), _) => *value = Edn::long(target.id),
            (None, Node::Map(entries)) => self.resolve_values(at, entries, db),
            (None, _) => self.resolve_names(value),
        }
    }

    /// Names can also be the id of a nested map, and the slots of a tuple.
    fn resolve_names(&self, value: &mut Edn) {
        if let Node::Vector(items) | Node::List(items) | Node::Set(items) = &mut value.node {
            items.iter_mut().for_each(|item| self.resolve_names(item));
        } else if let Some(target) = name_in(value).and_then(|_| self.target(&Edn::keyword(ID), value)) {
            *value = Edn::long(target.id);
        }
    }

    fn target(&self, key: &Edn, value: &Edn) -> Option<LinkTarget> {
        self.targets.get(key.as_keyword()?)?.get(value).copied()
    }
}
