//! An index job: merges the novelty of a database value into the trees of a new root.
//!
//! A job is a pure function from a committed value to segments and a root. It rewrites only the leaves that novelty
//! touches, and reuses all others. It does not decide when to run or who publishes the root. The indexer of a
//! transactor calls it on a thread that may block. It holds no state, and fails if a segment cannot be read or written;
//! the segments written until then are unreferenced garbage.
//!
//! The same value, previous root, [`Build`] and kind of sink produce the same bytes on any node. O(novelty log novelty
//! plus the rows of the leaves touched plus leaves). It holds about 100 bytes per datom of novelty, and streams the
//! leaves that it merges.
//!
//! Layout: [`changes`] computes the net change of each fact with [`lookups`], [`excise`] finds excised data, [`levels`]
//! chooses the target level, [`change_stream`] orders the changes for one tree, and [`merge`] applies them. [`writer`]
//! writes leaves, [`directory`] inner nodes, [`log`] transactions, [`ids`] their client ids and [`words`] word indexes.
//! [`fetches`] overlaps the reads of different trees, and [`pace`] lets the caller throttle the job. [`rebuild`] runs
//! jobs over the whole log, and [`contents`] compares the indexes of two databases. [`replay`] reads the transactions
//! from which an earlier state is built. [`bulk`] writes a root without novelty.

pub(crate) mod bulk;
mod change_stream;
mod changes;
pub mod contents;
mod directory;
mod excise;
mod fetches;
mod ids;
pub(crate) mod levels;
mod log;
mod lookups;
mod merge;
mod pace;
pub mod rebuild;
pub mod replay;
#[cfg(test)]
pub(crate) mod tests;
mod words;
pub(crate) mod writer;

use std::sync::Arc;

use annals_edn::{Code, Error};
use rustc_hash::FxHashSet;

use crate::database::Db;
use crate::database::filtered_scan::to_the_end;
use crate::datoms::id::{AttrId, T};
use crate::datoms::lineage::Lineage;
use crate::datoms::order::Index;
use crate::datoms::range::{Batch, Columns, Range};
use crate::schema::bootstrap;
use crate::segment::word_tree::CATALOG;
use crate::segment::{
    Base, Build, Hash, Kind, Level, LevelRef, Root, SchemaSegment, SegmentPort, Stats, symbols,
};
use crate::{Result, Schema};
use change_stream::{ChangeStream, endings_of, reordered, rows_of, sorted};
use changes::{FactChange, TreeChanges};
use excise::ExcisedRows;
use fetches::{EarlyFetches, Wanted};
use ids::NewIds;
use levels::LevelPolicy;
use merge::DroppedRows;
pub use pace::Pace;
use writer::{NodeLimits, Writer};

/// The destination of a job's segments.
pub trait SegmentSink {
    /// Writes the stored bytes of a segment under its hash.
    ///
    /// # Errors
    /// If the store fails.
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()>;

    /// Makes everything put so far durable. A job calls it before it puts the root and once more after that.
    ///
    /// # Errors
    /// If the store fails.
    fn flush(&mut self) -> Result<()> {
        Ok(())
    }

    /// Whether an additional segment costs little to write and to read, unlike an object in a bucket. A job then writes
    /// smaller leaves of wide values, so that a point read that misses the cache has less to verify and decode.
    fn is_local(&self) -> bool {
        false
    }

    /// Whether all readers of the store support word indexes. If not, a job only maintains those that its root has.
    fn accepts_word_indexes(&self) -> bool {
        false
    }

    /// As [`SegmentSink::accepts_word_indexes`], for several levels of client ids.
    fn accepts_id_levels(&self) -> bool {
        false
    }

    /// Tells that the job has read another leaf. An excision can read for minutes before it writes.
    ///
    /// # Errors
    /// If the job should stop.
    fn note_read(&mut self) -> Result<()> {
        Ok(())
    }

    /// How the job yields to other work.
    fn pace(&self) -> Pace {
        Pace::default()
    }
}

