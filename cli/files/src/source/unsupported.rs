//! Recognizes text formats that cannot be imported, and that would otherwise be read as a table of one column.

use annals_edn::Error;

use crate::messages::malformed;
use crate::text::FROM_SQL_DUMP;

/// The number of lines that are examined.
const SAMPLE_LINES: usize = 20;
/// How SQL dumps begin, in lower case.
const SQL_OPENINGS: [&str; 10] = [
    "create table ",
    "create database ",
    "create schema ",
    "drop table ",
    "insert into ",
    "begin;",
    "begin transaction;",
    "start transaction;",
    "pragma foreign_keys",
    "\\restrict ",
];
/// The titles that dump programs write in a comment, in lower case.
const SQL_TITLES: [&str; 4] = ["-- postgresql database", "-- mysql dump", "-- mariadb dump", "-- phpmyadmin"];

/// Rejects SQL, TOML and YAML, by the file's `extension` or else by its first lines.
pub fn check(extension: &str, text: &str) -> Result<(), Error> {
    let kind = match extension {
        "csv" | "tsv" | "tab" | "psv" => return Ok(()),
        "sql" | "toml" | "yaml" | "yml" => extension,
        _ => kind_of(text),
    };
    let (what, hint) = match kind {
        "sql" => ("a SQL dump", FROM_SQL_DUMP),
        "toml" => ("TOML", "convert it to JSON, for example with yq -p toml -o json"),
        "yaml" | "yml" => ("YAML", "convert it to JSON, for example with yq -o json"),
        _ => return Ok(()),
    };
    Err(malformed(format!("the file is {what}, which cannot be imported"))
        .hint(format!("{hint}; --format csv reads it as a table")))
}

/// The usual extension of such a text, or an empty string.
fn kind_of(text: &str) -> &'static str {
    let lines = text
        .split(['\n', '\r'])
        .filter(|line| !line.trim().is_empty() && !line.trim_start().starts_with('#'));
    let lines: Vec<&str> = lines.take(SAMPLE_LINES).collect();
    let starts = |line: &str, openings: &[&str]| {
        openings
            .iter()
            .any(|open| line.get(..open.len()).is_some_and(|start| start.eq_ignore_ascii_case(open)))
    };
    let statement = lines.iter().find(|line| !line.starts_with("--") && !line.starts_with("/*"));
    let all_are = |is_entry: fn(&str) -> bool, others: &[char]| {
        lines.iter().any(|line| is_entry(line))
            && lines.iter().all(|line| is_entry(line) || line.starts_with(others))
    };
    match () {
        () if lines.iter().any(|line| starts(line, &SQL_TITLES)) => "sql",
        () if statement.is_some_and(|line| starts(line, &SQL_OPENINGS)) => "sql",
        () if all_are(is_toml_entry, &[' ', '\t', '[', ']']) => "toml",
        () if all_are(is_yaml_entry, &[' ', '-', '%']) => "yaml",
        () => "",
    }
}

fn is_toml_entry(line: &str) -> bool {
    line.split_once('=').is_some_and(|(key, _)| is_key(key.trim()))
}

fn is_yaml_entry(line: &str) -> bool {
    let entry = line.trim_start_matches([' ', '-']).split_once(':');
    entry.is_some_and(|(key, value)| is_key(key) && (value.is_empty() || value.starts_with(' ')))
}

fn is_key(key: &str) -> bool {
    !key.is_empty() && key.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dumps_and_configuration_files_are_named() {
        let cases = [
            ("sql", "SELECT 1;", "a SQL dump"),
            ("", "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n", "a SQL dump"),
            ("dump", "--\n-- PostgreSQL database dump\n--\nSET lock_timeout = 0;\n", "a SQL dump"),
            ("txt", "-- users\ninsert into users values (1, 'Ann');\n", "a SQL dump"),
            ("", "# people\n[[person]]\nname = \"Ann\"\ntags = [\n  1,\n]\n", "TOML"),
            ("yml", "a", "YAML"),
            ("", "---\n- name: Ann\n  age: 3\n", "YAML"),
        ];
        for (extension, text, expected) in cases {
            assert!(check(extension, text).unwrap_err().message().contains(expected), "{text}");
        }
        for table in
            ["name\nAnn\n", "Report: May\n\nname,age\nAnn,3\n", "sep=;\na;b\n1;2\n", "a:long\n-1\n", ""]
        {
            assert!(check("txt", table).is_ok(), "{table}");
        }
    }
}
