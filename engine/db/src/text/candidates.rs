//! The documents that contain a relevant term of a search.

use std::ops::Range;

use super::Search;
use super::index::{Document, Inverted, each_posting};
use super::words::each_word;
use crate::Result;
use crate::datoms::compact_sort::CompactSort;

/// A document, and where its terms are in [`Candidates::counts`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) document: Document,
    /// the position of its attribute among those that are searched
    pub(crate) field: u16,
    first_count: u32,
    terms: u16,
}

/// The candidates of one search.
#[derive(Default)]
pub(crate) struct Candidates {
    pub(crate) list: Vec<Candidate>,
    /// terms with their occurrences, ascending for each candidate
    counts: Vec<(u16, u32)>,
}

impl Candidate {
    fn new(document: Document, counts: Range<usize>) -> Candidate {
        Candidate { document, field: 0, first_count: counts.start as u32, terms: counts.len() as u16 }
    }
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
        let is_relevant = Vec::from_iter(search.terms.iter().map(|term| search.is_relevant(term)));
        for of_document in postings.chunk_by(|x, y| x.0 == y.0) {
            if !of_document.iter().any(|(_, term, _)| is_relevant[usize::from(*term)]) {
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
            ranges.push(start..found.counts.len());
        }
        let documents = index.documents(&numbers)?.into_iter();
        found.list =
            documents.zip(ranges).map(|(document, counts)| Candidate::new(document, counts)).collect();
        Ok(found)
    }

    /// Adds a datom if it is a candidate.
    pub(crate) fn consider(&mut self, search: &Search, e: u64, text: &str, t: u64, added: bool) {
        let (mut counts, mut length) = (smallvec::from_elem::<u32, 8>(0, search.terms.len()), 0);
        each_word(text, &mut |word, _| {
            search
                .terms
                .iter()
                .zip(&mut counts)
                .for_each(|(term, count)| *count += u32::from(term.includes(word)));
            length += 1;
        });
        if search.terms.iter().zip(&counts).any(|(term, count)| *count > 0 && search.is_relevant(term)) {
            let (start, document) =
                (self.counts.len(), Document { length, ..Document::new(e, text, t, added) });
            self.counts.extend((0..).zip(counts).filter(|(_, count)| *count > 0));
            self.list.push(Candidate::new(document, start..self.counts.len()));
        }
    }

    /// Adds the candidates of `other`, of which some may have been removed, as those of `field`.
    pub(crate) fn append(&mut self, other: &Candidates, field: u16) {
        let start = self.counts.len() as u32;
        let kept: usize = other.list.iter().map(|candidate| usize::from(candidate.terms)).sum();
        if kept == other.counts.len() {
            self.counts.extend_from_slice(&other.counts);
            let moved = |it: &Candidate| Candidate { field, first_count: it.first_count + start, ..*it };
            return self.list.extend(other.list.iter().map(moved));
        }
        for candidate in &other.list {
            self.list.push(Candidate { field, first_count: self.counts.len() as u32, ..*candidate });
            self.counts.extend_from_slice(other.counts_of(candidate));
        }
    }

    /// Brings the strings of each entity together, and removes the entities that have only excluded terms.
    pub(crate) fn group_by_entity(&mut self, search: &Search) {
        self.list.compact().sort_by_key(|it| (it.document.e, it.field, it.document.fingerprint));
        let is_wanted = |(term, _): &(u16, u32)| search.terms[usize::from(*term)].weight > 0.0;
        let has_wanted = |candidate: &Candidate| self.counts_of(candidate).iter().any(is_wanted);
        if !self.list.iter().all(has_wanted) {
            let kept = self.units(search).filter(|strings| strings.iter().any(has_wanted));
            self.list = kept.flatten().copied().collect();
        }
    }

    /// What `search` matches and scores as a whole: single strings, or those of one entity.
    pub(crate) fn units(&self, search: &Search) -> impl Iterator<Item = &[Candidate]> {
        self.list.chunk_by(|x, y| search.is_per_entity && x.document.e == y.document.e)
    }

    /// The unit of the candidate at position `at`.
    pub(crate) fn unit_of(&self, search: &Search, at: usize) -> &[Candidate] {
        let is_same = |it: &&Candidate| search.is_per_entity && it.document.e == self.list[at].document.e;
        let before = self.list[..at].iter().rev().take_while(is_same).count();
        &self.list[at - before..=at + self.list[at + 1..].iter().take_while(is_same).count()]
    }

    /// The memory of the candidates.
    pub(crate) fn bytes(&self) -> usize {
        size_of_val(self.list.as_slice()) + size_of_val(self.counts.as_slice())
    }

    /// The terms of `candidate` with their occurrences, ascending.
    pub(super) fn counts_of(&self, candidate: &Candidate) -> &[(u16, u32)] {
        &self.counts[candidate.first_count as usize..][..usize::from(candidate.terms)]
    }
}
