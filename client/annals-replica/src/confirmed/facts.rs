//! The facts of the confirmed entities, as a database value of the ordinary engine.
//!
//! Each update is one local transaction. The database is rebuilt when the schema changes, and when most of it is
//! history. Schema elements are also kept as they were received, because the database does not take all of their facts.
//! Transactions and excisions are kept only that way: in the database they would mean something else.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use annals_db::{
    AttrId, Batch, Columns, Datom, Db, EntityId, Index, Keyword, Partition, Range, Schema, T, Value,
};
use annals_live::entity_digest;
use rustc_hash::{FxHashMap, FxHashSet};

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
    /// The term of each entity in a digest.
    digests: FxHashMap<u64, u128>,
    datoms: usize,
}

/// What one record says about facts. Scopes that share an entity repeat its edits.
#[derive(Default)]
pub(super) struct Edits {
    pub(super) facts: Vec<Edit>,
    /// The entities whose earlier facts no longer count, because they have entered a scope or left the last.
    pub(super) replaced: FxHashSet<u64>,
}

pub(super) struct Edit {
    pub(super) e: u64,
    pub(super) ident: Keyword,
    pub(super) value: Value,
    pub(super) added: bool,
}

impl Default for Facts {
    fn default() -> Facts {
        let db = schema::build(&BTreeMap::new(), false).expect("an empty schema is valid");
        Facts { db, aside: BTreeMap::new(), digests: FxHashMap::default(), datoms: 0 }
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
        self.digests.get(&e).copied().unwrap_or(0)
    }

    pub(super) fn ident(&self, a: AttrId) -> &str {
        ident(self.db.schema(), a)
    }

    /// The facts of one entity.
    pub(super) fn of(&self, e: u64) -> Result<Own> {
        if let Some(named) = self.aside.get(&e) {
            return Ok(resolved(self.db.schema(), named.iter().map(|(ident, value)| (ident, value))));
        }
        let mut facts = Vec::new();
        if self.digests.contains_key(&e) {
            scan(&self.db, &Range::entity(EntityId(e)), |datom| facts.push((datom.a, datom.v)))?;
        }
        Ok(facts)
    }

    /// Applies `edits`, and returns the datoms that have changed, unless the database was rebuilt.
    pub(super) fn apply(
        &mut self,
        edits: Edits,
        is_held: impl Fn(u64) -> bool,
        schema_on_read: bool,
    ) -> Result<Option<Vec<Datom>>> {
        let Edits { mut facts, replaced } = edits;
        facts.sort_by_key(|edit| edit.e);
        let mut entities: Vec<(u64, &[Edit])> =
            facts.chunk_by(|x, y| x.e == y.e).map(|edits| (edits[0].e, edits)).collect();
        entities.extend(replaced.iter().filter(|e| !is_held(**e)).map(|e| (*e, &[][..])));
        entities.sort_by_key(|(e, _)| *e);
        entities.dedup_by_key(|(e, _)| *e);
        let (aside, ordinary): (Vec<_>, Vec<_>) =
            entities.into_iter().partition(|(e, edits)| self.is_aside(*e, edits));
        let mut is_new_schema = schema_on_read == self.db.options().schema_on_write;
        for (e, edits) in &aside {
            let has_changed =
                self.edit_aside(*e, if is_held(*e) { edits } else { &[] }, replaced.contains(e));
            is_new_schema |= has_changed && EntityId(*e).partition() == Partition::DB;
        }
        let fresh = is_new_schema.then(|| schema::build(&self.aside, schema_on_read)).transpose()?;
        let schema = fresh.as_ref().unwrap_or(&self.db).schema().clone();
        let mut changed = Vec::with_capacity(facts.len());
        for (e, edits) in ordinary {
            let old = self.of(e)?;
            let kept = if replaced.contains(&e) { &[] } else { &old[..] };
            let new = if is_held(e) { edited(kept, edits, self.db.schema(), &schema) } else { Vec::new() };
            self.datoms = self.datoms + new.len() - old.len();
            self.note(e, &schema, &new);
            difference(EntityId(e), old, new, &mut changed);
        }
        let changed = self.commit(changed, fresh)?;
        for (e, _) in aside {
            let named = self.aside.get(&e).into_iter().flatten().map(|(ident, value)| (ident, value));
            self.note(e, &schema, &resolved(&schema, named));
        }
        Ok(changed)
    }

    fn is_aside(&self, e: u64, edits: &[Edit]) -> bool {
        matches!(EntityId(e).partition(), Partition::DB | Partition::TX)
            || self.aside.contains_key(&e)
            || (!self.digests.contains_key(&e) && edits.iter().any(|edit| edit.ident.as_str() == "db/excise"))
    }