/// Writes the index of `db`, which must have no view and be committed up to its basis. `lineage` is the lineage at that
/// basis. Returns the hash of the root, which is written last; all segments are durable on return.
///
/// # Errors
/// `INVALID_VIEW` if `db` has a view; errors from reading segments and from `sink`.
pub fn build(db: &Db, build: Build, lineage: Lineage, sink: &mut dyn SegmentSink) -> Result<Hash> {
    build_within(NodeLimits::FORMAT, LevelPolicy::FORMAT, db, build, lineage, sink)
}

/// Like [`build`], for a database whose jobs each add little. Most of their work is rewriting the leaves that they
/// touch, so this writes leaves of about `leaf_bytes` for as long as the database has few.
///
/// # Errors
/// As [`build`].
pub fn build_with_small_leaves(
    db: &Db,
    build: Build,
    lineage: Lineage,
    leaf_bytes: usize,
    sink: &mut dyn SegmentSink,
) -> Result<Hash> {
    /// Every process that opens a root holds an entry for each leaf.
    const MAX_LEAVES: usize = 128;
    let levels = db.base().into_iter().flat_map(|base| base.levels.iter());
    let leaves: usize = levels.map(|level| level.current(Index::Eavt).entries().len()).sum();
    let mut limits = NodeLimits::FORMAT;
    if leaves < MAX_LEAVES {
        limits.weight = leaf_bytes.clamp(1, limits.weight);
    }
    build_within(limits, LevelPolicy::FORMAT, db, build, lineage, sink)
}

/// Like [`build`], for a database whose unindexed transactions were replayed from the log of `source`. Those that have
/// lost a part to an excision there are marked in the new log too.
///
/// # Errors
/// As [`build`].
pub fn build_replayed(
    db: &Db,
    source: &Db,
    build: Build,
    lineage: Lineage,
    sink: &mut dyn SegmentSink,
) -> Result<Hash> {
    let partial = source.partly_excised(T(db.base_t().0 + 1), db.basis())?;
    run_job((NodeLimits::FORMAT, LevelPolicy::FORMAT), db, Some(&partial), build, lineage, sink)
}

/// Runs an index job with the given node limits and level policy.
pub(crate) fn build_within(
    limits: NodeLimits,
    policy: LevelPolicy,
    db: &Db,
    build: Build,
    lineage: Lineage,
    sink: &mut dyn SegmentSink,
) -> Result<Hash> {
    run_job((limits, policy), db, None, build, lineage, sink)
}

/// `replayed` is given if the novelty was replayed from a log, with the transactions that had lost a part there.
fn run_job(
    (limits, policy): (NodeLimits, LevelPolicy),
    db: &Db,
    replayed: Option<&[T]>,
    build: Build,
    lineage: Lineage,
    sink: &mut dyn SegmentSink,
) -> Result<Hash> {
    if db.view() != crate::View::default() || db.is_filtered() {
        return Err(Error::new(Code::InvalidView, "cannot index a view or a filtered database value"));
    }
    let (base, pace) = (db.base(), sink.pace());
    let has_words = sink.accepts_word_indexes() || base.is_some_and(|base| base.words().is_some());
    let ids = NewIds::new(base, ids::novel(db, &pace)?, policy, sink.accepts_id_levels());
    let (mut writer, mut early) = (Writer::new(build, limits, sink), EarlyFetches::default());
    let removal = ExcisedRows::of(db, &mut writer, &mut early)?;
    let mut changes = TreeChanges::of(db, replayed.is_some() || db.is_replica(), &mut writer, &mut early)?;
    if let Some(removal) = &removal {
        removal.settle(&mut changes);
    }
    let mut job = Job { db, base, writer, removal: removal.as_ref(), partial: replayed.unwrap_or_default() };
    let avet = Arc::new(kept_in_avet(db.schema()));
    let into = base.and_then(|base| match job.changes_old_rows(base, &avet) {
        true => base.levels.len().checked_sub(1),
        false => levels::target(policy, base, &changes),
    });
    if let Some(base) = base {
        let mut wanted = job.first_reads(base, into, &changes);
        ids.want(&mut wanted);
        early.replace(&**base.port(), wanted);
    }
    let mut levels = job.levels(into, &changes, &avet)?;
    let (oldest_ids, newer_ids) = ids.write(&mut job.writer)?;
    levels.extend(newer_ids);
    if has_words {
        levels.extend(words::tree(&mut job.writer, db)?.map(LevelRef::of_words));
    }
    let root = Root { ids: oldest_ids, ..job.root(lineage, &changes, levels, &avet)? };
    job.writer.flush()?;
    let root = job.writer.seal_root(&root)?.hash;
    job.writer.flush()?;
    // Dropping this many values is also expensive.
    pace.each(changes.current.into_iter().chain(changes.ended)).for_each(drop);
    Ok(root)
}

