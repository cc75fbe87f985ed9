//! Full-text search in a database value (docs/design/search.md).
//!
//! The result is a function of the visible datoms. The word indexes only find the same candidates faster than a scan.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::Db;
use crate::Result;
use crate::attribute_columns::{FactEvent, FactHistory};
use crate::datoms::codec::damaged;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::{BATCH_ROWS, Batch, Columns, Range};
use crate::datoms::value::ValueRef;
use crate::reads::Region;
use crate::segment::word_tree::{Run, StoredRun, WordTree};
use crate::text::Search;
use crate::text::candidates::{Candidate, Candidates, Scored};
use crate::text::index::{Document, Inverted, fingerprint};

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
        // A filter records its own reads through the value that it filters, and can fail on any datom.
        let reader = Db { recorder: self.recorder.clone().filter(|_| self.is_filtered()), ..self.clone() };
        if let Some(recorder) = &self.recorder {
            match search.keys() {
                Some(keys) => recorder.words(a, &keys),
                None => recorder.region(Region::of(Some(a))),
            }
        }
        let searcher = Searcher { db: &reader, a, search, progress };
        let candidates = match self.word_runs(a)? {
            Some(runs) => searcher.look_up(&runs)?,
            None => searcher.scan()?,
        };
        searcher.rank(&candidates, with_texts)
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
        let (mut matches, mut bytes) = (Vec::new(), 0);
        self.each_text(a, entities, &mut |e, text, t, _| {
            if search.matches(text) {
                matches.push(Match { e: EntityId(e), text: Some(text.into()), t: T(t), score: 1.0 });
                bytes += size_of::<Match>() + text.len();
            }
            progress(cost(text), bytes)
        })?;
        Ok(matches)
    }

    /// Estimates the number of matches, regardless of the limit. Under a restriction, it does not depend on any text.
    ///
    /// # Errors
    /// If the store fails.
    pub fn estimate_matches(&self, a: AttrId, search: &Search) -> Result<u64> {
        let datoms = self.count(&Range::attr(a))?;
        let runs = if self.is_restricted() { None } else { self.word_runs(a)? }.unwrap_or_default();
        let runs: Vec<_> =
            runs.into_iter().filter(|run| !run.is_past).filter_map(|run| self.stored_run(run)).collect();
        let indexed: u64 = runs.iter().map(|run| u64::from(run.len())).sum();
        let mut texts = vec![datoms / TEXTS_PER_MATCH; search.terms.len()];
        for (term, texts) in search.terms.iter().zip(&mut texts).filter(|(term, _)| term.prefix().is_none()) {
            *texts = datoms.saturating_sub(indexed) / TEXTS_PER_MATCH;
            for run in &runs {
                // A posting takes one to three bytes.
                run.each_list(Some(term), &mut |_, postings| {
                    *texts += postings.len().div_ceil(2) as u64;
                    Ok(())
                })?;
            }
        }
        Ok(search.estimate(&texts).min(datoms))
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
            return entities.iter().try_for_each(|e| {
                self.each_text_in(&Range::entity_attr(EntityId(*e), a), &|_, _| Ok(()), visit)
            });
        }
        for entities in entities.chunks(BATCH_ROWS) {
            let probe = self.probe_entities(a, entities, true)?;
            for (row, input) in probe.input.iter().enumerate() {
                if let ValueRef::String(text) = probe.v.get(row) {
                    visit(entities[*input as usize], text, probe.t[row], true)?;
                }
            }
        }
        Ok(())
    }

    fn each_text_in(&self, range: &Range, progress: Progress<'_>, visit: &mut TextVisitor<'_>) -> Result<()> {
        let ty = range.attribute().and_then(|a| self.sources.value_type(a));
        let (mut scan, mut batch) = (self.scan(range, Columns::ALL), Batch::new(ty));
        while scan.next(&mut batch)? {
            progress(0, 0)?;
            for row in 0..batch.rows {
                if let ValueRef::String(text) = batch.v.get(row) {
                    visit(batch.e[row], text, batch.t[row], batch.added[row])?;
                }
            }
        }
        Ok(())
    }
}

/// Receives the entity, text and t of a datom, and whether it is an assertion.
type TextVisitor<'v> = dyn FnMut(u64, &str, u64, bool) -> Result<()> + 'v;

/// One search in progress.
struct Searcher<'s> {
    db: &'s Db,
    a: AttrId,
    search: &'s Search,
    progress: Progress<'s>,
}

