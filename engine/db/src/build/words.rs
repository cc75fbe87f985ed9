//! Maintains the word indexes of `:db/fulltext` attributes (docs/design/reading.md#search).
//!
//! A job adds the strings of its novelty as a run, merged with the newest runs of similar size. A merge moves retracted
//! facts to past runs, which searches of the present do not read. It holds at most three runs in memory, and the
//! documents of retracted facts. [`runs`] writes the runs and the tree.
//!
//! Each attribute has its own index, so any set of them can be searched together, and a policy can hide one. The index
//! has whole words and no positions: stemming is an option of a search, and a phrase is checked in the string. It
//! records the versions of the Unicode tables that define a word. A process with other tables scans instead, and its
//! next job rebuilds the index.

mod runs;

use rustc_hash::{FxHashMap, FxHashSet};

use super::fetches::{EarlyFetches, Wanted};
use super::writer::Writer;
use crate::Result;
use crate::database::Db;
use crate::database::filtered_scan::to_the_end;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::datom::DatomRef;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::ValueRef;
use crate::segment::TreeRef;
use crate::segment::attempt::overlapped;
use crate::segment::word_tree::{Run, WordTree};
use crate::text::index::{Document, Inverted, WordIndex, each_posting};
use runs::RunWriter;

/// All runs are merged once more than one document in this many is a retraction. A search of the present then reads at
/// most one and a half documents per fact.
const DOCUMENTS_PER_RETRACTION: u64 = 6;

/// Writes the word tree of `db`; `None` if no attribute needs one.
pub(super) fn tree(writer: &mut Writer<'_>, db: &Db) -> Result<Option<TreeRef>> {
    let (attributes, old) = (searched(db), db.base().and_then(|base| base.words()));
    let before = stored_runs(db, &attributes)?;
    let mut novelty: FxHashMap<AttrId, Vec<(Document, &str)>> = attributes
        .iter()
        .zip(&before)
        .filter(|(_, runs)| runs.is_some())
        .map(|(a, _)| (*a, Vec::new()))
        .collect();
    if !novelty.is_empty() {
        for (event, t) in writer.pace.each(db.novel_events()) {
            if let (Some(texts), ValueRef::String(text)) = (novelty.get_mut(&AttrId(event.a())), event.v()) {
                let document = Document::new(event.e, text, t.0, event.added());
                texts.push((Document { unkept: event.unkept(), ..document }, text));
            }
        }
    }
    let mut output = RunWriter::new(writer, before.iter().flatten().flatten());
    let mut catalog = Vec::new();
    for (a, runs) in attributes.into_iter().zip(before) {
        let mut job =
            AttributeJob { db, a, output: &mut output, runs: Vec::new(), drops_excised: runs.is_some() };
        match old.zip(runs) {
            Some((old, runs)) => job.update(old, runs, novelty.remove(&a).unwrap_or_default())?,
            None => job.add_history()?,
        }
        catalog.push((a, job.runs));
    }
    output.finish(db.base(), &catalog)
}

/// Writes the word tree of `db`, whose root has the word tree of `t`, and has only gained facts since.
pub(super) fn extended(writer: &mut Writer<'_>, db: &Db, t: T) -> Result<Option<TreeRef>> {
    let (attributes, added) = (searched(db), db.since(t));
    let before = stored_runs(db, &attributes)?;
    let mut output = RunWriter::new(writer, before.iter().flatten().flatten());
    let mut catalog = Vec::new();
    for (a, runs) in attributes.into_iter().zip(before) {
        let (db, runs) = runs.map_or((db, Vec::new()), |runs| (&added, runs));
        let mut job = AttributeJob { db, a, output: &mut output, runs, drops_excised: false };
        job.add_history()?;
        catalog.push((a, job.runs));
    }
    output.finish(db.base(), &catalog)
}

/// The attributes that need a word index, in order.
fn searched(db: &Db) -> Vec<AttrId> {
    let searched = db.schema().attributes().filter(|attribute| attribute.has_word_index());
    let mut attributes: Vec<AttrId> = searched.map(|attribute| attribute.id).collect();
    attributes.compact().sort_unstable();
    attributes
}

/// For each of `attributes`, its runs in the root of `db`, if that has indexed it.
fn stored_runs(db: &Db, attributes: &[AttrId]) -> Result<Vec<Option<Vec<Run>>>> {
    let old = db.base().and_then(|base| base.words());
    attributes.iter().map(|a| old.map_or(Ok(None), |tree| tree.runs(*a))).collect()
}

