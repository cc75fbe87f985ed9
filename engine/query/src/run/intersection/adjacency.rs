//! The adjacency lists of a reference attribute in one direction, read on demand.
//!
//! There are three ways to learn about an edge: a seek, reading its list, and reading the whole attribute. Each is used
//! once the cheaper one has cost about as much, so the total stays within a small factor of the best choice. Costs are
//! measured in rows scanned.

use std::sync::Arc;

use annals_db::to_the_end;
use annals_db::{
    AttrId, Batch, Column, Columns, Db, EntityId, Index, Key, Range, Value, ValueRef, ValueType,
};
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::{NO_ENTITY, sorted_ids};
use crate::batches::int_map::IntMap;
use crate::run::adjacency_lists::{AdjacencyLists, Span};
use crate::run::context::Execution;
use crate::syntax::ast::SourceId;

/// The cost of testing one edge by a seek.
const SEEK_ROWS: usize = 256;
/// The cost of finding one list in a batched lookup.
const KEY_ROWS: usize = 32;
/// A list with a greater estimated length is not read until it is needed.
const LONG_LIST: usize = 1024;
/// The lengths of the missing lists are estimated if there are at most this many.
const COUNTED_KEYS: usize = 64;
/// Up to this many lists are read by a scan each.
const SCANNED_KEYS: usize = 2;
/// The number of lists that one lookup reads, between two budget checks.
const PROBED_KEYS: usize = 512;
/// The whole attribute is read once this fraction of its cost has been spent.
const WHOLE_AFTER: usize = 2;
/// The approximate size of a list in bytes, excluding its entries.
const LIST_BYTES: usize = 32;

/// The edges of one attribute in one direction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Edges {
    /// which database
    pub source: SourceId,
    /// a reference attribute
    pub attribute: AttrId,
    /// true if they lead from the entity to the value
    pub forward: bool,
}

/// The lists of [`Edges`] that one operator has read.
pub(super) struct Adjacency {
    edges: Edges,
    /// the lists that were read individually
    cached: KeyedLists,
    /// all lists, which replace `cached`
    whole: Option<Arc<KeyedLists>>,
    /// for each long list that has not been read, its estimated length less the cost of the seeks in it
    deferred: FxHashMap<u64, usize>,
    /// the cost of all reads so far
    spent: usize,
    /// the estimated number of edges; counted on first use
    size: Option<usize>,
}

/// Adjacency lists by entity id.
#[derive(Default)]
pub(crate) struct KeyedLists {
    /// the number of each key's list
    numbers: IntMap,
    lists: AdjacencyLists<u64>,
}

impl Adjacency {
    /// Creates the state before any read.
    pub(super) fn new(edges: Edges) -> Adjacency {
        let (cached, deferred) = Default::default();
        Adjacency { edges, cached, whole: None, deferred, spent: 0, size: None }
    }

    /// The edges that it reads.
    pub(super) fn edges(&self) -> Edges {
        self.edges
    }

    /// Starts over with `edges`, unless it already reads them.
    pub(super) fn switch_to(&mut self, edges: Edges) {
        if edges != self.edges {
            *self = Adjacency::new(edges);
        }
    }

    /// True if it holds no list.
    pub(super) fn is_empty(&self) -> bool {
        self.whole.is_none() && self.cached.lists.nodes() == 0
    }

    /// The location of the list of each of `keys`, if it is in memory. They are valid until the next `prepare`.
    pub(super) fn spans(&self, keys: &[u64]) -> Vec<Option<Span>> {
        let mut spans = Vec::with_capacity(keys.len());
        for same in keys.chunk_by(|x, y| x == y) {
            let span = self.span(same[0]);
            same.iter().for_each(|_| spans.push(span));
        }
        spans
    }

    /// The list at `span`.
    #[inline]
    pub(super) fn at(&self, span: Span) -> &[u64] {
        self.whole.as_deref().unwrap_or(&self.cached).lists.at(span)
    }

    #[inline]
    fn span(&self, key: u64) -> Option<Span> {
        match &self.whole {
            _ if key >= NO_ENTITY => (key == NO_ENTITY).then_some((0, 0)),
            Some(whole) => Some(whole.span(key).unwrap_or_default()),
            None => self.cached.span(key),
        }
    }

    /// The neighbors of `key`, ascending, if they are in memory.
    #[inline]
    fn list(&self, key: u64) -> Option<&[u64]> {
        self.span(key).map(|span| self.at(span))
    }

    /// The length of the list of `key`, which must have been prepared.
    pub(super) fn estimated_len(&self, key: u64) -> usize {
        self.list(key).map(<[u64]>::len).or_else(|| self.deferred.get(&key).copied()).unwrap_or(0)
    }

