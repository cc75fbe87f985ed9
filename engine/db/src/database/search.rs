//! Full-text search in a database value (docs/design/reading.md#search).
//!
//! The result is a function of the visible datoms. The word indexes only find the same candidates faster than a scan.

mod ranking;

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::Db;
use super::entity_scans::scan_entities;
use super::filtered_scan::to_the_end;
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory};
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{BATCH_ROWS, Batch, Columns, Range};
use crate::datoms::value::ValueRef;
use crate::reads::Region;
use crate::segment::attempt::{attempt_has_missed, attempted, overlapped};
use crate::segment::word_tree::{Run, StoredRun, WordTree};
use crate::text::candidates::{Candidate, Candidates};
use crate::text::index::{Inverted, fingerprint};
use crate::text::{Search, Term};
use ranking::Ranking;

/// Without statistics, one text in this many is assumed to contain a term.
const TEXTS_PER_MATCH: u64 = 100;

/// A datom that matches a search.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Match {
    /// The entity.
    pub e: EntityId,
    /// The text. It may be missing if it was not requested.
    pub text: Option<Arc<str>>,
    /// The transaction.
    pub t: T,
    /// The relevance, relative to the best match, which has 1.
    pub score: f64,
    pub(crate) fingerprint: u64,
}

/// What a search reads, and what it matches and scores.
#[derive(Clone, Debug)]
pub struct SearchScope {
    /// ascending, with their weights
    attributes: Vec<(AttrId, f64)>,
    is_per_entity: bool,
}

/// Called regularly with the rows that a search has read since the last call, and the bytes that it holds. It ends the
/// search by failing. Hidden strings are not counted.
pub type Progress<'p> = &'p dyn Fn(usize, usize) -> Result<()>;

/// The rows that splitting `text` into words counts as.
fn cost(text: &str) -> usize {
    1 + text.len() / 256
}

impl Db {
    /// The datoms of `a` in this view whose text matches `search`, by entity. With a limit, the best ones, of which ties are
    /// decided by entity, text and t. O(strings that contain a term) with a word index, and otherwise O(attribute).
    ///
    /// # Errors
    /// Errors from the store, from filters and from `progress`.
    pub fn search(
        &self,
        a: AttrId,
        search: &Search,
        with_texts: bool,
        progress: Progress<'_>,
    ) -> Result<Vec<Match>> {
        SearchScope::strings(a).search(self, search, with_texts, progress)
    }

    /// The datoms of `entities` (ascending) that match `search`, regardless of its limit. Their scores are all 1.
    ///
    /// # Errors
    /// As [`Db::search`].
    pub fn search_among(
        &self,
        a: AttrId,
        search: &Search,
        entities: &[u64],
        progress: Progress<'_>,
    ) -> Result<Vec<Match>> {
        SearchScope::strings(a).search_among(self, search, entities, progress)
    }

    /// True if a `:db/fulltext` attribute is searched by a scan until an index job has indexed its words.
    #[must_use]
    pub fn lacks_word_index(&self) -> bool {
        let Some(base) = self.base() else { return false };
        let mut searched = self.schema().attributes().filter(|attribute| attribute.has_word_index());
        searched.any(|attribute| {
            base.schema
                .attribute(attribute.id)
                .is_some_and(|old| !old.has_word_index() || !base.words().is_some_and(WordTree::is_current))
        })
    }

    /// The number of strings of `a`, and the estimated number with each term of `search`.
    fn estimate_terms(&self, a: AttrId, search: &Search) -> Result<(u64, Vec<u64>)> {
        let datoms = self.count(&Range::attr(a))?;
        let runs = if self.is_restricted() { None } else { self.word_runs(a)? }.unwrap_or_default();
        let runs: Vec<_> =
            runs.into_iter().filter(|run| !run.is_past).filter_map(|run| self.stored_run(run)).collect();
        let indexed: u64 = runs.iter().map(|run| u64::from(run.len())).sum();
        let of_term = |term: &&Term| {
            if term.prefix().is_some() {
                return Ok(datoms / TEXTS_PER_MATCH);
            }
            let stored: Result<u64> = overlapped(&runs, |run| estimate_postings(run, term)).sum();
            Ok(stored? + datoms.saturating_sub(indexed) / TEXTS_PER_MATCH)
        };
        Ok((datoms, overlapped(&search.terms, of_term).collect::<Result<_>>()?))
    }

