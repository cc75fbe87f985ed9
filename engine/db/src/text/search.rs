//! A parsed search: its terms, and the condition on them that a string must meet.

use std::ops::Range;

use rustc_hash::FxHashSet;

use super::words::{each_word, is_punctuated, key, stem};

/// A language whose inflections a search ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Language {
    /// The Snowball stemmer for English.
    English,
}

/// What to search for.
#[derive(Clone, Debug)]
pub struct Search {
    /// distinct, in order of appearance
    pub(crate) terms: Vec<Term>,
    pub(super) root: Node,
    pub(crate) limit: Option<usize>,
    /// the condition applies to all strings of an entity together
    pub(crate) is_per_entity: bool,
}

/// A set of words that counts as one in scores.
#[derive(Clone, Debug)]
pub(crate) struct Term {
    pub(crate) word: String,
    pub(super) expansion: Expansion,
    /// the stem of `word`, and the number of its bytes that all words with that stem begin with
    stem: Option<(String, usize)>,
    /// the sum of the boosts with which it occurs; zero if it is only excluded
    pub(crate) weight: f64,
    /// for a prefix, the term of the same word without completions
    pub(super) whole: Option<u16>,
}

/// The other words that a term stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expansion {
    None,
    Prefix,
    OneEdit,
}

/// A condition on a string.
#[derive(Clone, Debug)]
pub(super) enum Node {
    Phrase(Phrase),
    /// all required clauses or, without any, one that is optional; and none that is excluded
    Group(Vec<(Occurrence, Node)>),
}

/// Consecutive words of one string.
#[derive(Clone, Debug, Default)]
pub(super) struct Phrase {
    /// distinguishes it within its search
    pub(super) number: usize,
    /// indexes of terms; never empty
    pub(super) terms: Vec<u16>,
    /// for each, whether it touches the word before it, so that no punctuation may be between them
    pub(super) attached: Vec<bool>,
}

/// The role of a clause in its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occurrence {
    Optional,
    Required,
    Excluded,
}

/// Whether a string matches. Without the order of its words, that can be unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outcome {
    No,
    Unknown,
    Yes,
}

impl Search {
    /// Restricts the result to the best `limit` matches.
    #[must_use]
    pub fn with_limit(self, limit: usize) -> Search {
        Search { limit: Some(limit), ..self }
    }

    /// The maximum number of matches in the result.
    #[must_use]
    pub fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// Whether `text` matches. O(words of the text · words of the search).
    #[must_use]
    pub fn matches(&self, text: &str) -> bool {
        let found = self.locate(text);
        self.root.outcome(&|phrase| found.starts(phrase).next().is_some().into()) == Outcome::Yes
    }

