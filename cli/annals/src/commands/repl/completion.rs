//! Tab completion. Names from the database are fetched on each request, so they are always current.

use std::time::Duration;

use annals_client::{Client, Read, ReadLevel};
use annals_edn::is_name;

use super::command::COMMANDS;
use super::schema::Schema;
use super::tokens::{Class, Token, tokens};

/// How long Tab waits for the server before it offers only the built-in names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The built-in functions and aggregates, one per line. A test keeps it equal to docs/query-functions.md.
const FUNCTIONS: &str = include_str!("functions.txt");
const SECTIONS: &str = ":find :keys :syms :strs :with :in :where :order-by :limit :offset";
const CLAUSES: &str = "not-join or-join pull";

/// Where the candidates for a word come from, in addition to the built-in ones.
#[derive(Debug, PartialEq, Eq)]
enum Lookup {
    Nothing,
    Databases,
    Idents,
    Functions,
}

/// The offset of the word that `before` ends with, and the sorted words that can replace it.
pub async fn complete(
    client: &Client,
    database: Option<&str>,
    before: &str,
    after: &str,
) -> (usize, Vec<String>) {
    let (start, mut candidates, lookup) = built_in(before, after);
    let word = &before[start..];
    if let Ok(Ok(names)) = tokio::time::timeout(LOOKUP_TIMEOUT, fetch(client, database, &lookup, word)).await
    {
        candidates.extend(names);
    }
    candidates.retain(|candidate| candidate.starts_with(word));
    candidates.sort();
    candidates.dedup();
    (start, candidates)
}

fn built_in(before: &str, after: &str) -> (usize, Vec<String>, Lookup) {
    let mut previous: Vec<Token> = tokens(before).collect();
    let start = match previous
        .pop_if(|last| last.range.end == before.len() && !matches!(last.class, Class::Open(_)))
    {
        Some(Token { class: Class::Word, range }) => range.start,
        Some(_) => return (before.len(), Vec::new(), Lookup::Nothing),
        None => before.len(),
    };
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let previous = previous.last().map(|token| &before[token.range.clone()]);
    let (candidates, lookup) = match (previous, before[start..].chars().next()) {
        (None, _) => (COMMANDS.iter().map(|(name, ..)| (*name).to_owned()).collect(), Lookup::Nothing),
        (Some(r"\c"), _) => (Vec::new(), Lookup::Databases),
        (Some(r"\d"), _) => (Vec::new(), Lookup::Idents),
        (Some(r"\format"), _) => (words("table edn json ndjson csv"), Lookup::Nothing),
        (Some(r"\timing" | r"\history"), _) => (words("on off"), Lookup::Nothing),
        (Some(r"\explain"), _) => (words("analyze watch"), Lookup::Nothing),
        (_, Some(':')) => (words(SECTIONS), Lookup::Idents),
        (_, Some('?')) => (variables(&before[..start]).chain(variables(after)).collect(), Lookup::Nothing),
        (Some("("), _) => ([words(FUNCTIONS), words(CLAUSES)].concat(), Lookup::Functions),
        _ => (Vec::new(), Lookup::Nothing),
    };
    (start, candidates, lookup)
}

fn variables(text: &str) -> impl Iterator<Item = String> {
    tokens(text).map(move |token| &text[token.range]).filter(|word| word.starts_with('?')).map(str::to_owned)
}

async fn fetch(
    client: &Client,
    database: Option<&str>,
    lookup: &Lookup,
    word: &str,
) -> annals_client::Result<Vec<String>> {
    match (lookup, database) {
        (Lookup::Databases, _) => {
            let databases = client.with_read_level(ReadLevel::Session).databases_of_peers().await?;
            Ok(databases.into_iter().map(|database| database.name).collect())
        }
        (Lookup::Idents | Lookup::Functions, Some(database)) => {
            let (colon, prefix) = word.strip_prefix(':').map_or(("", word), |prefix| (":", prefix));
            let schema = Schema { client, database, read: Read::default() };
            let idents = schema.idents(prefix, *lookup == Lookup::Functions).await?;
            // The line editor prints candidates unescaped. Any other name could not be typed anyway.
            Ok(idents.iter().filter(|name| is_name(name)).map(|name| format!("{colon}{name}")).collect())
        }
        _ => Ok(Vec::new()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;

    #[test]
    fn the_context_selects_the_candidates() {
        let cases = [
            ("\\ti|", 0, Some(r"\timing"), Lookup::Nothing),
            ("\\c |", 3, None, Lookup::Databases),
            ("[:find ?é :wh|", 11, Some(":where"), Lookup::Idents),
            ("[:find ?n| :where [_ :a ?name]]", 7, Some("?name"), Lookup::Nothing),
            ("[:find (|", 8, Some("count-distinct"), Lookup::Functions),
            ("[:find ?e :where [?e :a \":wh|", 28, None, Lookup::Nothing),
        ];
        for (text, start, candidate, lookup) in cases {
            let (before, after) = text.split_once('|').unwrap();
            let (found, candidates, source) = built_in(before, after);
            assert_eq!((found, source), (start, lookup), "{text}");
            assert!(
                candidate.map_or(candidates.is_empty(), |word| candidates.iter().any(|c| c == word)),
                "{text}"
            );
        }
    }

    #[test]
    fn the_function_list_matches_the_manual() {
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let page = std::fs::read_to_string(package.join("../../docs/query-functions.md")).unwrap();
        let headings = ["| Function |", "| Aggregate |", "| Alias |"];
        let tables =
            page.split("\n\n").filter(|table| headings.iter().any(|first| table.starts_with(*first)));
        let first_cells = tables.flat_map(str::lines).filter_map(|row| row.split('|').nth(1));
        let names: BTreeSet<&str> = first_cells
            .flat_map(|cell| cell.split('`').skip(1).step_by(2))
            .filter_map(|signature| signature.trim_start_matches('(').split([' ', ')']).next())
            .collect();
        let expected: String = names.iter().map(|name| format!("{name}\n")).collect();
        if std::env::var_os("ANNALS_REGENERATE").is_some() {
            std::fs::write(package.join("src/commands/repl/functions.txt"), expected).unwrap();
        } else {
            assert_eq!(FUNCTIONS, expected, "run this test with ANNALS_REGENERATE=1");
        }
    }
}