    /// The runs that have the strings of `a` up to the root; `None` if it has to be scanned.
    fn word_runs(&self, a: AttrId) -> Result<Option<Vec<Run>>> {
        if !self.schema().attribute(a).is_some_and(|attribute| attribute.has_word_index()) {
            return Ok(None);
        }
        match self.base().filter(|base| base.schema.attribute(a).is_some()) {
            Some(base) => base.words().map_or(Ok(None), |words| words.runs(a)),
            None => Ok(Some(Vec::new())),
        }
    }

    fn stored_run(&self, run: Run) -> Option<StoredRun<'_>> {
        Some(self.base()?.words()?.open(run))
    }

    /// Visits the visible strings of `entities`, which ascend.
    fn each_text(&self, a: AttrId, entities: &[u64], visit: &mut TextVisitor<'_>) -> Result<()> {
        if self.view().history {
            return scan_entities(self, entities, Some(a), Columns::ALL, |_, batch| {
                each_text_of(batch, visit).map(|()| true)
            });
        }
        let probes =
            overlapped(entities.chunks(BATCH_ROWS), |entities| self.probe_entities(a, entities, true));
        for (entities, probe) in entities.chunks(BATCH_ROWS).zip(probes) {
            let probe = probe?;
            for (row, input) in probe.input.iter().enumerate() {
                if let ValueRef::String(text) = probe.v.get(row) {
                    visit(entities[*input as usize], text, probe.t[row], true)?;
                }
            }
        }
        Ok(())
    }
}

fn each_text_of(batch: &Batch, visit: &mut TextVisitor<'_>) -> Result<()> {
    for row in 0..batch.rows {
        if let ValueRef::String(text) = batch.v.get(row) {
            visit(batch.e[row], text, batch.t[row], batch.added[row])?;
        }
    }
    Ok(())
}

fn estimate_postings(run: &StoredRun<'_>, term: &Term) -> Result<u64> {
    let mut count = 0;
    run.each_list(Some(term), &mut |_, postings| {
        // A posting takes one to three bytes.
        count += postings.len().div_ceil(2) as u64;
        Ok(())
    })?;
    Ok(count)
}

impl SearchScope {
    /// The maximum number of attributes.
    pub const MAX_ATTRIBUTES: usize = 1024;

    /// Matches and scores each string of `a` separately.
    #[must_use]
    pub fn strings(a: AttrId) -> SearchScope {
        SearchScope { attributes: vec![(a, 1.0)], is_per_entity: false }
    }

    /// Each entity, with all its strings of `attributes`, which have positive weights. A match has the best of those strings.
    #[must_use]
    pub fn entities(mut attributes: Vec<(AttrId, f64)>) -> SearchScope {
        attributes.compact().sort_by_key(|(a, _)| *a);
        attributes.dedup_by_key(|(a, _)| *a);
        SearchScope { attributes, is_per_entity: true }
    }

    /// Whether a match is an entity.
    #[must_use]
    pub fn is_per_entity(&self) -> bool {
        self.is_per_entity
    }

    /// See [`Db::search`].
    ///
    /// # Errors
    /// Errors from the store, from filters and from `progress`.
    pub fn search(
        &self,
        db: &Db,
        search: &Search,
        with_texts: bool,
        progress: Progress<'_>,
    ) -> Result<Vec<Match>> {
        let mut search = search.clone();
        search.is_per_entity = self.is_per_entity;
        // A filter records its own reads through the value that it filters, and can fail on any datom.
        let reader = Db { recorder: db.recorder.clone().filter(|_| db.is_filtered()), ..db.clone() };
        let (search, mut all) = (&search, Candidates::default());
        let stored = overlapped(&self.attributes, |(a, _)| {
            attempted(|| Searcher { db: &reader, a: *a, search, progress }.find_stored())
        });
        for ((&(a, _), field), stored) in self.attributes.iter().zip(0..).zip(stored) {
            if let Some(recorder) = &db.recorder {
                match search.keys() {
                    Some(keys) => recorder.words(a, &keys),
                    None => recorder.region(Region::of(Some(a))),
                }
            }
            let held = all.bytes();
            let searcher =
                Searcher { db: &reader, a, search, progress: &|rows, bytes| progress(rows, held + bytes) };
            let found = match stored? {
                Some(stored) => searcher.look_up(stored)?,
                None => searcher.scan()?,
            };
            if field == 0 { all = found } else { all.append(&found, field) }
        }
        if self.is_per_entity {
            all.group_by_entity(search);
        }
        Ranking { db: &reader, attributes: &self.attributes, search, candidates: &all, progress }
            .matches(with_texts)
    }