    /// Whether `texts` match as the strings of one entity.
    pub(crate) fn matches_together<'t>(&self, texts: impl IntoIterator<Item = &'t str>) -> bool {
        let mut present = FxHashSet::default();
        for found in texts.into_iter().map(|text| self.locate(text)) {
            self.root.each_phrase(true, &mut |phrase| {
                present.extend(found.starts(phrase).next().map(|_| phrase.number))
            });
        }
        self.root.outcome(&|phrase| present.contains(&phrase.number).into()) == Outcome::Yes
    }

    /// Whether a phrase of several words is searched for.
    pub(crate) fn has_phrase(&self) -> bool {
        let mut found = false;
        self.root.each_phrase(false, &mut |phrase| found |= phrase.terms.len() > 1);
        found
    }

    /// Whether `text` contains any term, wanted or excluded.
    pub(crate) fn has_term(&self, text: &str) -> bool {
        self.locate(text).terms.iter().any(|words| !words.is_empty())
    }

    /// The byte ranges of the words and phrases in `text` that are searched for, ascending and without overlaps. The
    /// text need not match as a whole.
    #[must_use]
    pub fn positions(&self, text: &str) -> Vec<Range<usize>> {
        let found = self.locate(text);
        // For each word, the end of the longest phrase that starts at it.
        let mut ends = vec![0; found.spans.len()];
        self.root.each_phrase(false, &mut |phrase| {
            for first in found.starts(phrase) {
                ends[first] = ends[first].max(found.spans[first + phrase.terms.len() - 1].end);
            }
        });
        let mut ranges: Vec<Range<usize>> = Vec::new();
        for (span, end) in found.spans.iter().zip(ends).filter(|(_, end)| *end > 0) {
            match ranges.last_mut() {
                Some(last) if span.start <= last.end => last.end = last.end.max(end),
                _ => ranges.push(span.start..end),
            }
        }
        ranges
    }

    /// Whether a string matches, given only which terms it contains.
    pub(crate) fn outcome(&self, contains: &impl Fn(u16) -> bool) -> Outcome {
        self.root.outcome(&|phrase| match &phrase.terms[..] {
            [term] => contains(*term).into(),
            terms => Outcome::from(terms.iter().all(|term| contains(*term))).min(Outcome::Unknown),
        })
    }

    /// Estimates the number of matches from the number of strings that contain each term.
    pub(crate) fn estimate(&self, texts: &[u64]) -> u64 {
        self.root.estimate(texts)
    }

    /// Whether a string that contains only `term` can affect the result.
    pub(crate) fn is_relevant(&self, term: &Term) -> bool {
        term.weight > 0.0 || self.is_per_entity
    }

    /// The read-set keys of the words without which a string cannot affect the result; `None` if they are unknown.
    pub(crate) fn keys(&self) -> Option<Vec<u64>> {
        let of =
            |term: &Term| (term.expansion == Expansion::None).then(|| key(&term.word, term.stem.is_some()));
        self.terms.iter().filter(|term| self.is_relevant(term)).map(of).collect()
    }

    fn locate<'t>(&self, text: &'t str) -> Locations<'t> {
        let mut found = Locations { text, spans: Vec::new(), terms: vec![Vec::new(); self.terms.len()] };
        each_word(text, &mut |word, span| {
            let matching = self.terms.iter().zip(&mut found.terms).filter(|(term, _)| term.includes(word));
            matching.for_each(|(_, positions)| positions.push(found.spans.len()));
            found.spans.push(span);
        });
        found
    }
}

/// Where the terms of a search occur in a string.
struct Locations<'t> {
    text: &'t str,
    /// the bytes of each word of the text
    spans: Vec<Range<usize>>,
    /// for each term, the numbers of its words, ascending
    terms: Vec<Vec<usize>>,
}

impl Locations<'_> {
    /// The words at which `phrase` starts.
    fn starts(&self, phrase: &Phrase) -> impl Iterator<Item = usize> {
        let gap = move |word: usize| self.text.get(self.spans[word - 1].end..self.spans[word].start);
        let is_at = move |at: usize, word: usize| {
            self.terms[usize::from(phrase.terms[at])].binary_search(&word).is_ok()
                && !(phrase.attached[at] && gap(word).is_some_and(is_punctuated))
        };
        let starts = self.terms[usize::from(phrase.terms[0])].iter().copied();
        starts.filter(move |first| (1..phrase.terms.len()).all(|at| is_at(at, first + at)))
    }
}

impl Term {
    pub(super) fn new(word: String, expansion: Expansion, language: Option<Language>) -> Term {
        let stem = language.map(|_| stem(&word).into_owned()).map(|stem| {
            let common = word.char_indices().zip(stem_prefix(&stem).chars()).take_while(|((_, x), y)| x == y);
            let shared = common.last().map_or(0, |((at, c), _)| at + c.len_utf8());
            (stem, shared)
        });
        Term { word, expansion, stem, weight: 0.0, whole: None }
    }

    /// Whether both stand for the same words.
    pub(super) fn is_same(&self, other: &Term) -> bool {
        let is_inflection = self.stem.is_some() && self.expansion == Expansion::None;
        (self.expansion, &self.stem) == (other.expansion, &other.stem)
            && (is_inflection || self.word == other.word)
    }

    /// What all of its words begin with; `None` if it has only one.
    pub(crate) fn prefix(&self) -> Option<&str> {
        match (self.expansion, &self.stem) {
            (Expansion::OneEdit, _) => Some(""),
            (_, Some((_, shared))) => Some(&self.word[..*shared]),
            (Expansion::Prefix, None) => Some(&self.word),
            (Expansion::None, None) => None,
        }
    }

