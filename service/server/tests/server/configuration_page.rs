//! Generates the key reference in docs/configuration.md from the definitions. `ANNALS_REGENERATE=1` rewrites it.

use std::fmt::Write;
use std::path::Path;

use annals_transport::settings::Kind;
use annals_transport::settings::definitions::{DefaultValue, Definition, Table};

const BEGIN: &str = "<!-- Generated from proto/transport/src/settings/definitions.rs. Do not edit. -->\n";
const END: &str = "\n<!-- End of the generated part. -->\n";

/// The heading of a column, and its cell for a key. A table omits the columns in which it has no cells.
type Column = (&'static str, fn(&Definition) -> Option<String>);

const COLUMNS: [Column; 5] = [
    ("Key", |key| Some(format!("`{}`", key.name))),
    ("Default", |key| Some(default_cell(key))),
    ("Unit", |key| key.unit.map(str::to_owned)),
    ("Description", |key| Some(key.description.to_owned())),
    ("When exceeded", |key| key.when_exceeded.map(str::to_owned)),
];

fn default_cell(key: &Definition) -> String {
    match (key.default, key.default_note) {
        (DefaultValue::Required, _) => "required".to_owned(),
        (DefaultValue::Unset, _) => "none".to_owned(),
        (DefaultValue::Toml(literal), None) => format!("`{literal}`"),
        (DefaultValue::Toml(literal), Some(note)) => format!("`{literal}` ({note})"),
    }
}

fn reference() -> String {
    let mut text = String::new();
    for kind in Kind::ALL {
        let title = match kind {
            Kind::Transactor => "Transactor",
            Kind::PeerServer => "Peer server",
            Kind::Profile => "Profile",
        };
        let _ = writeln!(text, "\n## {title}");
        kind.tables().iter().for_each(|table| write_table(&mut text, table));
    }
    text
}

fn write_table(text: &mut String, table: &Table) {
    let _ = match (table.name, table.is_array) {
        ("", _) => Ok(()),
        (name, false) => writeln!(text, "\n### `[{name}]`"),
        (name, true) => writeln!(text, "\n### `[[{name}]]`"),
    };
    if !table.description.is_empty() {
        let _ = writeln!(text, "\n{}", table.description);
    }
    let is_used = |(_, cell): &&Column| table.keys.iter().any(|key| cell(key).is_some());
    let columns: Vec<&Column> = COLUMNS.iter().filter(is_used).collect();
    let headings: Vec<&str> = columns.iter().map(|(heading, _)| *heading).collect();
    let _ = writeln!(text, "\n| {} |\n{}|", headings.join(" | "), "|---".repeat(columns.len()));
    for key in table.keys {
        let cells: Vec<String> = columns.iter().map(|(_, cell)| cell(key).unwrap_or_default()).collect();
        let _ = writeln!(text, "| {} |", cells.join(" | "));
    }
}

#[test]
fn the_page_is_current() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
    let page = std::fs::read_to_string(&file).expect("the page exists");
    let (before, rest) = page.split_once(BEGIN).expect("the page marks the start of the generated part");
    let (current, after) = rest.split_once(END).expect("the page marks the end of the generated part");
    let expected = reference();
    if std::env::var_os("ANNALS_REGENERATE").is_some() {
        std::fs::write(&file, [before, BEGIN, &expected, END, after].concat()).expect("the page is writable");
    } else {
        assert!(
            current == expected,
            "docs/configuration.md is out of date: run this test with ANNALS_REGENERATE=1"
        );
    }
}
