//! Reads and rewrites the JSON in files and cells, with the scanner of `annals-formats`.
//!
//! `null`, and an object without any value, mean "no value". A key that appears twice in one object is an error, since
//! one of its values would be lost. A number that a long or a double would change stays text, like a table cell.

use std::ops::Range;
use std::sync::Arc;

use annals_edn::{Edn, Error, Node, Span};
use annals_formats::json::{Open, Scanner, Style, Token, Tokens, to_string};

use crate::messages::{excerpt, malformed};
use crate::record::{Datum, Record};
use crate::spelling::is_kept_by_double;

/// Returns the replacement of a string, if it has one, given the keys that lead to the string.
type Change<'c> = &'c mut dyn FnMut(&[String], &str) -> Option<String>;

/// Parses one record; `None` for a blank line.
///
/// # Errors
/// For invalid JSON, a duplicate key, and a value that is not an object.
pub fn record(piece: &str) -> Result<Option<Record>, Error> {
    if piece.trim().is_empty() {
        return Ok(None);
    }
    match scan(piece, datum) {
        Ok(Some(Datum::Record(record))) => Ok(Some(record)),
        Ok(None) if piece.trim_start().starts_with('{') => Ok(Some(Record::new())),
        Ok(_) => Err(malformed("a record must be an object: {\"name\": value, …}")),
        Err((reason, at)) => Err(malformed(reason).at(place(piece, at))),
    }
}

/// Parses the JSON value in a table cell.
pub fn value(text: &str) -> Option<Datum> {
    scan(text, datum).ok().flatten()
}

/// The same, if it is an array.
pub fn list(text: &str) -> Option<Datum> {
    text.trim_start().starts_with('[').then(|| value(text)).flatten()
}

/// The reason and the offset of the first syntax error. What only the conversion of a record rejects does not count.
pub fn syntax_error(text: &str) -> Option<(String, usize)> {
    scan(text, Scanner::skip).err()
}

/// The string with which `text` begins, and the length of its literal.
pub fn leading_string(text: &str) -> Option<(String, usize)> {
    let mut scanner = Scanner::of_file(text);
    let Token::String(string) = scanner.token().ok()?.0 else { return None };
    Some((string.into_owned(), scanner.offset()))
}

/// The literal of a string.
pub fn quoted(text: &str) -> String {
    to_string(&Edn::string(text), Style::Untagged)
}

/// The keys of an object with the positions of their values; nothing for any other value.
pub fn members(text: &str, object: Range<usize>) -> Vec<(String, Range<usize>)> {
    if !text[object.clone()].trim_start().starts_with('{') {
        return Vec::new();
    }
    let member =
        |[key, value]: &[Range<usize>; 2]| Some((leading_string(&text[key.clone()])?.0, value.clone()));
    values(text, object).as_chunks().0.iter().filter_map(member).collect()
}

/// The positions of the items of an array, or of the keys and values of an object, up to the first invalid one.
pub fn values(text: &str, container: Range<usize>) -> Vec<Range<usize>> {
    let (mut rest, mut found) = (&text[container.clone()].trim_start()[1..], Vec::new());
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_ascii_whitespace() || c == ',' || c == ':');
        let Ok(value) = Scanner::of_file(rest).skip() else { return found };
        let start = container.end - rest.len();
        found.push(start..start + value.end);
        rest = &rest[value.end..];
    }
}

/// Copies a value without its whitespace, and applies `change` to its strings. Numbers keep their literals.
pub fn rewrite(text: &str, change: Change<'_>) -> Option<String> {
    scan(text, |scanner| copy(scanner, &mut Vec::new(), change)).ok()
}

/// Reads the only value of `text`. An error is a reason and an offset: the hints of the scanner are about requests.
fn scan<'a, T>(
    text: &'a str,
    read: impl FnOnce(&mut Scanner<'a>) -> Result<T, Error>,
) -> Result<T, (String, usize)> {
    let mut scanner = Scanner::of_file(text);
    read(&mut scanner).and_then(|value| scanner.finish().map(|()| value)).map_err(|error| {
        match error.message().strip_prefix("invalid JSON: ") {
            Some(reason) => (reason.to_owned(), scanner.offset()),
            // The last token was well-formed, but not acceptable.
            None => (error.message().to_owned(), scanner.offset() - 1),
        }
    })
}

fn datum(scanner: &mut Scanner<'_>) -> Result<Option<Datum>, Error> {
    Ok(Some(match scanner.token()?.0 {
        Token::Atom(Node::Bool(value)) => Datum::Bool(value),
        Token::Number(literal) => number(literal).ok_or_else(|| malformed("number out of range"))?,
        Token::String(text) => Datum::Text(text.into_owned()),
        Token::Array(mut open) => {
            let mut items = Vec::new();
            while scanner.has_next(&mut open)? {
                items.push(datum(scanner)?);
            }
            Datum::Many(items)
        }
        Token::Map(open) => return object(scanner, open),
        _ => return Ok(None),
    }))
}

