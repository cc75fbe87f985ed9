//! The facts of the confirmed entities, as a database value of the ordinary engine.
//!
//! Each update is one local transaction. The database is rebuilt when the schema changes, and when most of it is
//! history. Schema elements are also kept as they were received, because the database does not take all of their facts.
//! Excisions are kept only that way: in the database they would mean something else.

use std::cell::OnceCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;

use annals_db::{
    AttrId, Batch, Columns, CompactSort, Datom, Db, EntityId, Index, Keyword, Partition, Range, Schema, T,
    Value,
};
use annals_live::entity_digest;
use annals_wire::v1::FormerIdents;
use rustc_hash::{FxHashMap, FxHashSet};

use super::edits::{Edit, Edits};
use super::schema::{self, Named};
use crate::Result;

/// The counter of the first new entity in a prediction. No real id has such a counter.
pub(crate) const SCRATCH_COUNTER: u64 = 3 << 40;
/// The database is not compacted before it has this many superseded datoms.
const MIN_GARBAGE: u64 = 4096;

/// The facts of one entity, in index order.
type Own = Vec<(AttrId, Value)>;

/// The facts of all confirmed entities.
pub(super) struct Facts {
    db: Db,
    /// The entities that are kept as they were received.
    aside: BTreeMap<u64, Named>,
    /// The entities in the database.
    entities: FxHashSet<u64>,
    /// The term of each entity in a digest. They are computed on first use, so that starting from a store is faster.
    digests: OnceCell<FxHashMap<u64, u128>>,
    datoms: usize,
    pub(super) former_idents: FormerIdents,
}

/// The application of the edits of one record to the entities in the database.
struct Update<'u> {
    /// The schema after the record.
    schema: &'u Schema,
    /// The attribute of each ident in a retraction, which is that of the old schema.
    retracted: Vec<Option<AttrId>>,
    /// The attribute of each ident in an assertion.
    asserted: Vec<Option<AttrId>>,
    /// Ascending.
    replaced: &'u [u64],
    /// The new facts of the current entity.
    new: Own,
    changed: Vec<Datom>,
}

impl Default for Facts {
    fn default() -> Facts {
        let former_idents = FormerIdents::default();
        let db = schema::build(&BTreeMap::new(), &former_idents, false).expect("an empty schema is valid");
        Facts {
            db,
            aside: BTreeMap::new(),
            entities: FxHashSet::default(),
            digests: OnceCell::new(),
            datoms: 0,
            former_idents,
        }
    }
}

impl Facts {
    pub(super) fn db(&self) -> &Db {
        &self.db
    }

    pub(super) fn len(&self) -> usize {
        self.datoms + self.aside.values().map(Vec::len).sum::<usize>()
    }

    pub(super) fn digest(&self, e: u64) -> u128 {
        self.digests().get(&e).copied().unwrap_or(0)
    }

    /// The first call takes O(datoms).
    pub(super) fn digests(&self) -> &FxHashMap<u64, u128> {
        self.digests.get_or_init(|| {
            let (schema, mut digests) = (self.db.schema(), FxHashMap::default());
            let (mut e, mut facts) = (0, Own::new());
            let add = |datom: Datom| {
                if datom.e.0 != e {
                    note(&mut digests, e, schema, &facts);
                    facts.clear();
                    e = datom.e.0;
                }
                facts.extend(is_data(datom.e).then_some((datom.a, datom.v)));
            };
            scan(&self.db, &Range::all(Index::Eavt), add).expect("a database in memory can be read");
            note(&mut digests, e, schema, &facts);
            self.aside.iter().for_each(|(e, named)| note(&mut digests, *e, schema, &resolved(schema, named)));
            digests
        })
    }

    pub(super) fn ident(&self, a: AttrId) -> &str {
        ident(self.db.schema(), a)
    }

    /// The facts of one entity.
    pub(super) fn of(&self, e: u64) -> Result<Own> {
        if let Some(named) = self.aside.get(&e) {
            return Ok(resolved(self.db.schema(), named));
        }
        let mut facts = Vec::new();
        if self.entities.contains(&e) {
            scan(&self.db, &Range::entity(EntityId(e)), |datom| facts.push((datom.a, datom.v)))?;
        }
        Ok(facts)
    }

