//! Kernels on strings.

use annals_db::{Column, TextColumn, Value};
use annals_edn::instant;
use memchr::memmem;

use super::TypedOperand::{self, Const, Stored};
use crate::batches::text_places::test_by_place;
use crate::functions::regexes;
use crate::values::datum::Datum;

/// Larger output is produced row by row, where the limits are checked as it grows.
const MOST_BYTES: usize = 1 << 20;

/// A function of a string and of `more` arguments, which must be constants.
pub(super) fn eval(function: &str, texts: &TextColumn, more: &[TypedOperand<'_>]) -> Option<Column> {
    let each = (0..texts.len()).map(|row| texts.get(row));
    let position = |operand: &TypedOperand<'_>| match operand {
        Const(Datum::Value(Value::Long(position))) => usize::try_from(*position).ok(),
        _ => None,
    };
    match (function, more) {
        (_, [Const(Datum::Value(Value::String(part)))]) => {
            holding(function, texts, part.as_bytes()).map(Column::Boolean)
        }
        ("subs", [start]) => made(each.map(|text| Some(split(text, position(start)?)?.1))),
        ("subs", [start, end]) => {
            let (start, end) = (position(start)?, position(end)?);
            made(each.map(|text| Some(split(split(text, end)?.0, start)?.1)))
        }
        ("parse-long", []) => each.map(|text| text.parse().ok()).collect::<Option<_>>().map(Column::Long),
        ("clojure.string/lower-case", []) => made(each.map(|text| Some(text.to_lowercase()))),
        ("clojure.string/upper-case", []) => made(each.map(|text| Some(text.to_uppercase()))),
        _ => None,
    }
}

/// Whether a regular expression matches each string, which is faster than extracting the match.
pub(super) fn matching(function: &str, pattern: &Datum, texts: &TextColumn) -> Option<Vec<bool>> {
    let whole = match function {
        "re-find" => false,
        "re-matches" => true,
        _ => return None,
    };
    let pattern = regexes::pattern(function, pattern).ok()?;
    regexes::compiled(pattern, whole, |regex| test_by_place(texts, |row| regex.is_match(texts.get(row)))).ok()
}

/// `=` between a string or keyword column and a constant of the same type.
pub(super) fn equal(x: TypedOperand<'_>, y: TypedOperand<'_>) -> Option<Vec<bool>> {
    let (texts, one) = match (x, y) {
        (Stored(Column::String(texts)), Const(Datum::Value(Value::String(one)))) => (texts, &**one),
        (Stored(Column::Keyword(texts)), Const(Datum::Value(Value::Keyword(one)))) => {
            return Some(test_by_place(texts, |row| texts.bytes(row) == one.as_str().as_bytes()));
        }
        (Const(_), Stored(_)) => return equal(y, x),
        _ => return None,
    };
    Some((0..texts.len()).map(|row| texts.bytes(row) == one.as_bytes()).collect())
}

/// `str`
pub(super) fn of_instants(instants: &[i64]) -> Option<Column> {
    let (mut texts, mut text) = (TextColumn::default(), String::new());
    for ms in instants {
        text.clear();
        instant::write(&mut text, *ms).ok()?;
        texts.push(&text);
    }
    Some(Column::String(texts))
}

fn holding(function: &str, texts: &TextColumn, part: &[u8]) -> Option<Vec<bool>> {
    let each = (0..texts.len()).map(|row| texts.bytes(row));
    Some(match function {
        "clojure.string/starts-with?" => each.map(|text| text.starts_with(part)).collect(),
        "clojure.string/ends-with?" => each.map(|text| text.ends_with(part)).collect(),
        "clojure.string/includes?" => {
            let finder = memmem::Finder::new(part);
            each.map(|text| finder.find(text).is_some()).collect()
        }
        _ => return None,
    })
}

/// Splits `text` after `characters` characters.
#[inline]
fn split(text: &str, characters: usize) -> Option<(&str, &str)> {
    if text.as_bytes().get(..characters)?.is_ascii() {
        return text.split_at_checked(characters);
    }
    text.split_at_checked(text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(characters)?)
}

fn made(answers: impl Iterator<Item = Option<impl AsRef<str>>>) -> Option<Column> {
    let mut texts = TextColumn::default();
    for answer in answers {
        texts.push(answer?.as_ref());
        if texts.own_bytes() > MOST_BYTES {
            return None;
        }
    }
    Some(Column::String(texts))
}
