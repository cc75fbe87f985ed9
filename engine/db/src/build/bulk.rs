//! A bulk load: writes the root that follows a base after many transactions which only add facts, without novelty
//! (docs/design/storage.md#bulk-loads).
//!
//! The caller evaluates transactions on [`Loader::db`], on any thread, and appends them in order. That value has only the
//! base, so the loader checks what evaluation cannot: that the transactions do not collide. Every such failure is
//! `UNSUPPORTED`, and its message is the reason. Memory is bounded, apart from one entry per leaf and per transaction id.
//!
//! [`runs`] sorts the datoms in chunks, and [`merge`] joins the chunks.
//!
//! The builder of index jobs would rewrite the leaves of AVET for every chunk. Duplicates are not merged, because that
//! would have to retract values at the right t, and decide which later records they conflict with.

mod merge;
mod runs;

use std::sync::Arc;

use annals_edn::{Code, Error};

use super::changes::FactChange;
use super::ids::{self, NewIds};
use super::levels::LevelPolicy;
use super::log::LogAppender;
use super::writer::{NodeLimits, Writer};
use super::{SegmentSink, kept_in_avet, words};
use crate::Result;
use crate::database::Db;
use crate::datoms::datom::Datom;
use crate::datoms::id::{AttrId, EntityId, Partition, T};
use crate::datoms::lineage::Lineage;
use crate::datoms::order::Index;
use crate::datoms::value::Value;
use crate::schema::built_in::attr;
use crate::schema::{Cardinality, Schema};
use crate::segment::leaf_writer::{LeafRow, OwnedRow};
use crate::segment::{Base, Build, Hash, Kind, LevelRef, Root, symbols};
use crate::transaction::TxBody;
use runs::{Sorter, for_each_index};

/// A load adds a level, and only index jobs merge them.
const MAX_LEVELS: usize = 12;
/// The memory of the datoms that are sorted together.
const CHUNK_BYTES: usize = 32 << 20;

/// Where a load writes segments, from several threads. The port of the base must provide them. Only those that the new root
/// refers to belong in the store.
pub trait Scratch: Sync {
    /// Stores a segment.
    ///
    /// # Errors
    /// If the storage fails.
    fn put(&self, hash: Hash, stored: &[u8]) -> Result<()>;

    /// [`SegmentSink::is_local`] for the store that will have the segments.
    fn is_local(&self) -> bool;
}

/// A load in progress.
pub struct Loader<'s> {
    output: Output<'s>,
    /// the base, with provisional ids
    provisional: Db,
    /// the schema after the last transaction, which may have new idents
    schema: Arc<Schema>,
    /// the last transaction, without its datoms
    last: TxBody,
    lineage: Lineage,
    log: LogAppender,
    ids: Vec<FactChange>,
    datoms: u64,
    sorter: Sorter<'s>,
}

/// What a thread needs to write segments.
#[derive(Clone, Copy)]
struct Output<'s> {
    base: &'s Base,
    scratch: &'s dyn Scratch,
    build: Build,
    limits: NodeLimits,
}

