//! Turns the visible candidates of a search into its matches, and reads only the strings that this needs.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::sync::Arc;

use annals_edn::Error;
use rustc_hash::FxHashMap;

use super::{Db, Match, Progress};
use crate::Result;
use crate::datoms::codec::damaged;
use crate::datoms::compact_sort::CompactSort;
use crate::datoms::id::{AttrId, EntityId, T};
use crate::datoms::range::BATCH_ROWS;
use crate::segment::attempt::overlapped;
use crate::text::Search;
use crate::text::candidates::{Candidate, Candidates};
use crate::text::index::{Document, fingerprint};
use crate::text::score::{Scored, scored};

/// A search whose candidates have been found.
pub(super) struct Ranking<'s> {
    pub(super) db: &'s Db,
    /// the attribute and the weight of each field
    pub(super) attributes: &'s [(AttrId, f64)],
    pub(super) search: &'s Search,
    pub(super) candidates: &'s Candidates,
    pub(super) progress: Progress<'s>,
}

/// Strings by [`Document::fact`].
type Texts = FxHashMap<(u64, u64), Arc<str>>;

pub(super) fn missing_text() -> Error {
    damaged("a word index has a string that the database does not have")
}

/// Two scores that differ in their last bit can be equal in the result, which divides them by the best one. If that applies
/// to the worst of `matches`, this divides all of `scored` and returns true, so that the limit treats them as a tie.
fn normalize_if_it_adds_ties(scored: &mut [Scored], matches: &[Match]) -> bool {
    let scores = matches.iter().map(|found| found.score);
    let Some((best, worst)) = scores.clone().reduce(f64::max).zip(scores.reduce(f64::min)) else {
        return false;
    };
    let adds_ties = scored.iter().any(|it| it.score != worst && it.score / best == worst / best);
    if adds_ties {
        scored.iter_mut().for_each(|it| it.score /= best);
    }
    adds_ties
}

impl Ranking<'_> {
    /// The matches, by entity.
    pub(super) fn matches(&self, with_texts: bool) -> Result<Vec<Match>> {
        let weights = self.attributes.iter().map(|(_, weight)| *weight);
        let check = || (self.progress)(0, self.candidates.bytes());
        let mut scored = scored(self.search, self.candidates, weights, &check)?;
        let mut matches = match self.search.limit {
            Some(limit) => {
                let matches = self.best(&scored, limit, with_texts)?;
                if normalize_if_it_adds_ties(&mut scored, &matches) {
                    self.best(&scored, limit, with_texts)?
                } else {
                    matches
                }
            }
            None => self.resolve(&scored, with_texts)?,
        };
        let best = matches.iter().map(|found| found.score).fold(0.0, f64::max);
        matches.iter_mut().for_each(|found| found.score /= best);
        Ok(matches)
    }

    /// The best `limit` matches, by entity. Texts are read in order of score, until enough have matched.
    fn best(&self, scored: &[Scored], limit: usize, with_texts: bool) -> Result<Vec<Match>> {
        // Positive floats are ordered like their bits, and the candidates are sorted by entity.
        let mut rest: BinaryHeap<_> =
            scored.iter().zip(0_u32..).map(|(it, at)| (it.score.to_bits(), Reverse(at))).collect();
        let rank = |at: u32| (scored[at as usize].score, self.document(&scored[at as usize]).e);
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
            matches.extend(self.resolve(&next, with_texts || has_tie)?);
            step = step.saturating_mul(2).min(limit.max(BATCH_ROWS));
        }
        let order = |x: &Match, y: &Match| (x.e, &x.text, x.t).cmp(&(y.e, &y.text, y.t));
        matches.compact().sort_by(|x, y| y.score.total_cmp(&x.score).then_with(|| order(x, y)));
        matches.truncate(limit);
        matches.compact().sort_by(order);
        Ok(matches)
    }

    /// The matches among `scored`, which is sorted by entity.
    fn resolve(&self, scored: &[Scored], with_texts: bool) -> Result<Vec<Match>> {
        // The strings that decide a match, or that it has.
        let needed = |it: &Scored| match it.is_certain {
            true => &self.candidates.list[it.at as usize..][..usize::from(with_texts)],
            false => self.candidates.unit_of(self.search, it.at as usize),
        };
        let (mut matches, mut rest) = (Vec::with_capacity(scored.len()), scored);
        let mut bytes = self.candidates.bytes() + scored.len() * size_of::<Match>();
        while let Some(last) = rest.get(BATCH_ROWS).or(rest.last()) {
            let part;
            (part, rest) =
                rest.split_at(rest.partition_point(|it| self.document(it).e <= self.document(last).e));
            let texts = self.read(part.iter().flat_map(needed), bytes)?;
            let text_of = |document: &Document| texts.get(&document.fact()).ok_or_else(missing_text);
            for it in part {
                let mut document = self.document(it);
                if !it.is_certain {
                    let all = needed(it).iter().map(|candidate| Ok(&**text_of(&candidate.document)?));
                    if !self.search.matches_together(all.collect::<Result<Vec<_>>>()?) {
                        continue;
                    }
                    let has_match = |document| {
                        text_of(document).is_ok_and(|text| !self.search.positions(text).is_empty())
                    };
                    if needed(it).len() > 1 && !has_match(document) {
                        let others = needed(it).iter().filter(|other| has_match(&other.document));
                        let first = others
                            .min_by_key(|other| (other.field, other.document.fingerprint, other.document.t));
                        document = first.map_or(document, |other| &other.document);
                    }
                }
                let &Document { e, t, fingerprint, .. } = document;
                let text = with_texts.then(|| text_of(document).cloned()).transpose()?;
                bytes += text.as_ref().map_or(0, |text| text.len());
                matches.push(Match { e: EntityId(e), text, t: T(t), score: it.score, fingerprint });
            }
            (self.progress)(0, bytes)?;
        }
        Ok(matches)
    }

    /// At least the strings of `candidates`. The search holds `bytes` meanwhile.
    fn read<'c>(&self, candidates: impl Iterator<Item = &'c Candidate>, bytes: usize) -> Result<Texts> {
        let (mut places, mut texts) =
            (Vec::from_iter(candidates.map(|it| (it.field, it.document.e))), Texts::default());
        places.compact().sort_unstable();
        places.dedup();
        let read = |of_field: &&[(u16, u64)]| {
            let (a, _) = self.attributes[usize::from(of_field[0].0)];
            self.db.each_text(a, &Vec::from_iter(of_field.iter().map(|(_, e)| *e)), &mut |e, text, _, _| {
                texts.entry((e, fingerprint(text))).or_insert_with(|| text.into());
                (self.progress)(0, bytes)
            })
        };
        overlapped(places.chunk_by(|x, y| x.0 == y.0), read).collect::<Result<()>>()?;
        Ok(texts)
    }

    fn document(&self, scored: &Scored) -> &Document {
        &self.candidates.list[scored.at as usize].document
    }
}
