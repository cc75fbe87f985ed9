//! Checks that docs/errors has a current page for each error code. `ANNALS_REGENERATE=1` rewrites the pages.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Write;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Kind};

/// The longest line of a page.
const WIDTH: usize = 120;

const INTRODUCTION: &str = "\
# Errors

Every error has a *kind*, which tells the caller how to react, a *code*, which identifies the cause, and a message.
Errors in source text also have a position and a hint. The values in the message are available by name in the details of
the status: `form` (the zero-based index of a transaction form), `path` (the attributes that lead into that form),
`attribute`, `value`, `expected`, `entity`, `holder` (the entity that already has a unique value), `limit` and `seen`.
See [gRPC API](../contract.md#errors) for how to read them in an application.

These pages are generated from the table of codes in engine/edn/src/error/code.rs:
`ANNALS_REGENERATE=1 cargo test -p annals-edn --test error_pages`.
";

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/errors")
}

/// Every page by file name.
fn pages() -> BTreeMap<String, String> {
    let mut pages: BTreeMap<String, String> =
        Code::ALL.iter().copied().map(|code| (format!("{}.md", code.as_str()), page(code))).collect();
    pages.insert("README.md".to_owned(), contents());
    pages
}

fn page(code: Code) -> String {
    let kind = code.kind();
    format!(
        "# {}\n\n{}\n\n{}\n\n{}\n",
        code.as_str(),
        wrapped(code.meaning(), ""),
        wrapped(&format!("**What to do.** {}", code.remedy()), ""),
        wrapped(&format!("Kind: *{}*. {}", kind.name(), kind.meaning()), ""),
    )
}

/// A paragraph in lines of at most [`WIDTH`] characters, all but the first after `indent`.
fn wrapped(paragraph: &str, indent: &str) -> String {
    let (mut text, mut width) = (String::new(), 0);
    for word in paragraph.split(' ') {
        let len = word.chars().count();
        if width > 0 && width + 1 + len > WIDTH {
            let _ = write!(text, "\n{indent}");
            width = indent.len();
        } else if width > 0 {
            text.push(' ');
            width += 1;
        }
        text.push_str(word);
        width += len;
    }
    text
}

fn contents() -> String {
    let mut text = String::from(INTRODUCTION);
    for kind in Kind::ALL {
        let _ = write!(text, "\n## {}\n\n{}\n\n", kind.name(), wrapped(kind.meaning(), ""));
        for code in Code::ALL.iter().copied().filter(|code| code.kind() == kind) {
            let name = code.as_str();
            let line = format!("- [{name}]({name}.md): {}", code.meaning());
            let _ = writeln!(text, "{}", wrapped(&line, "  "));
        }
    }
    text
}

#[test]
fn the_pages_are_current() {
    let (folder, pages) = (folder(), pages());
    if std::env::var("ANNALS_REGENERATE").is_ok() {
        std::fs::create_dir_all(&folder).expect("the folder can be made");
        for (name, text) in &pages {
            std::fs::write(folder.join(name), text).expect("a page can be written");
        }
    }
    for (name, text) in &pages {
        let held = std::fs::read_to_string(folder.join(name)).unwrap_or_default();
        assert!(held == *text, "docs/errors/{name} is not current: run with ANNALS_REGENERATE=1");
    }
    let entries = std::fs::read_dir(&folder).expect("the folder is there");
    for name in entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()) {
        assert!(pages.contains_key(&name), "docs/errors/{name} is the page of no code");
    }
}

#[test]
fn every_code_says_what_it_means_and_what_to_do() {
    let mut names = HashSet::new();
    assert!(Code::ALL.iter().all(|known| Code::from_name(known.as_str()) == Some(*known)));
    for code in Code::ALL.iter().copied() {
        let name = code.as_str();
        assert!(names.insert(name), "{name} twice");
        assert!(name.chars().all(|c| c.is_ascii_uppercase() || c == '_'), "{name}");
        for text in [code.meaning(), code.remedy()] {
            assert!(text.len() > 12 && text.ends_with('.'), "{name}: {text:?} is no sentence");
        }
    }
}