    /// Applies `edits`, and returns the datoms that have changed, unless the database was rebuilt.
    #[inline(never)]
    pub(super) fn apply(
        &mut self,
        mut edits: Edits,
        is_held: &dyn Fn(u64) -> bool,
        schema_on_read: bool,
        former_idents: Option<&FormerIdents>,
    ) -> Result<Option<Vec<Datom>>> {
        edits.sort();
        let Edits { facts, idents, replaced } = &edits;
        let mut entities = edits.by_entity(is_held);
        let aside: Vec<_> = entities.extract_if(.., |(e, edits)| self.is_aside(*e, edits, idents)).collect();
        let mut is_new_schema = schema_on_read == self.db.options().schema_on_write;
        if let Some(idents) = former_idents.filter(|idents| **idents != self.former_idents) {
            (self.former_idents, is_new_schema) = (idents.clone(), true);
        }
        for (e, edits) in &aside {
            let has_changed = self.edit_aside(*e, edits, idents, replaced.binary_search(e).is_ok());
            is_new_schema |= has_changed && !is_data(EntityId(*e));
        }
        let fresh = is_new_schema.then(|| self.build(schema_on_read)).transpose()?;
        let schema = fresh.as_ref().unwrap_or(&self.db).schema().clone();
        let mut update = Update {
            schema: &schema,
            retracted: edits.attributes(self.db.schema()),
            asserted: edits.attributes(&schema),
            replaced,
            new: Own::new(),
            changed: Vec::with_capacity(facts.len()),
        };
        self.entities.reserve(entities.len().saturating_sub(self.entities.len()));
        if let Some(digests) = self.digests.get_mut() {
            digests.reserve(entities.len().saturating_sub(digests.len()));
        }
        entities.into_iter().try_for_each(|(e, edits)| self.edit(e, edits, &mut update))?;
        for (e, _) in aside {
            if let Some(digests) = self.digests.get_mut() {
                note(digests, e, &schema, &resolved(&schema, self.aside.get(&e).unwrap_or(&Named::new())));
            }
        }
        let changed = update.changed;
        // The database can reuse their memory.
        drop(edits);
        self.commit(changed, fresh)
    }

    /// Adds the changes of one entity to `update`.
    #[inline(never)]
    fn edit(&mut self, e: u64, edits: &[Edit], update: &mut Update<'_>) -> Result<()> {
        let old = self.of(e)?;
        let is_kept = !old.is_empty() && update.replaced.binary_search(&e).is_err();
        update.edit(if is_kept { &old } else { &[] }, edits);
        self.datoms = self.datoms + update.new.len() - old.len();
        match update.new.is_empty() {
            true => self.entities.remove(&e),
            false => self.entities.insert(e),
        };
        if let Some(digests) = self.digests.get_mut() {
            note(digests, e, update.schema, &update.new);
        }
        difference(EntityId(e), &old, &mut update.new, &mut update.changed);
        Ok(())
    }

    fn build(&self, schema_on_read: bool) -> Result<Db> {
        schema::build(&self.aside, &self.former_idents, schema_on_read)
    }

    fn is_aside(&self, e: u64, edits: &[Edit], idents: &[Keyword]) -> bool {
        let is_excision = |edit: &Edit| idents[edit.ident].as_str() == "db/excise";
        !is_data(EntityId(e))
            || self.aside.contains_key(&e)
            || (edits.iter().any(is_excision) && !self.entities.contains(&e))
    }

    /// Returns whether the entity has changed.
    #[inline(never)]
    fn edit_aside(&mut self, e: u64, edits: &[Edit], idents: &[Keyword], is_replaced: bool) -> bool {
        let old = self.aside.remove(&e).unwrap_or_default();
        let order = |x: &(Keyword, Value), y: &(Keyword, Value)| {
            x.0.as_str().cmp(y.0.as_str()).then_with(|| x.1.cmp_index(&y.1))
        };
        let named = |added: bool| {
            edits
                .iter()
                .filter(move |edit| edit.added == added)
                .map(|edit| (idents[edit.ident].clone(), edit.value.clone()))
        };
        let mut new = if is_replaced { Vec::new() } else { old.clone() };
        named(false).for_each(|gone| new.retain(|fact| order(fact, &gone).is_ne()));
        new.extend(named(true));
        new.compact().sort_by(order);
        new.dedup_by(|x, y| order(x, y).is_eq());
        let has_changed = old.len() != new.len() || old.iter().zip(&new).any(|(x, y)| order(x, y).is_ne());
        self.aside.extend((!new.is_empty()).then_some((e, new)));
        has_changed
    }

