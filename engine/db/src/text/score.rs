//! The scores of candidates: BM25 for a string, and BM25F for the strings of an entity.
//!
//! The statistics come from the candidates alone. Hidden strings therefore have no influence on a score, and neither has a
//! write that contains none of the terms.
//!
//! With the candidates C, of which `df` have a term:
//!
//! ```text
//! N     = |C| + 10 * the smallest df
//! idf   = ln(1 + (N - df + 0.5) / (df + 0.5))
//! tf    = sum over strings of weight * occurrences / (0.25 + 0.75 * words / mean words in the attribute's candidates)
//! score = sum over terms of boost * idf * tf / (tf + 1.2)
//! ```
//!
//! A prefix, a fuzzy word or a stem is one term. A scored search runs once and is joined afterwards, so C does not
//! depend on the plan.

use std::cmp::Reverse;

use super::candidates::{Candidate, Candidates};
use super::{Outcome, Search};
use crate::Result;
use crate::datoms::compact_sort::CompactSort;

/// The parameters of BM25: how quickly repetitions stop counting, and how much the length of a string matters.
const K1: f64 = 1.2;
const B: f64 = 0.75;
/// The collection is assumed to have this many units without any term, for each unit with the rarest term.
const OTHER_UNITS: u64 = 10;

/// A [unit](Candidates::units) that may match.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scored {
    /// the position of its best string in [`Candidates::list`]
    pub(crate) at: u32,
    /// false if a phrase has to be checked in the text
    pub(crate) is_certain: bool,
    /// positive, and not yet relative to the best match
    pub(crate) score: f64,
}

/// The statistics of one search.
struct Scorer<'a> {
    search: &'a Search,
    candidates: &'a Candidates,
    /// for each term, the product of its boost and its inverse document frequency
    term_weights: Vec<f64>,
    /// for each field, its weight, and how much each word of a string adds to the damping
    fields: Vec<(f64, f64)>,
}

/// Scores the units that may match, in order. The candidates must be exactly the visible ones.
pub(crate) fn scored(
    search: &Search,
    candidates: &Candidates,
    field_weights: impl Iterator<Item = f64>,
    check: &dyn Fn() -> Result<()>,
) -> Result<Vec<Scored>> {
    let scorer = Scorer::new(search, candidates, field_weights);
    let (mut scored, mut first) = (Vec::with_capacity(candidates.list.len()), 0);
    let has_phrase = search.has_phrase();
    // Most candidates have one term, whose outcome is the same for all of them.
    let mut of_single_terms = vec![None; search.terms.len()];
    for (number, unit) in candidates.units(search).enumerate() {
        if number % 4096 == 0 {
            check()?;
        }
        let evaluate = || search.outcome(&|term| unit.iter().any(|it| scorer.contains(it, term)));
        let outcome = match (unit, candidates.counts_of(&unit[0])) {
            ([_], [(term, _)]) => *of_single_terms[usize::from(*term)].get_or_insert_with(evaluate),
            _ => evaluate(),
        };
        if outcome != Outcome::No {
            let (best, score) = match unit {
                [only] => (0, scorer.of_string(only)),
                _ => (scorer.best_string(unit), scorer.of_strings(unit)),
            };
            // The best string may have the words of a phrase in another order.
            let is_certain = outcome == Outcome::Yes && (unit.len() == 1 || !has_phrase);
            scored.push(Scored { at: (first + best) as u32, is_certain, score });
        }
        first += unit.len();
    }
    Ok(scored)
}

