//! Reads all attributes of entities. Most facts become map entries at once; only components need a further level.

use std::collections::BTreeMap;
use std::sync::Arc;

use annals_db::scan_entities;
use annals_db::{AttrId, Attribute, Cardinality, Column, Columns, ValueRef};
use annals_edn::{Edn, Error, Node};
use rustc_hash::FxHashMap;

use super::super::layout::PatternLevel;
use super::assemble::{ENTRY_BYTES, id_form, own_bytes};
use super::facts::{FactReader, Values};
use crate::syntax::pull_pattern::Wildcard;
use crate::values::datum::value_to_edn;

/// The number of entities that are scanned between two cancellation checks.
const SCANNED: usize = 256;
/// An entity gets room for at most this many entries before they are known.
const MAX_RESERVED: usize = 64;

/// What the wildcard of a level selects from some entities.
#[derive(Default)]
pub(super) struct WildcardFacts {
    /// one for each entity
    pub(super) entities: Vec<Entries>,
    pub(super) components: BTreeMap<AttrId, (Arc<Attribute>, Values)>,
}

/// The map entries of one entity, without its components.
#[derive(Clone, Default)]
pub(super) struct Entries {
    /// ascending by attribute
    pub(super) entries: Vec<(AttrId, Edn, Edn)>,
    /// their approximate size
    pub(super) bytes: usize,
}

impl FactReader<'_, '_> {
    /// Scans the entities, except for the attributes that a slot names.
    pub(super) fn scan(self, level: &PatternLevel, keys: &[u64]) -> Result<WildcardFacts, Error> {
        let db = self.pull.db;
        let forward = level.slots.iter().filter(|slot| !slot.reverse);
        let named: Vec<AttrId> = forward.filter_map(|slot| Some(slot.readable()?.id)).collect();
        let mut found =
            WildcardFacts { entities: vec![Entries::default(); keys.len()], ..Default::default() };
        let mut texts: FxHashMap<AttrId, Edn> = FxHashMap::default();
        let mut key_of = |attribute: &Attribute| match level.wildcard {
            Some(Wildcard::Text) => {
                texts.entry(attribute.id).or_insert_with(|| key(Wildcard::Text, attribute)).clone()
            }
            _ => key(Wildcard::Symbol, attribute),
        };
        scan_entities(db, keys, None, Columns::A.with(Columns::V), |input, batch| {
            if input.is_multiple_of(SCANNED) {
                self.pull.check()?;
            }
            let entity = &mut found.entities[input];
            let before = entity.bytes;
            if entity.entries.is_empty() {
                entity.entries.reserve_exact(batch.rows.min(MAX_RESERVED));
            }
            for row in 0..batch.rows {
                let (a, value) = (AttrId(batch.a[row]), batch.v.get(row));
                let Some(attribute) = db.schema().attribute(a).filter(|_| !named.contains(&a)) else {
                    continue;
                };
                if attribute.is_ref() && attribute.component {
                    let new = || (attribute.clone(), (Vec::new(), Column::of(attribute.value_type)));
                    let (_, (inputs, values)) = found.components.entry(a).or_insert_with(new);
                    inputs.push(input as u32);
                    values.push(value);
                } else {
                    entity.add(
                        attribute,
                        &value,
                        level.wildcard,
                        self.pull.layout.default_limit,
                        &mut key_of,
                    );
                }
            }
            self.grow(batch.rows * size_of::<u32>() + entity.bytes - before).map(|()| true)
        })?;
        Ok(found)
    }
}

impl Entries {
    /// Adds a value, unless the attribute has as many as its cardinality or `limit` allows.
    fn add(
        &mut self,
        attribute: &Attribute,
        value: &ValueRef<'_>,
        wildcard: Option<Wildcard>,
        limit: usize,
        key_of: impl FnOnce(&Attribute) -> Edn,
    ) {
        let is_many = attribute.cardinality == Cardinality::Many;
        let mut form = || {
            let form = if attribute.is_ref() { id_form(value, wildcard) } else { value_to_edn(value) };
            self.bytes += ENTRY_BYTES + own_bytes(&form);
            form
        };
        let place = match self.entries.last() {
            Some((last, ..)) if *last >= attribute.id => {
                self.entries.binary_search_by_key(&attribute.id, |it| it.0)
            }
            _ => Err(self.entries.len()),
        };
        match place {
            Err(at) => {
                let value = if is_many { Edn::vector(vec![form()]) } else { form() };
                self.entries.insert(at, (attribute.id, key_of(attribute), value));
            }
            Ok(at) => match &mut self.entries[at].2.node {
                Node::Vector(items) if is_many && items.len() < limit => items.push(form()),
                _ => {}
            },
        }
    }
}

/// The key under which a wildcard shows `attribute`.
pub(super) fn key(wildcard: Wildcard, attribute: &Attribute) -> Edn {
    match wildcard {
        Wildcard::Text => Edn::string(attribute.ident.to_string()),
        Wildcard::Symbol => Edn::keyword(attribute.ident.shared().clone()),
    }
}