/// Computes the new runs of one attribute.
struct AttributeJob<'j, 'w, 's> {
    db: &'j Db,
    a: AttrId,
    output: &'j mut RunWriter<'w, 's>,
    /// the events of one fact are in order of time across the runs that are not past
    runs: Vec<Run>,
    /// set while the sources are old runs, which have excised data
    drops_excised: bool,
}

/// Where a merge puts a document.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Present = 0,
    Past = 1,
    Dropped,
}

impl AttributeJob<'_, '_, '_> {
    /// Adds `novelty` to the `runs` of `old`, and merges the newest of them. Every event of an entity that an excision
    /// names is removed, and those that remain are indexed again.
    fn update(&mut self, old: &WordTree, runs: Vec<Run>, mut novelty: Vec<(Document, &str)>) -> Result<()> {
        let mut excised: Vec<u64> =
            novelty.extract_if(.., |(it, _)| self.is_excised(it)).map(|(it, _)| it.e).collect();
        let (mut affected, mut early) = (Vec::new(), EarlyFetches::default());
        for run in runs.iter().filter(|_| self.db.has_excised()) {
            let before = excised.len();
            excised.extend(
                old.open(*run).all_documents()?.iter().filter(|it| self.is_excised(it)).map(|it| it.e),
            );
            affected.extend((excised.len() > before).then_some(*run));
            self.output.note_read()?;
        }
        if novelty.is_empty() && excised.is_empty() {
            self.runs = runs;
            return Ok(());
        }
        let mut new = WordIndex::default();
        self.output.pace().each(novelty).for_each(|(document, text)| new.add(document, text));
        let (past, present): (Vec<Run>, Vec<Run>) = runs.into_iter().partition(|run| run.is_past);
        let (kept_past, kept) = (self.unmerged_past(&past), self.unmerged_present(&present, &new));
        let mut wanted = Wanted::default();
        for section in past[kept_past..].iter().chain(&present[kept..]).flat_map(Run::sections) {
            wanted.add(old.0.entries(), None, old.leaves(section));
        }
        early.replace(&**old.0.port(), wanted);
        for run in past[..kept_past].iter().chain(&present[..kept]) {
            let fate = if run.is_past { Fate::Past } else { Fate::Present };
            match affected.contains(run) {
                true => self.copy(&[&old.open(*run)], &|_| fate)?,
                false => self.runs.push(*run),
            }
        }
        let open = |runs: &[Run]| Vec::from_iter(runs.iter().map(|run| old.open(*run)));
        let (past, present) = (open(&past[kept_past..]), open(&present[kept..]));
        self.copy(&Vec::from_iter(past.iter().map(|run| run as &dyn Inverted)), &|_| Fate::Past)?;
        self.merge(
            &Vec::from_iter(present.iter().map(|run| run as &dyn Inverted).chain([&new as _])),
            kept == 0,
        )?;
        self.drops_excised = false;
        excised.sort_unstable();
        excised.dedup();
        self.add_entities(excised)
    }

    fn is_excised(&self, document: &Document) -> bool {
        let fact =
            DatomRef { e: EntityId(document.e), a: self.a, v: ValueRef::String(""), t: T(0), added: true };
        self.db.excisions().iter().any(|excision| excision.names(&fact))
    }

    /// How many of the `past` runs are not merged.
    fn unmerged_past(&self, past: &[Run]) -> usize {
        let Some((last, older)) = past.split_last() else { return 0 };
        Some(self.output.unmerged(older, last.bytes)).filter(|kept| *kept < older.len()).unwrap_or(past.len())
    }

    /// How many of the `present` runs are not merged with `new`.
    fn unmerged_present(&self, present: &[Run], new: &WordIndex) -> usize {
        let count = |of: fn(&Run) -> u32| present.iter().map(|run| u64::from(of(run))).sum::<u64>();
        let retractions =
            count(|run| run.retractions) + new.documents.iter().filter(|it| !it.added).count() as u64;
        let has_garbage =
            retractions * DOCUMENTS_PER_RETRACTION > count(|run| run.documents) + u64::from(new.len());
        if has_garbage { 0 } else { self.output.unmerged(present, new.bytes()) }
    }

    /// Indexes all events of the attribute.
    fn add_history(&mut self) -> Result<()> {
        let (history, mut index) = (self.db.history(), WordIndex::default());
        each_text(&history, &Range::attr(self.a), |document, text| self.add(&mut index, document, text))?;
        self.merge(&[&index], true)
    }

    /// Indexes all events of `entities`.
    fn add_entities(&mut self, entities: Vec<u64>) -> Result<()> {
        let (history, a, mut index) = (self.db.history(), self.a, WordIndex::default());
        let read = |e: &u64| {
            let mut texts = Vec::new();
            each_text(&history, &Range::entity_attr(EntityId(*e), a), |document, text| {
                texts.push((document, text.to_owned()));
                Ok(())
            })
            .map(|()| texts)
        };
        for texts in overlapped(entities, read) {
            texts?.into_iter().try_for_each(|(document, text)| self.add(&mut index, document, &text))?;
        }
        self.merge(&[&index], true)
    }

    /// Adds an event to `index`, which is written first if it is full.
    fn add(&mut self, index: &mut WordIndex, document: Document, text: &str) -> Result<()> {
        let continues_fact = index.documents.last().is_some_and(|last| last.fact() == document.fact());
        if index.bytes() >= self.output.max_run_bytes() && !continues_fact {
            self.merge(&[&std::mem::take(index)], true)?;
        }
        index.add(document, text);
        self.output.pace().step();
        Ok(())
    }

    /// Copies `sources`, and separates the intervals that they close. They are `complete` if no other run has an event of
    /// their facts.
    fn merge(&mut self, sources: &[&dyn Inverted], complete: bool) -> Result<()> {
        let (mut retracted, mut events) = (FxHashSet::default(), Vec::new());
        for source in sources {
            retracted.extend(source.all_documents()?.iter().filter(|it| !it.added).map(Document::fact));
        }
        for source in sources.iter().filter(|_| !retracted.is_empty()) {
            events.extend(source.all_documents()?.into_iter().filter(|it| retracted.contains(&it.fact())));
        }
        let key = |event: &Document| (event.fact(), event.t, event.added);
        self.output.pace().sort(&mut events, |x, y| key(x).cmp(&key(y)));
        let mut fates = FxHashMap::default();
        for pair in events
            .windows(2)
            .filter(|pair| pair[0].fact() == pair[1].fact() && pair[0].added && !pair[1].added)
        {
            let fate = if pair[1].unkept { Fate::Dropped } else { Fate::Past };
            fates.extend(pair.iter().map(|event| (key(event), fate)));
        }
        let unpaired =
            |event: &Document| if complete && !event.added { Fate::Dropped } else { Fate::Present };
        self.copy(sources, &|event| fates.get(&key(event)).copied().unwrap_or_else(|| unpaired(event)))
    }

    /// Writes the documents of `sources`, in order, to new runs according to their `fate`.
    fn copy(&mut self, sources: &[&dyn Inverted], fate: &dyn Fn(&Document) -> Fate) -> Result<()> {
        let mut targets: [WordIndex; 2] = Default::default();
        for (source, number) in sources.iter().zip(1..) {
            let mut place = |document: Document| {
                let fate = if self.drops_excised && self.is_excised(&document) {
                    Fate::Dropped
                } else {
                    fate(&document)
                };
                let target = targets.get_mut(fate as usize)?;
                target.documents.push(document);
                Some((fate as u8, target.len() - 1))
            };
            let places: Vec<_> = self.output.pace().each(source.all_documents()?).map(&mut place).collect();
            source.each_list(None, &mut |word, postings| {
                let mut lists = [None; 2];
                self.output.pace().step();
                each_posting(postings, source.len(), |document, occurrences| {
                    let Some((target, number)) = places[document as usize] else { return };
                    let (list, target) = (&mut lists[usize::from(target)], &mut targets[usize::from(target)]);
                    let list = *list.get_or_insert_with(|| target.list_of(word));
                    target.push(list, number, occurrences);
                })
            })?;
            for (target, is_past) in targets.iter_mut().zip([false, true]) {
                let is_full = number == sources.len() || target.bytes() >= self.output.max_run_bytes();
                if is_full && !target.documents.is_empty() {
                    self.runs.push(self.output.write(&std::mem::take(target), is_past)?);
                }
            }
        }
        Ok(())
    }
}

/// Visits the events of strings in `range`.
fn each_text(history: &Db, range: &Range, mut visit: impl FnMut(Document, &str) -> Result<()>) -> Result<()> {
    let (mut scan, mut batch) = (to_the_end(history.scan(range, Columns::ALL)), Batch::new(None));
    while scan.next(&mut batch)? {
        for row in 0..batch.rows {
            let ValueRef::String(text) = batch.v.get(row) else { continue };
            visit(Document::new(batch.e[row], text, batch.t[row], batch.added[row]), text)?;
        }
    }
    Ok(())
}
