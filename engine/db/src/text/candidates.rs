//! The documents that contain a wanted term of a search, and their scores.
//!
//! The score is BM25, with statistics from the candidates alone. Hidden strings therefore have no influence on it, and
//! neither has a write that contains none of the terms.

use std::ops::Range;

use super::index::{Document, Inverted, each_posting};
use super::words::each_word;
use super::{Outcome, Search};
use crate::Result;
use crate::datoms::compact_sort::CompactSort;

/// The parameters of BM25: how quickly repetitions stop counting, and how much the length of a string matters.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// The collection is assumed to have this many strings without any term, for each text with the rarest term.
const OTHER_TEXTS: u64 = 10;

/// A document, and where its terms are in [`Candidates::counts`].
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) document: Document,
    counts: Range<u32>,
}

/// The candidates of one search.
#[derive(Default)]
pub(crate) struct Candidates {
    pub(crate) list: Vec<Candidate>,
    /// terms with their occurrences, ascending for each candidate
    counts: Vec<(u16, u32)>,
}

/// A candidate that may match.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scored {
    /// the position in [`Candidates::list`]
    pub(crate) at: u32,
    /// false if a phrase has to be checked in the text
    pub(crate) is_certain: bool,
    /// positive, and not yet relative to the best match
    pub(crate) score: f64,
}

impl Candidates {
    /// The candidates in `index`. `check` is called for each term, and can end the search.
    pub(crate) fn find(
        search: &Search,
        index: &dyn Inverted,
        check: &dyn Fn() -> Result<()>,
    ) -> Result<Candidates> {
        let mut postings: Vec<(u32, u16, u32)> = Vec::new();
        for (term, number) in search.terms.iter().zip(0..) {
            check()?;
            let (start, mut lists) = (postings.len(), 0);
            // A term with many words gets one sum per document, so that its memory is bounded by their number.
            let mut sums: Vec<u32> = Vec::new();
            index.each_list(Some(term), &mut |_, list| {
                lists += 1;
                if lists == 1 || (sums.is_empty() && postings.len() - start < index.len() as usize / 16) {
                    return each_posting(list, index.len(), |document, count| {
                        postings.push((document, number, count))
                    });
                }
                sums.resize(index.len() as usize, 0);
                each_posting(list, index.len(), |document, count| {
                    sums[document as usize] = sums[document as usize].saturating_add(count)
                })
            })?;
            postings.extend(
                (0..).zip(sums).filter(|(_, sum)| *sum > 0).map(|(document, sum)| (document, number, sum)),
            );
        }
        // This merges the sorted lists, and keeps the terms of a document in order.
        postings.compact().sort_by_key(|(document, ..)| *document);
        let (mut found, mut numbers) = (Candidates::default(), Vec::with_capacity(postings.len()));
        let mut ranges = Vec::with_capacity(postings.len());
        found.counts.reserve(postings.len());
        let is_wanted = Vec::from_iter(search.terms.iter().map(|term| term.weight > 0.0));
        for of_document in postings.chunk_by(|x, y| x.0 == y.0) {
            if !of_document.iter().any(|(_, term, _)| is_wanted[usize::from(*term)]) {
                continue;
            }
            let start = found.counts.len();
            for &(_, term, count) in of_document {
                match &mut found.counts[start..] {
                    [.., (last, sum)] if *last == term => *sum = sum.saturating_add(count),
                    _ => found.counts.push((term, count)),
                }
            }
            numbers.push(of_document[0].0);
            ranges.push(start as u32..found.counts.len() as u32);
        }
        let documents = index.documents(&numbers)?.into_iter();
        found.list = documents.zip(ranges).map(|(document, counts)| Candidate { document, counts }).collect();
        Ok(found)
    }