    /// Reads the missing lists of `keys`, except those that are known to be long. May evict other lists.
    pub(super) fn prepare(
        &mut self,
        run: Execution<'_, '_>,
        keys: impl Iterator<Item = u64>,
    ) -> Result<(), Error> {
        if self.whole.is_some() {
            return Ok(());
        }
        if !self.is_empty() && !run.budget.may_keep(self.cached.bytes() + self.deferred.len() * LIST_BYTES) {
            (self.cached, self.deferred) = Default::default();
        }
        let mut previous = NO_ENTITY;
        let keys = keys.filter(|key| std::mem::replace(&mut previous, *key) != *key && *key < NO_ENTITY);
        let is_missing =
            |key: &u64| self.cached.numbers.get(*key).is_none() && !self.deferred.contains_key(key);
        let mut missing: Vec<u64> = keys.filter(is_missing).collect();
        missing.sort_unstable();
        missing.dedup();
        self.spent += missing.len() * KEY_ROWS;
        if self.read_whole(run)? {
            return Ok(());
        }
        if missing.len() <= COUNTED_KEYS {
            self.defer_long(run, &mut missing)?;
        }
        if let (Some(&first), Some(&last)) = (missing.first(), missing.last()) {
            self.cached.numbers.expect(first, last, missing.len());
        }
        missing.chunks(PROBED_KEYS).try_for_each(|keys| self.read(run, keys))
    }

    /// The neighbors of `key`, which are read if necessary.
    pub(super) fn load(&mut self, run: Execution<'_, '_>, key: u64) -> Result<&[u64], Error> {
        if self.list(key).is_none() {
            self.deferred.remove(&key);
            self.read(run, &[key])?;
        }
        Ok(self.list(key).unwrap_or_default())
    }

    /// True if there is an edge from `key` to `end`.
    #[inline]
    pub(super) fn has_edge(&mut self, run: Execution<'_, '_>, key: u64, end: u64) -> Result<bool, Error> {
        if let Some(list) = self.list(key) {
            return Ok(list.binary_search(&end).is_ok());
        }
        match self.charge_seeks(key, 1) {
            true => self.edges.seek(run, key, end),
            false => Ok(self.load(run, key)?.binary_search(&end).is_ok()),
        }
    }

    /// Removes the `ids` that are not neighbors of `key`.
    pub(super) fn retain_neighbors(
        &mut self,
        run: Execution<'_, '_>,
        key: u64,
        ids: &mut Vec<u64>,
    ) -> Result<(), Error> {
        if self.list(key).is_some() || !self.charge_seeks(key, ids.len()) {
            sorted_ids::retain(ids, self.load(run, key)?);
            return Ok(());
        }
        for id in std::mem::take(ids) {
            ids.extend(self.edges.seek(run, key, id)?.then_some(id));
        }
        Ok(())
    }

    /// Records `seeks` seeks in the list of `key`. Returns false if reading the list has become cheaper.
    fn charge_seeks(&mut self, key: u64, seeks: usize) -> bool {
        let cost = seeks * SEEK_ROWS;
        if let Some(credit) = self.deferred.get_mut(&key) {
            let Some(rest) = credit.checked_sub(cost) else { return false };
            *credit = rest;
        }
        self.spent += cost;
        true
    }

    /// Moves the `keys` that have long lists to `deferred`.
    fn defer_long(&mut self, run: Execution<'_, '_>, keys: &mut Vec<u64>) -> Result<(), Error> {
        let db = self.edges.database(run)?;
        for key in std::mem::take(keys) {
            match db.count(&self.edges.range(Some(key)))? as usize {
                len if len > LONG_LIST => self.deferred.extend([(key, len)]),
                _ => keys.push(key),
            }
        }
        Ok(())
    }

    /// Reads the lists of `keys`, which must be ascending and missing.
    fn read(&mut self, run: Execution<'_, '_>, keys: &[u64]) -> Result<(), Error> {
        let before = self.cached.lists.edges();
        if keys.len() > SCANNED_KEYS {
            self.cached.probe(run, self.edges, keys)?;
        } else {
            for &key in keys {
                let number = self.cached.open(key);
                self.edges.scan(run, Some(key), |owners, neighbors| {
                    self.cached.lists.append(owners, neighbors, |_| number);
                    true
                })?;
            }
        }
        self.spent += self.cached.lists.edges() - before;
        run.budget.check_bytes(self.cached.bytes())
    }

    /// Reads all lists if that has become worthwhile and they fit in memory.
    fn read_whole(&mut self, run: Execution<'_, '_>) -> Result<bool, Error> {
        let db = self.edges.database(run)?;
        // A filter must see only the datoms that are looked up: it may be slow, or fail on others.
        if self.spent < LONG_LIST || db.is_filtered() || db.is_recorded() {
            return Ok(false);
        }
        let size = match self.size {
            Some(size) => size,
            None => *self.size.insert(db.count(&Range::attr(self.edges.attribute))? as usize),
        };
        // Edges that no row needs must not exhaust the limit on rows read.
        let is_allowed = run.budget.counters.borrow().datoms.saturating_add(size as u64)
            <= run.budget.ctx.limits.datoms / 2;
        if self.spent * WHOLE_AFTER < size || !is_allowed || !run.budget.may_build(size * size_of::<u64>()) {
            return Ok(false);
        }
        let build = || KeyedLists::whole(run, self.edges, size);
        self.whole = run.context.tables().edges.get(self.edges.number(), build)?;
        match self.whole {
            Some(_) => (self.cached, self.deferred) = Default::default(),
            None => self.size = Some(usize::MAX),
        }
        Ok(self.whole.is_some())
    }
}