/// The attributes that will be complete in AVET. Client ids have their own tree.
fn kept_in_avet(schema: &Schema) -> FxHashSet<AttrId> {
    let kept = schema.attributes().filter(|attribute| attribute.kept_in_avet());
    kept.map(|attribute| attribute.id).filter(|&a| a != bootstrap::attr::TX_ID).collect()
}

struct Job<'a> {
    db: &'a Db,
    base: Option<&'a Base>,
    writer: Writer<'a>,
    removal: Option<&'a ExcisedRows<'a>>,
    /// the unindexed transactions that had lost a part before they were applied, in order
    partial: &'a [T],
}

impl<'j> Job<'j> {
    /// The segments that the merges, the log and the word indexes read first.
    fn first_reads(&self, base: &Base, into: Option<usize>, changes: &TreeChanges) -> Wanted {
        let mut wanted = Wanted::default();
        for (at, (level, named)) in base.levels.iter().zip(&base.root.levels).enumerate() {
            for (index, history) in Index::ALL.into_iter().flat_map(|index| [(index, false), (index, true)]) {
                let (tree, top, own) = match history {
                    false => (level.current(index), &named.current[index as usize], &changes.current),
                    true => (level.history(index), &named.history[index as usize], &changes.ended),
                };
                if Some(at) < into {
                    wanted.add_all(tree);
                    continue;
                }
                let mut leaves = Vec::new();
                if Some(at) == into {
                    leaves = levels::sampled_leaves(tree, own, (index == Index::Avet).then_some(&*base.avet));
                } else if !history {
                    leaves.extend(self.forgotten(at, index, changes).map(|it| levels::leaf_of(tree, it)));
                }
                leaves.extend(self.removal.into_iter().flat_map(|it| it.marks(at, index, history).touched()));
                wanted.add(tree.entries(), top.as_ref(), leaves);
            }
        }
        log::want(&mut wanted, base, self.db, self.writer.limits);
        if let Some(words) = base.words() {
            wanted.add(words.0.entries(), base.root.words(), words.leaves(CATALOG));
        }
        wanted
    }

    /// The levels of the new root: level `into` merged with the changes and all newer levels, then the older levels.
    fn levels(
        &mut self,
        into: Option<usize>,
        changes: &TreeChanges,
        avet: &FxHashSet<AttrId>,
    ) -> Result<Vec<LevelRef>> {
        let mut levels = vec![self.level(into, changes, avet)?];
        let all = self.base.map_or(0, |base| base.levels.len());
        for at in into.map_or(0, |into| into + 1)..all {
            levels.push(self.older_level(at, changes)?);
        }
        levels.retain(|level| *level != LevelRef::default());
        if levels.is_empty() {
            levels.push(LevelRef::default());
        }
        Ok(levels)
    }

    /// Whether rows in any level may change although no new transaction touched them: rows of an attribute that
    /// enters or leaves AVET, and symbols in the sort order of old roots.
    fn changes_old_rows(&self, base: &Base, avet: &FxHashSet<AttrId>) -> bool {
        let in_old_order =
            || !base.root.symbols_as_keywords && !symbols::holders(self.db.schema(), &base.stats).is_empty();
        *base.avet != *avet || in_old_order()
    }