impl<'s> Loader<'s> {
    /// Starts a load after `base`. No index job may have the number `build`. The next `reserved` entity ids are allocated
    /// at once, for the caller to assign.
    ///
    /// # Errors
    /// `UNSUPPORTED` if this database cannot be loaded.
    pub fn new(base: &'s Base, build: u64, reserved: u64, scratch: &'s dyn Scratch) -> Result<Loader<'s>> {
        Loader::within((NodeLimits::FORMAT, CHUNK_BYTES), base, build, reserved, scratch)
    }

    pub(super) fn within(
        (limits, chunk_bytes): (NodeLimits, usize),
        base: &'s Base,
        build: u64,
        reserved: u64,
        scratch: &'s dyn Scratch,
    ) -> Result<Loader<'s>> {
        if !base.root.options.schema_on_write {
            return Err(declined("the database is schema-on-read"));
        }
        let has_old_order =
            !base.root.symbols_as_keywords && !symbols::holders(&base.schema, &base.stats).is_empty();
        if base.levels.len() >= MAX_LEVELS || *base.avet != kept_in_avet(&base.schema) || has_old_order {
            return Err(declined("the database needs an index job"));
        }
        let db = Db::open(base.clone());
        let last = TxBody {
            t: base.t(),
            instant: db.last_instant(),
            client_id: None,
            request_hash: 0,
            next_counter: db.next_counter() + reserved,
            tempids: Vec::new(),
            datoms: Vec::new(),
        };
        let reserving = db.apply(&Arc::new(TxBody { t: T(last.t.0 + 1), ..last.clone() }))?;
        let output = Output { base, scratch, build: Build { raft_index: build, ..base.build }, limits };
        Ok(Loader {
            output,
            provisional: reserving.provisional(0)?,
            schema: base.schema.clone(),
            last,
            lineage: Lineage(base.root.lineage),
            log: LogAppender::after(&base.log, base.t()),
            ids: Vec::new(),
            sorter: Sorter::new(output, chunk_bytes),
            datoms: 0,
        })
    }

    /// The value on which all transactions must be evaluated.
    #[must_use]
    pub fn db(&self) -> &Db {
        &self.provisional
    }

    /// Appends a transaction that was evaluated on [`Loader::db`].
    ///
    /// # Errors
    /// `UNSUPPORTED` if it does more than add facts; errors from the scratch storage and the port.
    pub fn append(&mut self, mut body: TxBody) -> Result<()> {
        debug_assert_eq!(body.t.0, self.provisional.basis().0 + 1);
        if let Some((name, _)) = body.tempids.first() {
            return Err(declined(format!("a record has the tempid {name:?}")));
        }
        if let Some(retraction) = body.datoms.iter().find(|datom| !datom.added) {
            let attribute = self.schema.attribute(retraction.a).map(|it| it.ident.to_string());
            return Err(declined(format!("a record replaces a value of {}", attribute.unwrap_or_default())));
        }
        self.renumber(&mut body);
        if let Some(id) = body.client_id {
            if self.provisional.transaction_by_client_id(id)?.is_some() {
                return Err(declined("an earlier run has begun with transactions"));
            }
            self.ids.push(ids::row(body.t, id));
        }
        self.follow_schema(&body)?;
        self.lineage = self.output.write(|writer| self.log.push(writer, &body, self.lineage))?;
        self.datoms += body.datoms.len() as u64;
        for Datom { e, a, v, t, .. } in std::mem::take(&mut body.datoms) {
            self.sorter.push(OwnedRow { e: e.0, a, v, t: t.0, ended: 0 })?;
        }
        self.last = body;
        Ok(())
    }

    /// Moves `body` after the last transaction, and replaces its provisional ids. Its datoms stay sorted.
    fn renumber(&self, body: &mut TxBody) {
        let (t, first, next) =
            (T(self.last.t.0 + 1), self.provisional.next_counter(), self.last.next_counter);
        let (own, allocated) = (EntityId::of_tx(body.t), first..body.next_counter);
        let id = |e: EntityId| match e.partition() {
            partition if partition >= Partition::USER && allocated.contains(&e.counter()) => {
                EntityId::new(partition, next + (e.counter() - first))
            }
            _ => e,
        };
        for datom in &mut body.datoms {
            (datom.e, datom.t) = (if datom.e == own { EntityId::of_tx(t) } else { id(datom.e) }, t);
            renumber_value(&mut datom.v, &id);
        }
        (body.t, body.instant) = (t, body.instant.max(self.last.instant));
        body.next_counter = next + (allocated.end - first);
    }

    /// Accepts new idents, but nothing that later transactions would have had to observe.
    fn follow_schema(&mut self, body: &TxBody) -> Result<()> {
        if body.excises() {
            return Err(declined("a record excises data"));
        }
        let is_new = |e: EntityId| {
            e.partition() >= Partition::USER && e.counter() >= self.output.base.root.next_counter
        };
        let is_code = |a| matches!(a, attr::FN | attr::ENTITY_ATTRS | attr::ENTITY_PREDS);
        if body.datoms.iter().any(|datom| is_code(datom.a) && !is_new(datom.e)) {
            return Err(declined("a record changes a function or an entity spec"));
        }
        if let Some(next) = self.schema.apply(body)? {
            if next.attributes != self.schema.attributes || next.checks != self.schema.checks {
                return Err(declined("a record changes the schema"));
            }
            self.schema = Arc::new(next);
        }
        Ok(())
    }

    /// Writes the trees and the root, and returns that root. `progress` receives numbers of merged rows, on any
    /// thread, each with the number of all rows.
    ///
    /// # Errors
    /// `UNSUPPORTED` if two transactions collide; errors from the scratch storage and the port.
    pub fn finish(mut self, progress: &(dyn Fn(u64, u64) + Sync)) -> Result<Base> {
        let (output, base, schema) = (self.output, self.output.base, &*self.schema);
        let (mut levels, mut level) = (base.root.datom_levels().to_vec(), LevelRef::default());
        if let [only] = &base.levels[..]
            && let old = only.current(Index::Eavt)
            && old.len() <= self.datoms
        {
            for at in 0..old.entries().len() {
                let leaf = old.leaf(at)?;
                (0..leaf.len()).try_for_each(|row| self.sorter.push(OwnedRow::of(&leaf, row)))?;
            }
            level.history = levels.remove(0).history;
        }
        let (runs, stats) = self.sorter.finish()?;
        let rows = runs.iter().flatten().flatten().map(|leaf| leaf.count).sum();
        let tree = |index, runs| merge::tree(output, index, runs, &|merged| progress(merged, rows));
        level.current = for_each_index(runs, tree)?;
        if level != LevelRef::default() || levels.is_empty() {
            levels.insert(0, level);
        }
        output.write(|writer| {
            // The cluster version is unknown here, so only an index job starts levels of ids.
            let (ids, newer_ids) =
                NewIds::new(Some(base), self.ids, LevelPolicy::FORMAT, false).write(writer)?;
            levels.extend(newer_ids);
            let without_words = levels.len();
            levels.extend(base.root.words().copied().map(LevelRef::of_words));
            let mut root = Root {
                t: self.last.t,
                lineage: self.lineage.0,
                next_counter: self.last.next_counter,
                last_instant: self.last.instant,
                symbols_as_keywords: !symbols::holders(schema, &stats).is_empty(),
                previous: Some(base.hash),
                schema: writer.seal_schema(schema, &base.avet)?.hash,
                stats: writer.seal(Kind::Stats, &stats.encode())?.hash,
                log: self.log.finish(writer, base)?,
                ids,
                levels,
                ..*base.root
            };
            let loaded = Db::open(Base::open(writer.seal_root(&root)?.hash, base.port().clone())?);
            root.levels.truncate(without_words);
            root.levels.extend(words::extended(writer, &loaded, base.t())?.map(LevelRef::of_words));
            Base::open(writer.seal_root(&root)?.hash, base.port().clone())
        })
    }
}