    /// See [`Db::search_among`]. The match of an entity has any one of its strings.
    ///
    /// # Errors
    /// As [`SearchScope::search`].
    pub fn search_among(
        &self,
        db: &Db,
        search: &Search,
        entities: &[u64],
        progress: Progress<'_>,
    ) -> Result<Vec<Match>> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        let is_needed =
            |text: &str| if self.is_per_entity { search.has_term(text) } else { search.matches(text) };
        for (a, _) in &self.attributes {
            db.each_text(*a, entities, &mut |e, text, t, _| {
                if is_needed(text) {
                    let (e, fingerprint) = (EntityId(e), fingerprint(text));
                    found.push(Match { e, text: Some(text.into()), t: T(t), score: 1.0, fingerprint });
                    bytes += size_of::<Match>() + text.len();
                }
                progress(cost(text), bytes)
            })?;
        }
        if self.is_per_entity {
            found.compact().sort_by_key(|it| it.e);
            let is_match =
                |all: &&[Match]| search.matches_together(all.iter().filter_map(|it| it.text.as_deref()));
            found = found.chunk_by(|x, y| x.e == y.e).filter(is_match).map(|all| all[0].clone()).collect();
        }
        Ok(found)
    }

    /// See [`Db::estimate_matches`].
    ///
    /// # Errors
    /// If the store fails.
    pub fn estimate(&self, db: &Db, search: &Search) -> Result<u64> {
        let (mut texts, mut datoms) = (vec![0; search.terms.len()], 0);
        for estimates in overlapped(&self.attributes, |(a, _)| db.estimate_terms(*a, search)) {
            let (all, by_term) = estimates?;
            datoms += all;
            texts.iter_mut().zip(by_term).for_each(|(sum, texts)| *sum += texts);
        }
        Ok(search.estimate(&texts).min(datoms))
    }

    /// A number with which [`SearchScope::texts`] finds the string of a match.
    #[must_use]
    pub fn text_key(found: &Match) -> u64 {
        found.fingerprint
    }

    /// The strings of `matches`, each of which is an entity and a [`SearchScope::text_key`]. O(strings of these entities).
    ///
    /// # Errors
    /// As [`SearchScope::search`].
    pub fn texts(&self, db: &Db, matches: &[(u64, u64)], progress: Progress<'_>) -> Result<Vec<Arc<str>>> {
        let mut texts: FxHashMap<_, Option<Arc<str>>> = matches.iter().map(|fact| (*fact, None)).collect();
        let mut bytes = 0;
        for (a, _) in &self.attributes {
            let mut entities =
                Vec::from_iter(texts.iter().filter(|(_, text)| text.is_none()).map(|((e, _), _)| *e));
            entities.compact().sort_unstable();
            entities.dedup();
            db.each_text(*a, &entities, &mut |e, text, _, _| {
                if let Some(missing @ None) = texts.get_mut(&(e, fingerprint(text))) {
                    (*missing, bytes) = (Some(text.into()), bytes + text.len());
                }
                progress(1, bytes)
            })?;
        }
        matches.iter().map(|fact| texts[fact].clone().ok_or_else(ranking::missing_text)).collect()
    }
}

/// Receives the entity, text and t of a datom, and whether it is an assertion.
type TextVisitor<'v> = dyn FnMut(u64, &str, u64, bool) -> Result<()> + 'v;

/// Finds the candidates in one attribute.
struct Searcher<'s> {
    db: &'s Db,
    a: AttrId,
    search: &'s Search,
    progress: Progress<'s>,
}