    /// Applies `changed`, on top of `fresh` if the schema has changed.
    #[inline(never)]
    fn commit(&mut self, mut changed: Vec<Datom>, fresh: Option<Db>) -> Result<Option<Vec<Datom>>> {
        let events = self.db.novelty_datoms() + changed.len() as u64;
        let garbage = events.saturating_sub(self.len() as u64);
        let fresh = match fresh {
            Some(fresh) => fresh,
            None if garbage > MIN_GARBAGE.max(self.datoms as u64) => {
                self.build(!self.db.options().schema_on_write)?
            }
            None if changed.is_empty() => return Ok(Some(changed)),
            None => {
                let (db, changed) = schema::commit(&self.db, changed)?;
                self.db = db;
                return Ok(Some(changed));
            }
        };
        let retracted: Vec<Datom> = changed.extract_if(.., |datom| !datom.added).collect();
        let (order, asserted) =
            (|x: &Datom, y: &Datom| Index::Eavt.cmp_eav(&x.as_ref(), &y.as_ref()), changed.len());
        scan(&self.db, &Range::all(Index::Eavt), |datom| {
            if is_data(datom.e) && retracted.binary_search_by(|gone| order(gone, &datom)).is_err() {
                changed.push(datom);
            }
        })?;
        if changed.len() > asserted {
            changed.compact().sort_by(order);
        }
        self.db = schema::commit(&fresh, changed)?.0;
        self.entities.shrink_to_fit();
        self.digests.get_mut().into_iter().for_each(FxHashMap::shrink_to_fit);
        Ok(None)
    }
}

impl Update<'_> {
    /// Sets `new`, which must be empty, to `kept` after `edits`.
    fn edit(&mut self, kept: &[(AttrId, Value)], edits: &[Edit]) {
        if !kept.is_empty() {
            let fact = |edit: &Edit| Some((self.retracted[edit.ident]?, edit.value.clone()));
            let mut retracted: Own = edits.iter().filter(|edit| !edit.added).filter_map(fact).collect();
            normalize(&mut retracted);
            self.new.extend(kept.iter().filter(|fact| lacks(&retracted, fact)).cloned());
        }
        for edit in edits {
            if let (true, Some(a)) = (edit.added, self.asserted[edit.ident]) {
                self.new.push((a, edit.value.clone()));
            }
        }
        normalize(&mut self.new);
    }
}

/// Whether `e` is not a schema element.
fn is_data(e: EntityId) -> bool {
    e.partition() != Partition::DB
}

/// Records the digest of an entity with these `facts`.
fn note(digests: &mut FxHashMap<u64, u128>, e: u64, schema: &Schema, facts: &Own) {
    let named = facts.iter().map(|(a, value)| (ident(schema, *a), value.as_ref()));
    match facts.is_empty() {
        true => digests.remove(&e),
        false => digests.insert(e, entity_digest(EntityId(e), named)),
    };
}

fn ident(schema: &Schema, a: AttrId) -> &str {
    schema.attribute(a).map_or("", |attribute| attribute.ident.as_str())
}

fn order(x: &(AttrId, Value), y: &(AttrId, Value)) -> Ordering {
    x.0.cmp(&y.0).then_with(|| x.1.cmp_index(&y.1))
}

/// Puts `facts` into index order, without duplicates.
fn normalize(facts: &mut Own) {
    if !facts.is_sorted_by(|x, y| x.0 < y.0) {
        facts.compact().sort_by(order);
        facts.dedup_by(|x, y| order(x, y).is_eq());
    }
}

fn lacks(facts: &Own, fact: &(AttrId, Value)) -> bool {
    facts.binary_search_by(|other| order(other, fact)).is_err()
}

/// The facts whose attributes `schema` has, in index order.
fn resolved(schema: &Schema, named: &Named) -> Own {
    let fact = |(ident, value): &(Keyword, Value)| Some((schema.attribute_of(ident)?.id, value.clone()));
    let mut facts = named.iter().filter_map(fact).collect();
    normalize(&mut facts);
    facts
}

/// Appends the datoms that turn `old` into `new`, with the retractions of each attribute before its assertions. Leaves
/// `new` empty.
fn difference(e: EntityId, old: &Own, new: &mut Own, out: &mut Vec<Datom>) {
    let (first, datom) = (out.len(), |(a, v): (AttrId, Value), added| Datom { e, a, v, t: T(0), added });
    if old.is_empty() {
        return out.extend(new.drain(..).map(|fact| datom(fact, true)));
    }
    out.extend(old.iter().filter(|fact| lacks(new, fact)).map(|fact| datom(fact.clone(), false)));
    out.extend(new.drain(..).filter(|fact| lacks(old, fact)).map(|fact| datom(fact, true)));
    out[first..].compact().sort_by_key(|datom| datom.a);
}

fn scan(db: &Db, range: &Range, mut visit: impl FnMut(Datom)) -> Result<()> {
    let (mut scan, mut batch) =
        (db.scan(range, Columns::E.with(Columns::A).with(Columns::V)), Batch::new(None));
    while scan.next(&mut batch)? {
        for row in 0..batch.rows {
            let (e, a, v) = (EntityId(batch.e[row]), AttrId(batch.a[row]), batch.v.get(row).to_value());
            visit(Datom { e, a, v, t: T(0), added: true });
        }
    }
    Ok(())
}