    /// Whether `word` is one of its words.
    pub(crate) fn includes(&self, word: &str) -> bool {
        let has_stem =
            |(own, shared): &(String, usize)| word.starts_with(&self.word[..*shared]) && stem(word) == *own;
        let is_written = match self.expansion {
            Expansion::None => word == self.word,
            Expansion::Prefix => word.starts_with(&self.word),
            Expansion::OneEdit => is_within_one_edit(word, &self.word),
        };
        is_written || self.stem.as_ref().is_some_and(has_stem)
    }
}

/// What all English words with this stem begin with. The stemmer removes endings, but can write the last letter itself,
/// as in `hope` (hoping), `happi` (happy), `sky` (skies) and `sensibl` (sensibility), and two in `die` (dying).
pub(super) fn stem_prefix(stem: &str) -> &str {
    let two = stem
        .strip_suffix("ie")
        .filter(|rest| rest.len() == 1)
        .or_else(|| stem.strip_suffix("ble").map(|_| &stem[..stem.len() - 2]));
    two.or_else(|| stem.strip_suffix(['e', 'i', 'l', 'y'])).unwrap_or(stem)
}

/// Whether inserting, deleting or replacing at most one character, or swapping two adjacent ones, makes both equal.
fn is_within_one_edit(x: &str, y: &str) -> bool {
    if x.len().abs_diff(y.len()) > 4 {
        return false;
    }
    let same: usize = x.chars().zip(y.chars()).take_while(|(x, y)| x == y).map(|(c, _)| c.len_utf8()).sum();
    let (x, y) = (&x[same..], &y[same..]);
    let (mut x_rest, mut y_rest) = (x.chars(), y.chars());
    let (x_first, y_first) = (x_rest.next(), y_rest.next());
    x_rest.as_str() == y
        || y_rest.as_str() == x
        || x_rest.as_str() == y_rest.as_str()
        || (x_rest.next() == y_first && y_rest.next() == x_first && x_rest.as_str() == y_rest.as_str())
}

impl Node {
    fn outcome(&self, of_phrase: &impl Fn(&Phrase) -> Outcome) -> Outcome {
        let clauses = match self {
            Node::Phrase(phrase) => return of_phrase(phrase),
            Node::Group(clauses) => clauses,
        };
        let (mut all, mut any) = (Outcome::Yes, Outcome::No);
        for (occurrence, node) in clauses {
            match occurrence {
                Occurrence::Optional if any == Outcome::Yes => {}
                Occurrence::Optional => any = any.max(node.outcome(of_phrase)),
                Occurrence::Required => (all, any) = (all.min(node.outcome(of_phrase)), Outcome::Yes),
                Occurrence::Excluded => all = all.min(node.outcome(of_phrase).negated()),
            }
        }
        all.min(any)
    }

    fn each_phrase(&self, with_excluded: bool, visit: &mut dyn FnMut(&Phrase)) {
        match self {
            Node::Phrase(phrase) => visit(phrase),
            Node::Group(clauses) => {
                let wanted = clauses
                    .iter()
                    .filter(|(occurrence, _)| with_excluded || *occurrence != Occurrence::Excluded);
                wanted.for_each(|(_, node)| node.each_phrase(with_excluded, visit));
            }
        }
    }

    fn estimate(&self, texts: &[u64]) -> u64 {
        match self {
            Node::Phrase(phrase) => {
                phrase.terms.iter().map(|term| texts[usize::from(*term)]).min().unwrap_or(0)
            }
            Node::Group(clauses) => {
                let of = |wanted| {
                    let nodes = clauses.iter().filter(move |(occurrence, _)| *occurrence == wanted);
                    nodes.map(|(_, node)| node.estimate(texts))
                };
                of(Occurrence::Required).min().unwrap_or_else(|| of(Occurrence::Optional).sum())
            }
        }
    }
}

impl Outcome {
    fn negated(self) -> Outcome {
        match self {
            Outcome::No => Outcome::Yes,
            Outcome::Unknown => Outcome::Unknown,
            Outcome::Yes => Outcome::No,
        }
    }
}

impl From<bool> for Outcome {
    fn from(matches: bool) -> Outcome {
        if matches { Outcome::Yes } else { Outcome::No }
    }
}