impl Output<'_> {
    fn write<R>(mut self, work: impl FnOnce(&mut Writer<'_>) -> R) -> R {
        work(&mut Writer::new(self.build, self.limits, &mut self).favoring_speed())
    }
}

impl SegmentSink for Output<'_> {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.scratch.put(hash, stored)
    }

    fn is_local(&self) -> bool {
        self.scratch.is_local()
    }
}

/// Rejects two adjacent rows of `index` that no database may have.
#[inline]
fn check_neighbors(schema: &Schema, index: Index, previous: &LeafRow<'_>, row: &LeafRow<'_>) -> Result<()> {
    let is_related = previous.a == row.a
        && if index == Index::Avet { previous.v.identical(&row.v) } else { previous.e == row.e };
    let Some(attribute) = is_related.then(|| schema.attribute(AttrId(row.a))).flatten() else {
        return Ok(());
    };
    match index {
        Index::Avet if attribute.unique.is_some() => {
            Err(declined(format!("several records have the same value of {}", attribute.ident)))
        }
        Index::Eavt | Index::Aevt
            if attribute.cardinality == Cardinality::One || previous.v.identical(&row.v) =>
        {
            Err(declined(format!("several records state {} for the same entity", attribute.ident)))
        }
        _ => Ok(()),
    }
}

fn renumber_value(value: &mut Value, id: &impl Fn(EntityId) -> EntityId) {
    let changes = |slot: &Value| matches!(slot, Value::Ref(e) if id(*e) != *e);
    match value {
        Value::Ref(e) => *e = id(*e),
        Value::Tuple(slots) if slots.iter().flatten().any(changes) => {
            Arc::make_mut(slots).iter_mut().flatten().for_each(|slot| renumber_value(slot, id));
        }
        _ => {}
    }
}

/// The error of a load that must use transactions instead.
fn declined(reason: impl Into<String>) -> Error {
    Error::new(Code::Unsupported, reason.into())
}