    /// Returns whether the entity has changed.
    fn edit_aside(&mut self, e: u64, edits: &[Edit], is_replaced: bool) -> bool {
        let old = self.aside.remove(&e).unwrap_or_default();
        let order = |x: &(Keyword, Value), y: &(Keyword, Value)| {
            x.0.as_str().cmp(y.0.as_str()).then_with(|| x.1.cmp_index(&y.1))
        };
        let named = |added: bool| {
            edits
                .iter()
                .filter(move |edit| edit.added == added)
                .map(|edit| (edit.ident.clone(), edit.value.clone()))
        };
        let mut new = if is_replaced { Vec::new() } else { old.clone() };
        named(false).for_each(|gone| new.retain(|fact| order(fact, &gone).is_ne()));
        new.extend(named(true));
        new.sort_by(order);
        new.dedup_by(|x, y| order(x, y).is_eq());
        let has_changed = old.len() != new.len() || old.iter().zip(&new).any(|(x, y)| order(x, y).is_ne());
        self.aside.extend((!new.is_empty()).then_some((e, new)));
        has_changed
    }

    fn note(&mut self, e: u64, schema: &Schema, facts: &Own) {
        let named = facts.iter().map(|(a, value)| (ident(schema, *a), value.as_ref()));
        match facts.is_empty() {
            true => self.digests.remove(&e),
            false => self.digests.insert(e, entity_digest(EntityId(e), named)),
        };
    }

    /// Applies `changed`, on top of `fresh` if the schema has changed.
    fn commit(&mut self, changed: Vec<Datom>, fresh: Option<Db>) -> Result<Option<Vec<Datom>>> {
        let events = self.db.novelty_datoms() + changed.len() as u64;
        let garbage = events.saturating_sub(self.len() as u64);
        let fresh = match fresh {
            Some(fresh) => fresh,
            None if garbage > MIN_GARBAGE.max(self.datoms as u64) => {
                schema::build(&self.aside, !self.db.options().schema_on_write)?
            }
            None if changed.is_empty() => return Ok(Some(changed)),
            None => {
                let (db, changed) = schema::commit(&self.db, changed)?;
                self.db = db;
                return Ok(Some(changed));
            }
        };
        let (retracted, mut datoms): (Vec<Datom>, Vec<Datom>) =
            changed.into_iter().partition(|datom| !datom.added);
        let order = |x: &Datom, y: &Datom| Index::Eavt.cmp_eav(&x.as_ref(), &y.as_ref());
        scan(&self.db, &Range::all(Index::Eavt), |datom| {
            let is_data = !matches!(datom.e.partition(), Partition::DB | Partition::TX);
            if is_data && retracted.binary_search_by(|gone| order(gone, &datom)).is_err() {
                datoms.push(datom);
            }
        })?;
        datoms.sort_by(order);
        self.db = schema::commit(&fresh, datoms)?.0;
        self.digests.shrink_to_fit();
        Ok(None)
    }
}

fn ident(schema: &Schema, a: AttrId) -> &str {
    schema.attribute(a).map_or("", |attribute| attribute.ident.as_str())
}

fn order(x: &(AttrId, Value), y: &(AttrId, Value)) -> Ordering {
    x.0.cmp(&y.0).then_with(|| x.1.cmp_index(&y.1))
}

/// The facts whose attributes `schema` has, in index order.
fn resolved<'a>(schema: &Schema, named: impl Iterator<Item = (&'a Keyword, &'a Value)>) -> Own {
    let mut facts: Own =
        named.filter_map(|(ident, value)| Some((schema.attribute_of(ident)?.id, value.clone()))).collect();
    facts.sort_by(order);
    facts.dedup_by(|x, y| order(x, y).is_eq());
    facts
}

/// `kept` after `edits`. Retractions have the idents of the old schema.
fn edited(kept: &[(AttrId, Value)], edits: &[Edit], old: &Schema, new: &Schema) -> Own {
    let named = |added: bool| {
        edits.iter().filter(move |edit| edit.added == added).map(|edit| (&edit.ident, &edit.value))
    };
    let (retracted, mut facts) = (resolved(old, named(false)), resolved(new, named(true)));
    if !kept.is_empty() {
        facts.extend(
            kept.iter().filter(|fact| retracted.binary_search_by(|gone| order(gone, fact)).is_err()).cloned(),
        );
        facts.sort_by(order);
        facts.dedup_by(|x, y| order(x, y).is_eq());
    }
    facts
}

/// Appends the datoms that turn `old` into `new`, with the retractions of each attribute before its assertions.
fn difference(e: EntityId, old: Own, new: Own, out: &mut Vec<Datom>) {
    let (first, lacks) = (out.len(), |facts: &Own, fact: &(AttrId, Value)| {
        facts.binary_search_by(|other| order(other, fact)).is_err()
    });
    let datom = |(a, v): (AttrId, Value), added| Datom { e, a, v, t: T(0), added };
    out.extend(old.iter().filter(|fact| lacks(&new, fact)).map(|fact| datom(fact.clone(), false)));
    out.extend(new.into_iter().filter(|fact| lacks(&old, fact)).map(|fact| datom(fact, true)));
    out[first..].sort_by_key(|datom| datom.a);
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