    /// Adds a datom if it is a candidate.
    pub(crate) fn consider(&mut self, search: &Search, e: u64, text: &str, t: u64, added: bool) {
        let (mut counts, mut length) = (smallvec::SmallVec::<[u32; 8]>::from_elem(0, search.terms.len()), 0);
        each_word(text, &mut |word, _| {
            search
                .terms
                .iter()
                .zip(&mut counts)
                .for_each(|(term, count)| *count += u32::from(term.includes(word)));
            length += 1;
        });
        if search.terms.iter().zip(&counts).any(|(term, count)| *count > 0 && term.weight > 0.0) {
            let (start, document) =
                (self.counts.len() as u32, Document { length, ..Document::new(e, text, t, added) });
            self.counts.extend((0..).zip(counts).filter(|(_, count)| *count > 0));
            self.list.push(Candidate { document, counts: start..self.counts.len() as u32 });
        }
    }

    /// Adds the candidates of `other`, of which some may have been removed.
    pub(crate) fn append(&mut self, other: &Candidates) {
        let start = self.counts.len() as u32;
        let kept: usize = other.list.iter().map(|candidate| candidate.counts.len()).sum();
        if kept == other.counts.len() {
            self.counts.extend_from_slice(&other.counts);
            let moved =
                |it: &Candidate| Candidate { counts: it.counts.start + start..it.counts.end + start, ..*it };
            return self.list.extend(other.list.iter().map(moved));
        }
        for candidate in &other.list {
            let start = self.counts.len() as u32;
            self.counts.extend(other.counts_of(candidate).iter().copied());
            self.list.push(Candidate { counts: start..self.counts.len() as u32, ..*candidate });
        }
    }

    /// The memory of the candidates.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.list.as_slice()) + size_of_val(self.counts.as_slice())
    }

    /// Scores those that may match, in order. The candidates must be exactly the visible ones.
    pub(crate) fn scored(&self, search: &Search, check: &dyn Fn() -> Result<()>) -> Result<Vec<Scored>> {
        let weights = self.term_weights(search);
        let words: u64 = self.list.iter().map(|candidate| u64::from(candidate.document.length)).sum();
        let per_word = K1 * B * self.list.len() as f64 / words as f64;
        let mut scored = Vec::with_capacity(self.list.len());
        // Most candidates have one term, whose outcome is the same for all of them.
        let mut of_single_terms = vec![None; search.terms.len()];
        for (candidate, at) in self.list.iter().zip(0..) {
            if at % 4096 == 0 {
                check()?;
            }
            let counts = self.counts_of(candidate);
            let evaluate =
                || search.outcome(&|term| counts.binary_search_by_key(&term, |(term, _)| *term).is_ok());
            let outcome = match counts {
                [(term, _)] => *of_single_terms[usize::from(*term)].get_or_insert_with(evaluate),
                _ => evaluate(),
            };
            if outcome != Outcome::No {
                let damping = K1 * (1.0 - B) + per_word * f64::from(candidate.document.length);
                let of = |&(term, count): &(u16, u32)| {
                    weights[usize::from(term)] * f64::from(count) / (f64::from(count) + damping)
                };
                scored.push(Scored {
                    at,
                    is_certain: outcome == Outcome::Yes,
                    score: counts.iter().map(of).sum(),
                });
            }
        }
        Ok(scored)
    }

    /// The product of the boost and the inverse document frequency of each term.
    fn term_weights(&self, search: &Search) -> Vec<f64> {
        let mut frequencies = vec![0_u64; search.terms.len()];
        let counts = self.list.iter().flat_map(|candidate| self.counts_of(candidate));
        counts.for_each(|(term, _)| frequencies[usize::from(*term)] += 1);
        let terms = || search.terms.iter().zip(&frequencies);
        let wanted = terms().filter(|(term, texts)| term.weight > 0.0 && **texts > 0);
        let all = self.list.len() as u64 + OTHER_TEXTS * wanted.map(|(_, texts)| *texts).min().unwrap_or(0);
        // The logarithm of the standard library differs between platforms.
        let idf =
            |texts: u64| libm::log(1.0 + (all.saturating_sub(texts) as f64 + 0.5) / (texts as f64 + 0.5));
        terms().map(|(term, texts)| term.weight * idf(*texts)).collect()
    }

    fn counts_of(&self, candidate: &Candidate) -> &[(u16, u32)] {
        &self.counts[candidate.counts.start as usize..candidate.counts.end as usize]
    }
}
