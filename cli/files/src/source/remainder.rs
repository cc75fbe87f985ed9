//! Rewrites rejected records for a second import. Entities that were already imported are referred to by id.

use std::collections::HashMap;
use std::ops::Range;

use annals_edn::{Edn, Node, read_one};

use super::{Format, Source};
use crate::json;
use crate::names::Header;
use crate::record::{ID, UNCHANGED};

/// The marker that precedes a file-local name, and whether it is kept when an id replaces the name.
type Mark = (&'static str, bool);

/// `"db/id": "e5"`
const JSON: &[Mark] = &[("\"db/id\"", true), ("\":db/id\"", true)];
/// `#annals/name "e5"`
const EDN: &[Mark] = &[("#annals/name", false)];

impl Source {
    /// Returns record `at` with the names in `ids` replaced by their ids. With `links_only`, only the entity's identity
    /// and its references by name are kept.
    #[must_use]
    pub fn remainder(&self, at: usize, ids: &HashMap<String, u64>, links_only: bool) -> String {
        let piece = self.piece(at).trim_end_matches('\r');
        if ids.is_empty() {
            return piece.to_owned();
        }
        if let Some(table) = &self.table {
            return table.rewrite(piece, |column, cell| {
                if Header::read(column).name == ID {
                    ids.get(cell.trim()).map_or_else(|| cell.to_owned(), u64::to_string)
                } else if links_only && names(cell, JSON).is_empty() {
                    UNCHANGED.to_owned()
                } else {
                    with_ids(cell, JSON, ids)
                }
            });
        }
        let links = match self.format {
            _ if !links_only => None,
            Format::Edn => links_of_map(piece),
            _ => links_of_object(piece),
        };
        let marks = if self.format == Format::Edn { EDN } else { JSON };
        with_ids(links.as_deref().unwrap_or(piece), marks, ids)
    }

    /// Rewrites each cell of a table row with `change`, which receives the column name and the cell. Null cells are
    /// unchanged. `None` if the source is not a table.
    pub(crate) fn rewrite(&self, row: &str, change: impl Fn(&str, &str) -> String) -> Option<String> {
        let is_null = |cell: &str| self.nulls.iter().any(|null| null == cell.trim());
        let table = self.table.as_ref()?;
        Some(table.rewrite(row, |column, cell| match is_null(cell) {
            true => cell.to_owned(),
            false => change(column, cell),
        }))
    }
}

fn links_of_map(piece: &str) -> Option<String> {
    let Node::Map(mut entries) = read_one(piece).ok()?.node else { return None };
    let is_id = |key: &Edn| key.as_keyword().is_some_and(|key| key.as_str() == ID);
    entries.retain(|(key, value)| is_id(key) || !names(&value.to_string(), EDN).is_empty());
    Some(Edn::map(entries).to_string())
}

fn links_of_object(piece: &str) -> Option<String> {
    let object = json::rewrite(piece, &mut |_, _| None)?;
    let link = |(key, value): (String, Range<usize>)| {
        let is_kept =
            key.strip_prefix(':').unwrap_or(&key) == ID || !names(&object[value.clone()], JSON).is_empty();
        is_kept.then(|| format!("{}:{}", json::quoted(&key), &object[value]))
    };
    let links: Vec<String> = json::members(&object, 0..object.len()).into_iter().filter_map(link).collect();
    Some(format!("{{{}}}", links.join(",")))
}

fn with_ids(text: &str, marks: &[Mark], ids: &HashMap<String, u64>) -> String {
    let mut text = text.to_owned();
    for (place, name) in names(&text, marks).into_iter().rev() {
        if let Some(id) = ids.get(&name) {
            text.replace_range(place, &id.to_string());
        }
    }
    text
}

/// The file-local names in `text`, in order, each with the range that an id would replace.
fn names(text: &str, marks: &[Mark]) -> Vec<(Range<usize>, String)> {
    let mut found = Vec::new();
    for (mark, stays) in marks {
        for (at, _) in text.match_indices(*mark) {
            let behind = text[at + mark.len()..].trim_start_matches(|c: char| c.is_whitespace() || c == ':');
            let start = text.len() - behind.len();
            if let Some((name, length)) = json::leading_string(behind) {
                let begin = if *stays { start } else { at };
                found.push((begin..start + length, name));
            }
        }
    }
    found.sort_by_key(|(place, _)| place.start);
    found
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::Reading;

    fn remainder(name: &str, text: &str, links_only: bool) -> String {
        let source =
            Source::read(Path::new(name), Vec::<u8>::from(text).into(), &Reading::default()).unwrap();
        let ids = HashMap::from([("a".to_owned(), 7)]);
        source.remainder(0, &ids, links_only)
    }

    #[test]
    fn names_of_what_is_there_are_ids() {
        let cases = [
            (
                "a.json",
                r#"{"db/id": "a", "x/n": 1.50, "x/to": [{"db/id":"b"}, {"db/id" : "a"}], "x/s": "\"db/id\":\"a\""}"#,
                r#"{"db/id": 7, "x/n": 1.50, "x/to": [{"db/id":"b"}, {"db/id" : 7}], "x/s": "\"db/id\":\"a\""}"#,
                r#"{"db/id":7,"x/to":[{"db/id":"b"},{"db/id":7}]}"#,
            ),
            (
                "a.edn",
                r#"{:db/id #annals/name "a", :x/n 1.50 :x/to #annals/name "b"}"#,
                r#"{:db/id 7, :x/n 1.50 :x/to #annals/name "b"}"#,
                r#"{:db/id 7 :x/to #annals/name "b"}"#,
            ),
            (
                "a.csv",
                "db/id,n,to,s\na,1.50,\"{\"\"db/id\"\":\"\"b\"\"}\",a\n",
                "7,1.50,\"{\"\"db/id\"\":\"\"b\"\"}\",a",
                "7,#annals/unchanged,\"{\"\"db/id\"\":\"\"b\"\"}\",#annals/unchanged",
            ),
        ];
        for (name, text, whole, links) in cases {
            assert_eq!(remainder(name, text, false), whole);
            assert_eq!(remainder(name, text, true), links);
        }
    }
}
