//! Restores the digits of JSON numbers from the source text.
//!
//! The JSON parser converts every number that is not a 64-bit integer to a nearby double. This module reads those
//! numbers again: as the nearest double if that keeps all digits, and otherwise as text, like a table cell.

use std::ops::Range;

use crate::record::Datum;
use crate::spelling::is_kept_by_double;

/// Corrects the numbers of `datum`, which was parsed from `json`.
pub fn restore(json: &str, mut datum: Datum) -> Datum {
    if has_double(&datum) {
        replace(&mut datum, &mut literals(json).map(|range| &json[range]));
    }
    datum
}

/// `rewritten`, with its numbers spelled as in `original`, which has the same numbers in the same order.
pub fn respell(original: &str, rewritten: &str) -> String {
    let (mut text, mut end) = (String::new(), 0);
    for (old, new) in literals(original).zip(literals(rewritten)) {
        text.extend([&rewritten[end..new.start], &original[old]]);
        end = new.end;
    }
    text + &rewritten[end..]
}

fn has_double(datum: &Datum) -> bool {
    match datum {
        Datum::Many(items) => items.iter().flatten().any(has_double),
        Datum::Record(record) => record.iter().any(|(_, datum)| has_double(datum)),
        other => matches!(other, Datum::Double(_)),
    }
}

fn replace<'a>(datum: &mut Datum, literals: &mut impl Iterator<Item = &'a str>) {
    match datum {
        Datum::Many(items) => items.iter_mut().flatten().for_each(|item| replace(item, literals)),
        Datum::Record(record) => record.iter_mut().for_each(|(_, datum)| replace(datum, literals)),
        Datum::Text(_) | Datum::Bool(_) => {}
        Datum::Long(_) | Datum::Cell(_) => {
            literals.next();
        }
        Datum::Double(parsed) => {
            let Some(literal) = literals.next() else { return };
            let is_whole = !literal.contains(['.', 'e', 'E']) && *parsed != 0.0;
            *datum = match literal.parse() {
                Ok(double) if !is_whole && is_kept_by_double(literal) => Datum::Double(double),
                _ => Datum::Cell(literal.to_owned()),
            };
        }
    }
}

/// The position of each number in valid JSON.
fn literals(json: &str) -> impl Iterator<Item = Range<usize>> {
    let (bytes, mut at, mut in_string) = (json.as_bytes(), 0, false);
    std::iter::from_fn(move || {
        loop {
            match *bytes.get(at)? {
                b'"' => in_string = !in_string,
                b'\\' => at += 1,
                b'-' | b'0'..=b'9' if !in_string => break,
                _ => {}
            }
            at += 1;
        }
        let start = at;
        at += bytes[at..].iter().take_while(|byte| byte.is_ascii_digit() || b"+-.eE".contains(byte)).count();
        Some(start..at)
    })
}