    /// Merges the changes and all newer levels into level `into` of the old root, or builds a new level if it is
    /// `None`.
    fn level(
        &mut self,
        into: Option<usize>,
        changes: &TreeChanges,
        avet: &FxHashSet<AttrId>,
    ) -> Result<LevelRef> {
        let (mut level, pace) = (LevelRef::default(), self.writer.pace.clone());
        let younger = self.base.map_or(&[][..], |base| &base.levels[..into.unwrap_or(0)]);
        for index in Index::ALL {
            let (mut entering, mut attributes) = (TreeChanges::default(), FxHashSet::default());
            // References, because a copy would double the memory of the job.
            let mut current: Vec<&FactChange> = changes.current.iter().collect();
            let mut history: Vec<&FactChange> = changes.ended.iter().collect();
            if index == Index::Avet {
                attributes = self.settle_avet(avet, &mut current, &mut history, &mut entering)?;
                current.extend(&entering.current);
                history.extend(&entering.ended);
            }
            let dropped = DroppedRows { attributes, ..self.excised(into, index, false) };
            let at = index as usize;
            let mut origins = vec![reordered(index, current, &pace)];
            for (number, level) in younger.iter().enumerate() {
                origins.push(rows_of(level.current(index)));
                origins.push(endings_of(level.history(index), self.added_max(number + 1, index)));
            }
            let old = into.and_then(|into| self.existing(into));
            let trees = old.map(|(level, named)| (level.current(index), named.current[at].as_ref()));
            let stream = ChangeStream::new(index, false, origins)?;
            level.current[at] = merge::merge(&mut self.writer, trees, stream, &dropped)?;
            let dropped = DroppedRows { attributes: dropped.attributes, ..self.excised(into, index, true) };
            let mut origins = vec![sorted(index, history, &pace)];
            origins.extend(younger.iter().map(|level| rows_of(level.history(index))));
            let trees = old.map(|(level, named)| (level.history(index), named.history[at].as_ref()));
            let stream = ChangeStream::new(index, true, origins)?;
            level.history[at] = merge::merge(&mut self.writer, trees, stream, &dropped)?;
        }
        Ok(level)
    }

    /// Level `at` of the old root, without excised rows and the retracted facts whose history is not kept.
    fn older_level(&mut self, at: usize, changes: &TreeChanges) -> Result<LevelRef> {
        let (old, named) = self.existing(at).expect("a level of the old root");
        let mut level = *named;
        for index in Index::ALL {
            let gone = |change: &FactChange| FactChange { live: None, ..change.clone() };
            let gone: Vec<FactChange> = self.forgotten(at, index, changes).map(gone).collect();
            for (history, tree, top, changes) in [
                (false, old.current(index), &mut level.current[index as usize], &gone[..]),
                (true, old.history(index), &mut level.history[index as usize], &[][..]),
            ] {
                let stream = ChangeStream::of(index, history, changes, &self.writer.pace)?;
                let dropped = self.excised(Some(at), index, history);
                *top = merge::merge(&mut self.writer, Some((tree, top.as_ref())), stream, &dropped)?;
            }
        }
        Ok(level)
    }

