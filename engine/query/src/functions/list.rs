//! Generates docs/query-functions.md from `list_introduction.md` and the function tables. `ANNALS_REGENERATE=1`
//! rewrites the page.

use std::path::Path;

use super::names::{AGGREGATES, SPECIAL};
use super::scalar::{ALIASES, TABLE};

const INTRODUCTION: &str = include_str!("list_introduction.md");

fn arguments((least, most): (usize, usize)) -> String {
    match most {
        usize::MAX => format!("{least} or more"),
        _ if least == most => least.to_string(),
        _ => format!("{least} to {most}"),
    }
}

fn page() -> String {
    let special = SPECIAL.iter().map(|(name, _, arity)| (*name, *arity));
    let mut all: Vec<_> = special.chain(TABLE.iter().map(|entry| (entry.name, entry.arity))).collect();
    all.sort_unstable();
    let mut page = format!("{INTRODUCTION}\n| function | arguments | aliases |\n|---|---|---|\n");
    for (name, arity) in all {
        let others = ALIASES.iter().filter(|(_, meant)| *meant == name);
        let others: Vec<String> = others.map(|(alias, _)| format!("`{alias}`")).collect();
        page.push_str(&format!("| `{name}` | {} | {} |\n", arguments(arity), others.join(" ")));
    }
    let aggregates: Vec<String> = AGGREGATES.iter().map(|name| format!("`{name}`")).collect();
    page.push_str(&format!(
        "\n## Aggregates\n\nThese aggregates apply to a variable in `:find`:\n{}.\n`min`, `max` and `rand` accept a \
         count before the variable, and `sample` requires one.\n",
        aggregates.join(", ")
    ));
    page
}

#[test]
fn the_list_of_functions_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/query-functions.md");
    if std::env::var_os("ANNALS_REGENERATE").is_some() {
        std::fs::write(&file, page()).expect("the list can be written");
    }
    let found = std::fs::read_to_string(&file).expect("the list is committed");
    assert!(
        found == page(),
        "docs/query-functions.md is out of date: run this test with ANNALS_REGENERATE=1"
    );
}