impl Searcher<'_> {
    /// The visible candidates by entity, from the strings themselves.
    fn scan(&self) -> Result<Candidates> {
        let mut found = Candidates::default();
        self.db.each_text_in(&Range::attr(self.a), self.progress, &mut |e, text, t, added| {
            found.consider(self.search, e, text, t, added);
            (self.progress)(cost(text), found.bytes())
        })?;
        Ok(found)
    }

    /// The visible candidates by entity, from `runs` and the indexes of novelty.
    fn look_up(&self, runs: &[Run]) -> Result<Candidates> {
        let (db, window, mut all) = (self.db, self.db.sources.window(), Candidates::default());
        let reads_past =
            window.history || db.base().is_some_and(|base| window.hi.min(window.stored) < base.t().0);
        let mut add = |mut found: Candidates, upto: u64| {
            found.list.retain(|candidate| candidate.document.t <= upto);
            self.drop_hidden(&mut found.list)?;
            all.append(&found);
            (self.progress)(0, all.bytes())
        };
        let check = || (self.progress)(0, 0);
        for run in runs.iter().filter(|run| reads_past || !run.is_past).filter_map(|run| db.stored_run(*run))
        {
            add(Candidates::find(self.search, &run, &check)?, window.stored)?;
        }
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

    /// The matches among the visible `candidates`.
    fn rank(&self, candidates: &Candidates, with_texts: bool) -> Result<Vec<Match>> {
        let scored = candidates.scored(self.search, &|| (self.progress)(0, candidates.bytes()))?;
        let mut matches = match self.search.limit {
            Some(limit) => self.best(candidates, &scored, limit, with_texts)?,
            None => self.resolve(candidates, &scored, with_texts)?,
        };
        let best = matches.iter().map(|found| found.score).fold(0.0, f64::max);
        matches.iter_mut().for_each(|found| found.score /= best);
        Ok(matches)
    }

    /// The best `limit` matches, by entity. Texts are read in order of score, until enough have matched.
    fn best(
        &self,
        candidates: &Candidates,
        scored: &[Scored],
        limit: usize,
        with_texts: bool,
    ) -> Result<Vec<Match>> {
        // Positive floats are ordered like their bits, and the candidates are sorted by entity.
        let mut rest: BinaryHeap<_> =
            scored.iter().zip(0_u32..).map(|(it, at)| (it.score.to_bits(), Reverse(at))).collect();
        let rank = |at: u32| {
            (scored[at as usize].score, candidates.list[scored[at as usize].at as usize].document.e)
        };
        let (mut matches, mut step) = (Vec::new(), limit);
        while matches.len() < limit && !rest.is_empty() {
            let mut next: Vec<u32> = Vec::new();
            // Only the strings decide between equal scores of one entity.
            while let Some((_, Reverse(at))) = rest.peek().copied()
                && (next.len() < step || next.last().is_some_and(|last| rank(*last) == rank(at)))
            {
                rest.pop();
                next.push(at);
            }
            let has_tie = next.windows(2).any(|pair| rank(pair[0]) == rank(pair[1]));
            next.compact().sort_unstable();
            let next = Vec::from_iter(next.iter().map(|at| scored[*at as usize]));
            matches.extend(self.resolve(candidates, &next, with_texts || has_tie)?);
            step = step.saturating_mul(2).min(limit.max(BATCH_ROWS));
        }
        let order = |x: &Match, y: &Match| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t));
        matches.compact().sort_by(|x, y| y.score.total_cmp(&x.score).then_with(|| order(x, y)));
        matches.truncate(limit);
        matches.compact().sort_by(order);
        Ok(matches)
    }

    /// The matches among `scored`, which is sorted by entity. Reads the strings that are needed.
    fn resolve(&self, candidates: &Candidates, scored: &[Scored], with_texts: bool) -> Result<Vec<Match>> {
        let document = |it: &Scored| -> &Document { &candidates.list[it.at as usize].document };
        let (mut matches, mut rest) = (Vec::with_capacity(scored.len()), scored);
        let mut bytes = candidates.bytes() + scored.len() * size_of::<Match>();
        while let Some(last) = rest.get(BATCH_ROWS).or(rest.last()) {
            let part;
            (part, rest) = rest.split_at(rest.partition_point(|it| document(it).e <= document(last).e));
            let mut entities = Vec::from_iter(
                part.iter().filter(|it| with_texts || !it.is_certain).map(|it| document(it).e),
            );
            entities.dedup();
            let mut texts: FxHashMap<(u64, u64), Arc<str>> = FxHashMap::default();
            self.db.each_text(self.a, &entities, &mut |e, text, _, _| {
                texts.entry((e, fingerprint(text))).or_insert_with(|| text.into());
                (self.progress)(0, bytes)
            })?;
            for it in part {
                let (Document { e, t, .. }, text) = (*document(it), texts.get(&document(it).fact()));
                if text.is_none() && (with_texts || !it.is_certain) {
                    return Err(damaged("a word index has a string that the database does not have"));
                }
                if it.is_certain || text.is_some_and(|text| self.search.matches(text)) {
                    let text = text.filter(|_| with_texts).cloned();
                    bytes += text.as_ref().map_or(0, |text| text.len());
                    matches.push(Match { e: EntityId(e), text, t: T(t), score: it.score });
                }
            }
            (self.progress)(0, bytes)?;
        }
        Ok(matches)
    }
}