/// `None` beyond the range of a double.
fn number(literal: &str) -> Option<Datum> {
    let is_whole = literal != "-0" && !literal.contains(['.', 'e', 'E']);
    if is_whole && let Ok(long) = literal.parse() {
        return Some(Datum::Long(long));
    }
    let double = literal.parse().ok().filter(|double: &f64| double.is_finite())?;
    Some(if !is_whole && is_kept_by_double(literal) {
        let has_zeros = literal.ends_with('0') && !literal.contains(['e', 'E']);
        Datum::Double(double, has_zeros.then(|| literal.into()))
    } else {
        Datum::Cell(literal.into())
    })
}

fn object(scanner: &mut Scanner<'_>, mut open: Open) -> Result<Option<Datum>, Error> {
    let mut record = Record::new();
    while scanner.has_next(&mut open)? {
        let key = scanner.key()?;
        record.push((Arc::from(key), datum(scanner)?.unwrap_or(Datum::Null)));
    }
    let mut keys: Vec<&str> = record.iter().map(|(key, _)| &**key).collect();
    keys.sort_unstable();
    if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(malformed(format!("the key {} appears twice in one object", excerpt(pair[0]))));
    }
    let is_empty = |datum: &Datum| match datum {
        Datum::Many(items) => items.iter().all(Option::is_none),
        other => *other == Datum::Null,
    };
    Ok((!record.iter().all(|(_, datum)| is_empty(datum))).then_some(Datum::Record(record)))
}

fn copy(scanner: &mut Scanner<'_>, keys: &mut Vec<String>, change: Change<'_>) -> Result<String, Error> {
    let mut parts = Vec::new();
    Ok(match scanner.token()?.0 {
        Token::Atom(Node::Bool(value)) => value.to_string(),
        Token::Number(literal) => literal.to_owned(),
        Token::String(text) => quoted(change(keys, &text).as_deref().unwrap_or(&text)),
        Token::Array(mut open) => {
            while scanner.has_next(&mut open)? {
                parts.push(copy(scanner, keys, change)?);
            }
            format!("[{}]", parts.join(","))
        }
        Token::Map(mut open) => {
            while scanner.has_next(&mut open)? {
                keys.push(scanner.key()?.into_owned());
                let value = copy(scanner, keys, change)?;
                parts.extend(keys.pop().map(|key| format!("{}:{value}", quoted(&key))));
            }
            format!("{{{}}}", parts.join(","))
        }
        _ => "null".to_owned(),
    })
}

/// The character at `offset`, or after it for a line break, or else the last one.
fn place(piece: &str, offset: usize) -> Span {
    let mut start = (offset + usize::from(matches!(piece.as_bytes().get(offset), Some(b'\n' | b'\r'))))
        .min(piece.len() - 1);
    while !piece.is_char_boundary(start) {
        start -= 1;
    }
    let end = start + piece[start..].chars().next().map_or(1, char::len_utf8);
    Span { start: u32::try_from(start).unwrap_or_default(), end: u32::try_from(end).unwrap_or_default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_records() {
        let found = record("{\"a\": [1, null, \"x\"], \"b\": null, \"c\": {\"d\": 1.5}}").unwrap().unwrap();
        let inner = Datum::Record(vec![("d".into(), Datum::Double(1.5, None))]);
        let many = Datum::Many(vec![Some(Datum::Long(1)), None, Some(Datum::Text("x".into()))]);
        assert_eq!(found, [("a".into(), many), ("b".into(), Datum::Null), ("c".into(), inner)]);
        assert_eq!(record("  ").unwrap(), None);
    }

    #[test]
    fn errors_point_at_the_place() {
        let error = record("{\"a\": 1,}").unwrap_err();
        assert_eq!((error.message(), error.span()), ("trailing comma", Some(Span { start: 8, end: 9 })));
        assert!(record("[1]").unwrap_err().message().contains("object"));
        let values = [
            "007",
            "1.e3",
            "nul",
            "-Infinity",
            "1e400",
            r#""\x""#,
            r#""\ud800x""#,
            "\"a",
            "1 2",
            "1,\"a\":2",
        ];
        let start = |value| record(&format!("{{\"a\":{value}}}")).unwrap_err().span().unwrap().start - 5;
        assert_eq!(values.map(start), [1, 2, 3, 1, 4, 2, 7, 2, 2, 7]);
    }

    #[test]
    fn only_nesting_is_limited_and_only_in_records() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(value(&nested(127)).is_some() && value(&nested(128)).is_none());
        assert!(value(&format!("[{}0.{}]", "null,".repeat(2_000_000), "1".repeat(20_000))).is_some());
        assert_eq!(syntax_error(&format!(r#"{{"\ud800": [1e400, {}]}}"#, nested(100_000))), None);
    }
}
