//! Finds the records inside a JSON document, such as the array in `{"count": 2, "results": [{…}, {…}]}`.
//!
//! A path is a sequence of keys separated by dots; `.` is the document itself. Values are skipped without being built,
//! so memory is proportional to the number of records rather than to their size.

use std::collections::BTreeSet;
use std::ops::Range;

use annals_edn::Error;

use super::lines::Lines;
use crate::json::{members, syntax_error, values};
use crate::messages::{excerpt, malformed};
use crate::names::Header;

/// How many levels of objects are searched for arrays of records.
const MAX_DEPTH: usize = 6;
/// The number of keys or paths that a message lists.
const LISTED: usize = 10;

/// The position of each record at `path` in `documents`. Adds the keys outside the path to `notes`.
///
/// # Errors
/// For invalid JSON, and for a document without that path.
pub fn select(
    text: &str,
    documents: &[Range<usize>],
    path: &str,
    notes: &mut Vec<String>,
) -> Result<Vec<Range<usize>>, Error> {
    let path = path.strip_prefix('.').unwrap_or(path);
    if path.is_empty() {
        return Ok(documents.to_vec());
    }
    let (mut records, mut skipped) = (Vec::new(), BTreeSet::new());
    for document in documents.iter().filter(|document| !text[(*document).clone()].trim().is_empty()) {
        let line = || Lines { text, rows: None }.at(document.start);
        if let Some((reason, at)) = syntax_error(&text[document.clone()]) {
            let line = line() + text[document.clone()].bytes().take(at).filter(|byte| *byte == b'\n').count();
            return Err(malformed(format!("invalid JSON in line {line}: {reason}")));
        }
        let Some(value) = descend(text, document.clone(), path, &mut skipped) else {
            let error = malformed(format!(
                "the document in line {} must contain the key {path:?} exactly once",
                line()
            ));
            let keys = members(text, document.clone()).into_iter().map(|(key, _)| key).collect();
            let paths = Some(candidates(text, document.clone(), MAX_DEPTH)).filter(|paths| !paths.is_empty());
            return Err(error.hint(format!("specify --records with one of {}", list(&paths.unwrap_or(keys)))));
        };
        match text[value.clone()].starts_with('[') {
            true => records.extend(values(text, value)),
            false => records.push(value),
        }
    }
    if !skipped.is_empty() {
        let keys = list(&Vec::from_iter(skipped));
        notes.push(format!("skipped the keys outside {}: {keys}", excerpt(path)));
    }
    Ok(records)
}

/// Fails if the only record of a file may be a wrapper around the records.
///
/// # Errors
/// If `document` contains an array of objects under a key that is not an attribute name.
pub fn check_is_record(text: &str, document: Range<usize>) -> Result<(), Error> {
    let paths = candidates(text, document, MAX_DEPTH);
    let Some(first) = paths.first() else { return Ok(()) };
    let message = format!("the file is one JSON object, and its records may be under {}", list(&paths));
    let hint =
        format!("--records {first:?} imports those records, --records . imports the object as one record");
    Err(malformed(message).hint(hint))
}

/// The value at `path`. A key may itself contain dots; the longest key that matches is taken.
fn descend(
    text: &str,
    mut value: Range<usize>,
    path: &str,
    skipped: &mut BTreeSet<String>,
) -> Option<Range<usize>> {
    let mut done = 0;
    while done <= path.len() {
        let matches = |key: &str| {
            path[done..].strip_prefix(key).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let mut members = members(text, value);
        let found =
            (0..members.len()).filter(|at| matches(&members[*at].0)).max_by_key(|at| members[*at].0.len());
        let (key, inner) = members.swap_remove(found?);
        if members.iter().any(|(other, _)| *other == key) {
            return None;
        }
        skipped.extend(members.iter().map(|(other, _)| format!("{}{other}", &path[..done])));
        (value, done) = (inner, done + key.len() + 1);
    }
    Some(value)
}

/// The paths of the arrays of objects in `object`.
fn candidates(text: &str, object: Range<usize>, depth: usize) -> Vec<String> {
    let mut paths = Vec::new();
    for (key, value) in members(text, object).into_iter().filter(|(key, _)| !Header::read(key).is_attribute())
    {
        if text[value.clone()].strip_prefix('[').is_some_and(|items| items.trim_start().starts_with('{')) {
            paths.push(key);
        } else if depth > 1 {
            paths.extend(candidates(text, value, depth - 1).iter().map(|path| format!("{key}.{path}")));
        }
    }
    paths
}

fn list(names: &[String]) -> String {
    let listed: Vec<String> = names.iter().take(LISTED).map(|name| excerpt(name)).collect();
    match names.len().saturating_sub(LISTED) {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}