impl KeyedLists {
    /// Reads all of about `size` edges; `None` if they do not fit in memory.
    fn whole(run: Execution<'_, '_>, edges: Edges, size: usize) -> Result<Option<KeyedLists>, Error> {
        let mut whole = KeyedLists { numbers: IntMap::default(), lists: AdjacencyLists::with_capacity(size) };
        let mut keys: Vec<u64> = Vec::new();
        let fits = edges.scan(run, None, |owners, neighbors| {
            whole.lists.append(owners, neighbors, |key| {
                keys.extend((keys.last() != Some(&key)).then_some(key));
                keys.len() as u32 - 1
            });
            run.budget.may_keep(whole.bytes())
        })?;
        if !fits {
            return Ok(None);
        }
        // Numbering all keys at once sizes the map once.
        whole.numbers.number(&keys, |key| key, &mut vec![0; keys.len()]);
        Ok(Some(whole))
    }

    #[inline]
    fn span(&self, key: u64) -> Option<Span> {
        self.lists.span(self.numbers.get(key)?)
    }

    fn bytes(&self) -> usize {
        self.lists.nodes() * LIST_BYTES + self.lists.edges() * size_of::<u64>()
    }

    /// Starts the list of `key`, which must be missing, and returns its number.
    fn open(&mut self, key: u64) -> u32 {
        let (number, _) = self.numbers.insert(key);
        self.lists.open(number);
        number
    }

    /// Appends the lists of the ascending `keys`.
    fn probe(&mut self, run: Execution<'_, '_>, edges: Edges, keys: &[u64]) -> Result<(), Error> {
        let db = edges.database(run)?;
        let probe = match edges.forward {
            true => db.probe_entities(edges.attribute, keys, false)?,
            false => db.probe_values(edges.attribute, &Column::Ref(keys.to_vec()), false)?,
        };
        let neighbors = if edges.forward { refs(&probe.v)? } else { &probe.e[..] };
        let numbers: Vec<u32> = keys.iter().map(|key| self.open(*key)).collect();
        self.lists.append(&probe.input, neighbors, |input| numbers[input as usize]);
        run.budget.read(neighbors.len());
        run.budget.check()
    }
}

impl Edges {
    /// The database that has the edges.
    pub(super) fn database<'a>(self, run: Execution<'_, 'a>) -> Result<&'a Db, Error> {
        let db = run.context.sources.database(self.source);
        db.ok_or_else(|| Error::new(Code::InvalidDataSource, "unknown data source"))
    }

    /// Identifies these edges among the tables of a run, so that all threads and steps share one copy.
    fn number(self) -> u64 {
        (u64::from(self.attribute.0) << u16::BITS | u64::from(self.source.0)) << 1 | u64::from(self.forward)
    }

    /// The index range of the list of `key`, or of all lists.
    fn range(self, key: Option<u64>) -> Range {
        let (a, key) = (Some(self.attribute), key.map(EntityId));
        match self.forward {
            true => Range::prefix(Index::Aevt, Key { e: key, a, v: None }),
            false => Range::prefix(Index::Avet, Key { e: None, a, v: key.map(Value::Ref) }),
        }
    }

    /// Passes the edges of `key`, or all edges, to `take` as batches of keys and neighbors. Stops and returns false if
    /// `take` returns false.
    fn scan(
        self,
        run: Execution<'_, '_>,
        key: Option<u64>,
        mut take: impl FnMut(&[u64], &[u64]) -> bool,
    ) -> Result<bool, Error> {
        let scan = self.database(run)?.scan(&self.range(key), Columns::E.with(Columns::V));
        let mut scan = if key.is_none() { to_the_end(scan) } else { scan };
        let mut batch = Batch::new(Some(ValueType::Ref));
        while scan.next(&mut batch)? {
            run.budget.read(batch.rows);
            run.budget.check()?;
            let (entities, values) = (&batch.e[..], refs(&batch.v)?);
            let (keys, neighbors) = if self.forward { (entities, values) } else { (values, entities) };
            if !take(keys, neighbors) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Tests one edge in the index. O(log n).
    fn seek(self, run: Execution<'_, '_>, key: u64, end: u64) -> Result<bool, Error> {
        if end == NO_ENTITY {
            return Ok(false);
        }
        let (e, v) = if self.forward { (key, end) } else { (end, key) };
        run.budget.read(1);
        Ok(self.database(run)?.holds(EntityId(e), self.attribute, &ValueRef::Ref(EntityId(v)))?.is_some())
    }
}

/// The ids in a column of references.
fn refs(column: &Column) -> Result<&[u64], Error> {
    match column {
        Column::Ref(ids) => Ok(ids),
        _ if column.is_empty() => Ok(&[]),
        _ => Err(Error::new(Code::Internal, "an edge does not lead to an entity")),
    }
}