    /// The retracted facts without history that may be in the current tree of `index` in level `at`.
    fn forgotten<'c>(
        &self,
        at: usize,
        index: Index,
        changes: &'c TreeChanges,
    ) -> impl Iterator<Item = &'c FactChange> {
        let newest = self.added_max(at, index);
        changes.forgotten.iter().filter(move |change| {
            change.live.is_some_and(|t| t <= newest)
                && (index != Index::Avet || self.base.is_some_and(|base| base.avet.contains(&change.a)))
        })
    }

    /// The excised rows of a tree in level `at`. Those of novelty are already gone, so a new level has none.
    fn excised(&self, at: Option<usize>, index: Index, history: bool) -> DroppedRows<'j> {
        let excised = self.removal.zip(at).map(|(removal, at)| (removal, removal.marks(at, index, history)));
        DroppedRows { excised, ..DroppedRows::default() }
    }

    /// A level of the old root, and the root's reference to it.
    fn existing(&self, at: usize) -> Option<(&'j Level, &'j LevelRef)> {
        self.base.and_then(|base| Some((base.levels.get(at)?, base.root.levels.get(at)?)))
    }

    fn added_max(&self, at: usize, index: Index) -> u64 {
        self.base.map_or(0, |base| base.root.added_max(at, index))
    }

    /// Adapts the changes to AVET: drops the attributes that leave it, and collects all rows of those that are
    /// `entering` it.
    fn settle_avet(
        &self,
        avet: &FxHashSet<AttrId>,
        current: &mut Vec<&FactChange>,
        history: &mut Vec<&FactChange>,
        entering: &mut TreeChanges,
    ) -> Result<FxHashSet<AttrId>> {
        let empty = FxHashSet::default();
        let before = self.base.map_or(&empty, |base| &*base.avet);
        let continued = |change: &&FactChange| {
            self.writer.pace.step();
            avet.contains(&change.a) && (before.contains(&change.a) || self.base.is_none())
        };
        current.retain(continued);
        // For an attribute that enters AVET, the intervals closed by novelty are already here; only older ones are
        // missing.
        history.retain(|change| avet.contains(&change.a));
        if let Some(base) = self.base {
            let mut entered: Vec<AttrId> = avet.difference(before).copied().collect();
            entered.sort_unstable();
            for a in entered {
                self.whole(base, a, &mut entering.current, &mut entering.ended)?;
            }
        }
        Ok(before.difference(avet).copied().collect())
    }

    /// Collects the rows of an attribute that enters AVET: its live facts, and the intervals closed up to the previous
    /// root.
    fn whole(
        &self,
        base: &Base,
        a: AttrId,
        current: &mut Vec<FactChange>,
        history: &mut Vec<FactChange>,
    ) -> Result<()> {
        let mut batch = Batch::new(None);
        let mut scan = to_the_end(self.db.scan(&Range::attr(a), Columns::ALL));
        while scan.next(&mut batch)? {
            current.extend(self.writer.pace.each(0..batch.rows).map(|row| FactChange {
                e: batch.e[row],
                a,
                v: batch.v.get(row).to_value(),
                live: Some(batch.t[row]),
                ended: 0,
                known: false,
            }));
        }
        for level in base.levels.iter() {
            for found in level.history(Index::Aevt).leaves(&Range::attr(a)).complete() {
                let (leaf, rows) = found?;
                history.extend(self.writer.pace.each(rows).map(|row| FactChange::row(&leaf, row)));
            }
        }
        Ok(())
    }

    /// The root, without its oldest tree of client ids.
    fn root(
        &mut self,
        lineage: Lineage,
        changes: &TreeChanges,
        levels: Vec<LevelRef>,
        avet: &FxHashSet<AttrId>,
    ) -> Result<Root> {
        let stats = self.stats(changes)?;
        Ok(Root {
            t: self.db.basis(),
            lineage: lineage.0,
            next_counter: self.db.next_counter(),
            last_instant: self.db.last_instant(),
            exact_from: self.base.map_or(T(0), |base| base.root.exact_from).max(changes.exact_from),
            options: self.db.options(),
            symbols_as_keywords: !symbols::holders(self.db.schema(), &stats).is_empty(),
            previous: self.base.map(|base| base.hash),
            schema: self.schema(avet)?,
            stats: self.writer.seal(Kind::Stats, &stats.encode())?.hash,
            log: log::append(
                &mut self.writer,
                self.base.map(|base| (&base.log, base.root.log.as_ref())),
                self.db,
                self.removal,
                self.partial,
            )?,
            ids: None,
            levels,
        })
    }

    /// The schema segment, which is that of the previous root unless the schema has changed.
    fn schema(&mut self, avet: &FxHashSet<AttrId>) -> Result<Hash> {
        let is_current = |base: &&Base| {
            SchemaSegment { schema: base.schema.clone(), avet: base.avet.clone() }
                .describes(self.db.schema(), avet)
        };
        match self.base.filter(is_current) {
            Some(base) => Ok(base.root.schema),
            None => Ok(self.writer.seal_schema(self.db.schema(), avet)?.hash),
        }
    }

    fn stats(&mut self, changes: &TreeChanges) -> Result<Stats> {
        let mut stats = self.base.map_or_else(Stats::default, |base| (*base.stats).clone());
        for change in self.writer.pace.each(&changes.current) {
            match change.live {
                Some(_) if change.known => {}
                Some(_) => stats.add(crate::EntityId(change.e), change.a, &change.v.as_ref()),
                None => stats.remove(change.a),
            }
        }
        if let Some(removal) = self.removal {
            removal.settle_stats(&mut self.writer, self.db, changes, &mut stats)?;
        }
        Ok(stats)
    }
}

/// Opens the database that a job wrote.
///
/// # Errors
/// Errors from the port.
pub fn open(root: Hash, port: Arc<dyn SegmentPort>) -> Result<Db> {
    Ok(Db::open(Base::open(root, port)?))
}