impl<'a> Scorer<'a> {
    fn new(search: &'a Search, candidates: &'a Candidates, weights: impl Iterator<Item = f64>) -> Self {
        // The weight, strings and words of each field; the units with each term, and the number of the last one.
        let mut fields = Vec::from_iter(weights.map(|weight| (weight, 0_u64, 0_u64)));
        let (mut frequencies, mut units) = (vec![(0_u64, 0); search.terms.len()], 0);
        for unit in candidates.units(search) {
            units += 1;
            for candidate in unit {
                let (_, strings, words) = &mut fields[usize::from(candidate.field)];
                (*strings, *words) = (*strings + 1, *words + u64::from(candidate.document.length));
                for (term, _) in candidates.counts_of(candidate) {
                    let (frequency, last) = &mut frequencies[usize::from(*term)];
                    *frequency += u64::from(std::mem::replace(last, units) != units);
                }
            }
        }
        let terms = || search.terms.iter().zip(frequencies.iter().map(|(frequency, _)| *frequency));
        let wanted = terms().filter(|(term, frequency)| term.weight > 0.0 && *frequency > 0);
        let all = units + OTHER_UNITS * wanted.map(|(_, frequency)| frequency).min().unwrap_or(0);
        // The logarithm of the standard library differs between platforms.
        let idf = |with: u64| libm::log(1.0 + (all.saturating_sub(with) as f64 + 0.5) / (with as f64 + 0.5));
        let term_weights = terms().map(|(term, frequency)| term.weight * idf(frequency)).collect();
        let field = |(weight, strings, words)| (weight, K1 * B * strings as f64 / words as f64);
        Scorer { search, candidates, term_weights, fields: fields.into_iter().map(field).collect() }
    }

    fn of_string(&self, string: &Candidate) -> f64 {
        let (damping, unit) = (self.damping(string), std::slice::from_ref(string));
        self.frequencies(string).map(|(term, frequency)| self.of_term(unit, term, frequency, damping)).sum()
    }

    /// The occurrences in all strings saturate together, so a further term counts more than a repetition in another field.
    fn of_strings(&self, unit: &[Candidate]) -> f64 {
        let mut all = Vec::new();
        for string in unit {
            let damping = self.damping(string);
            all.extend(self.frequencies(string).map(|(term, frequency)| (term, frequency / damping)));
        }
        all.compact().sort_by_key(|(term, _)| *term);
        let of = |same: &[(u16, f64)]| self.of_term(unit, same[0].0, same.iter().map(|it| it.1).sum(), 1.0);
        all.chunk_by(|x, y| x.0 == y.0).map(of).sum()
    }

    /// The position of the string with the highest score of its own. Ties do not depend on the order of the candidates.
    fn best_string(&self, unit: &[Candidate]) -> usize {
        // Floats without a sign are ordered like their bits.
        let rank = |it: &Candidate| {
            (self.of_string(it).to_bits(), Reverse((it.field, it.document.fingerprint, it.document.t)))
        };
        (0..unit.len()).max_by_key(|at| rank(&unit[*at])).unwrap_or(0)
    }

    /// The completions of a prefix get the lower half of its range, and the whole word gets the upper half.
    fn of_term(&self, unit: &[Candidate], term: u16, frequency: f64, damping: f64) -> f64 {
        let weight = self.term_weights[usize::from(term)];
        let score = weight * frequency / (frequency + damping);
        match self.search.terms[usize::from(term)].whole {
            None => score,
            Some(whole) if unit.iter().any(|it| self.contains(it, whole)) => score.midpoint(weight),
            Some(_) => score / 2.0,
        }
    }

    /// The terms of `string`, each with its occurrences times the weight of the field.
    fn frequencies(&self, string: &Candidate) -> impl Iterator<Item = (u16, f64)> {
        let (weight, _) = self.fields[usize::from(string.field)];
        self.candidates.counts_of(string).iter().map(move |(term, count)| (*term, weight * f64::from(*count)))
    }

    fn damping(&self, string: &Candidate) -> f64 {
        K1 * (1.0 - B) + self.fields[usize::from(string.field)].1 * f64::from(string.document.length)
    }

    fn contains(&self, string: &Candidate, term: u16) -> bool {
        self.candidates.counts_of(string).binary_search_by_key(&term, |(term, _)| *term).is_ok()
    }
}