impl Searcher<'_> {
    /// The visible candidates by entity, from the strings themselves.
    fn scan(&self) -> Result<Candidates> {
        let (mut found, mut batch) = (Candidates::default(), Batch::new(self.db.sources.value_type(self.a)));
        let mut scan = to_the_end(self.db.scan(&Range::attr(self.a), Columns::ALL));
        while scan.next(&mut batch)? {
            (self.progress)(0, 0)?;
            each_text_of(&batch, &mut |e, text, t, added| {
                found.consider(self.search, e, text, t, added);
                (self.progress)(cost(text), found.bytes())
            })?;
        }
        Ok(found)
    }

    /// The candidates in each stored run, including hidden ones; `None` if the attribute has to be scanned.
    fn find_stored(&self) -> Result<Option<Vec<Candidates>>> {
        let (db, window) = (self.db, self.db.sources.window());
        let Some(runs) = db.word_runs(self.a)? else { return Ok(None) };
        let reads_past =
            window.history || db.base().is_some_and(|base| window.hi.min(window.stored) < base.t().0);
        let runs = runs.iter().filter(|run| reads_past || !run.is_past).filter_map(|run| db.stored_run(*run));
        let find = |run: &StoredRun<'_>| {
            let found = Candidates::find(self.search, run, &|| (self.progress)(0, 0));
            if attempt_has_missed() {
                // This starts the fetches for the remaining terms.
                self.search.terms.iter().for_each(|term| drop(run.each_list(Some(term), &mut |_, _| Ok(()))));
            }
            found
        };
        overlapped(runs, find).collect::<Result<_>>().map(Some)
    }

    /// The visible candidates by entity, from the `stored` ones and the indexes of novelty.
    fn look_up(&self, stored: Vec<Candidates>) -> Result<Candidates> {
        let (db, window, mut all) = (self.db, self.db.sources.window(), Candidates::default());
        let mut add = |mut found: Candidates, upto: u64| {
            found.list.retain(|candidate| candidate.document.t <= upto);
            self.drop_hidden(&mut found.list)?;
            all.append(&found, 0);
            (self.progress)(0, all.bytes())
        };
        let check = || (self.progress)(0, 0);
        stored.into_iter().try_for_each(|found| add(found, window.stored))?;
        // The first layer has only the built-in attributes.
        for held in db.sources.layers.iter().skip(1).filter(|held| held.end > 0) {
            // Waiting for memory or for a core must not hold the lock of the index.
            let found =
                held.with_words(self.a, &check, |index| Candidates::find(self.search, index, &|| Ok(())))?;
            add(found, held.upto)?;
        }
        all.list.compact().sort_by_key(|candidate| candidate.document.fact());
        self.drop_retracted(&mut all.list);
        (self.progress)(all.list.len(), all.bytes())?;
        Ok(all)
    }

    /// Keeps the events that the view shows. Those of one fact are adjacent.
    fn drop_retracted(&self, candidates: &mut Vec<Candidate>) {
        let window = self.db.sources.window();
        let event = |Candidate { document, .. }: &Candidate| FactEvent {
            t: document.t,
            added: document.added,
            unkept: document.unkept,
        };
        if candidates.iter().all(|Candidate { document, .. }| document.added && window.shows(document.t)) {
            return;
        }
        let mut keep = Vec::with_capacity(candidates.len());
        for fact in candidates.chunk_by(|x, y| x.document.fact() == y.document.fact()) {
            match fact {
                [only] if only.document.added => keep.push(window.shows(only.document.t)),
                _ => {
                    let mut shown: FactHistory = fact.iter().map(event).collect();
                    window.net(&mut shown);
                    // The result is sorted, and a fact can have many events.
                    let find = |own: FactEvent| {
                        shown.binary_search_by(|it| own.t.cmp(&it.t).then(it.added.cmp(&own.added)))
                    };
                    keep.extend(fact.iter().map(|candidate| find(event(candidate)).is_ok()));
                }
            }
        }
        let mut keep = keep.into_iter();
        candidates.retain(|_| keep.next() == Some(true));
    }

    /// Removes the candidates that a restriction, a filter or an excision hides.
    fn drop_hidden(&self, candidates: &mut Vec<Candidate>) -> Result<()> {
        let db = self.db;
        if !db.hides() {
            return Ok(());
        }
        let mut entities: Vec<u64> = candidates.iter().map(|candidate| candidate.document.e).collect();
        if Columns::E.with(Columns::A).has(db.checked_columns()) {
            let mut keep = Vec::with_capacity(entities.len());
            for e in entities.chunks(BATCH_ROWS) {
                keep.extend(db.permitted(&Batch {
                    rows: e.len(),
                    e: e.to_vec(),
                    a: vec![self.a.0; e.len()],
                    ..Batch::new(None)
                })?);
                (self.progress)(0, 0)?;
            }
            let mut keep = keep.into_iter();
            candidates.retain(|_| keep.next() == Some(true));
            return Ok(());
        }
        // The decision needs whole datoms, so the ordinary lookups make it.
        entities.compact().sort_unstable();
        entities.dedup();
        let mut visible = Vec::new();
        db.each_text(self.a, &entities, &mut |e, text, t, added| {
            visible.push(((e, fingerprint(text)), t, added));
            (self.progress)(0, 0)
        })?;
        visible.compact().sort_unstable();
        candidates.retain(|Candidate { document: it, .. }| {
            visible.binary_search(&(it.fact(), it.t, it.added)).is_ok()
        });
        Ok(())
    }
}
