//! Recognizes names that are probably misspellings of each other.

use rustc_hash::FxHashMap;

use crate::syntax::ast::{Var, VarId};

/// Shorter names differ by one letter on purpose.
const MIN_LETTERS: usize = 4;
/// Longer names are compared only as they are, because the index of a name takes quadratic space.
const MAX_LETTERS: usize = 64;

/// An index of variables by name. Two names that differ by one edit are equal once each has lost at most one letter.
pub(super) struct Spellings(FxHashMap<Vec<char>, Vec<VarId>>);

impl Spellings {
    pub(super) fn new(vars: &[Var]) -> Spellings {
        let mut index: FxHashMap<Vec<char>, Vec<VarId>> = FxHashMap::default();
        for (var, number) in vars.iter().zip(0..) {
            keys(var.name.as_str()).for_each(|key| index.entry(key).or_default().push(VarId(number)));
        }
        Spellings(index)
    }

    /// The variables that may have this name or a misspelling of it, with repetitions.
    pub(super) fn near(&self, name: &str) -> impl Iterator<Item = VarId> {
        keys(name).filter_map(|key| self.0.get(&key)).flatten().copied()
    }
}

/// The letters of `name`, and the same without each one.
fn keys(name: &str) -> impl Iterator<Item = Vec<char>> + use<> {
    let all = letters(name);
    let is_edited = (MIN_LETTERS..=MAX_LETTERS).contains(&all.len());
    let positions = (0..all.len()).filter(|at| is_edited && all[*at].is_alphabetic());
    let shortened = Vec::from_iter(positions.map(|at| [&all[..at], &all[at + 1..]].concat()));
    std::iter::once(all).chain(shortened)
}

/// A name without its case and its separators.
fn letters(name: &str) -> Vec<char> {
    name.chars().filter(|c| !matches!(c, '-' | '_' | '?')).flat_map(char::to_lowercase).collect()
}

/// Whether two names differ only in case and separators, or by one edit of a letter. Edits that usually tell two names
/// apart do not count: those of the first letter (`aname`, `bname`), and replacing the last one (`line-a`, `line-b`).
pub(super) fn is_typo(x: &str, y: &str) -> bool {
    if x == y || x.len().abs_diff(y.len()) > 3 {
        return false;
    }
    let (x, y) = (letters(x), letters(y));
    let start = x.iter().zip(&y).take_while(|(x, y)| x == y).count();
    let end = x[start..].iter().rev().zip(y[start..].iter().rev()).take_while(|(x, y)| x == y).count();
    let (left, right) = (&x[start..x.len() - end], &y[start..y.len() - end]);
    let is_edit = match (left, right) {
        ([], []) => true,
        ([], [_]) | ([_], []) => start > 0,
        ([_], [_]) => start > 0 && end > 0,
        ([a, b], [c, d]) => (a, b) == (d, c),
        _ => false,
    };
    is_edit && x.len().max(y.len()) >= MIN_LETTERS && left.iter().chain(right).all(|c| c.is_alphabetic())
}
