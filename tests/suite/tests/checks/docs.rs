//! Checks the manual: links and paths resolve, and examples work. The marked blocks of each page in docs/ run in order
//! against one database.
//!
//! A block is fenced with ```` ```clojure tx ```` (must commit), ```` ```clojure tx CODE ```` (must fail with that code),
//! or ```` ```clojure query ```` (must return the next ```` ```clojure result ````). A comment
//! `<!-- new database {…} -->` starts another database with those options. Other blocks are ignored.

use std::path::{Path, PathBuf};

use annals_edn::{Edn, Node, read_one};
use annals_suite::case::options;
use annals_suite::engine::Engine;
use annals_suite::system::{Database, Options, Source, System};

/// Folders whose files documents name by their whole path.
const TOP: [&str; 10] = [
    "cli/",
    "client/",
    "docs/",
    "engine/",
    "peer/",
    "peer-server/",
    "proto/",
    "service/",
    "tests/",
    "transactor/",
];

/// A block: its number of line, what it is, and its text.
struct Block {
    line: usize,
    kind: String,
    text: String,
}

fn blocks(document: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut open = false;
    for (at, line) in document.lines().enumerate() {
        let begun = line.strip_prefix("```clojure ").filter(|_| !open);
        if let Some(kind) = begun {
            blocks.push(Block { line: at + 1, kind: kind.trim().to_owned(), text: String::new() });
            open = true;
        } else if line.starts_with("```") {
            open = false;
        } else if open {
            let text = &mut blocks.last_mut().expect("a block is open").text;
            text.push_str(line);
            text.push('\n');
        } else if let Some(made) = line.strip_prefix("<!-- new database ") {
            let text = made.trim_end_matches("-->").trim().to_owned();
            blocks.push(Block { line: at + 1, kind: "new".to_owned(), text });
        }
    }
    blocks
}

/// Rows of a relation or collection compare in any order.
fn sorted(form: Edn) -> Vec<String> {
    match form.node {
        Node::Set(rows) | Node::Vector(rows) | Node::List(rows) => {
            let mut rows: Vec<String> = rows.iter().map(Edn::to_string).collect();
            rows.sort();
            rows
        }
        _ => vec![form.to_string()],
    }
}

fn run(name: &str, document: &str) -> usize {
    let engine = Engine::default();
    let mut database: Box<dyn Database> = engine.create(Options::default()).expect("a database");
    let mut answer = None;
    let blocks = blocks(document);
    for Block { line, kind, text } in &blocks {
        let form = read_one(text).unwrap_or_else(|error| panic!("{name}:{line}: {error:?}"));
        match kind.split_once(' ').map_or((kind.as_str(), ""), |(kind, rest)| (kind, rest)) {
            ("new", _) => {
                database = engine.create(options(Some(&form)).expect("options")).expect("a database")
            }
            ("tx", "") => {
                drop(database.transact(&form).unwrap_or_else(|error| panic!("{name}:{line}: {error:?}")))
            }
            ("tx", code) => {
                let error = database.transact(&form).expect_err("it is refused");
                assert_eq!(error.code().as_str(), code, "{name}:{line}: {error:?}");
            }
            ("query", _) => answer = Some(database.query(&Source::default(), &form, &[])),
            ("result", _) => {
                let answer = answer.take().unwrap_or_else(|| panic!("{name}:{line}: a result of nothing"));
                let answer = answer.unwrap_or_else(|error| panic!("{name}:{line}: {error:?}"));
                assert_eq!(sorted(answer), sorted(form), "{name}:{line}");
            }
            (other, _) => panic!("{name}:{line}: a block of the kind '{other}'"),
        }
        assert!(answer.is_none() || kind.starts_with("query"), "{name}:{line}: a query without its result");
    }
    blocks.len()
}

#[test]
fn the_examples_of_the_guide_work() {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs");
    let mut ran = 0;
    for entry in std::fs::read_dir(docs).expect("the guide is there") {
        let path = entry.expect("an entry").path();
        if path.extension().is_some_and(|end| end == "md") {
            let document = std::fs::read_to_string(&path).expect("a document reads");
            ran += run(&path.display().to_string(), &document);
        }
    }
    assert!(ran >= 15, "{ran} examples were found");
}

/// The pages that people write: the generated ones are checked where they are made.
fn pages(root: &Path) -> Vec<PathBuf> {
    let folders = [root.to_path_buf(), root.join("docs"), root.join("docs/design")];
    let entries = folders.iter().flat_map(|folder| std::fs::read_dir(folder).expect("the folder is there"));
    let paths = entries.map(|entry| entry.expect("an entry").path());
    paths.filter(|path| path.extension().is_some_and(|end| end == "md")).collect()
}

#[test]
fn links_and_paths_lead_to_files() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut wrong = Vec::new();
    for page in pages(&root) {
        let text = std::fs::read_to_string(&page).expect("a document reads");
        let prose: String = text.split("```").step_by(2).collect();
        let folder = page.parent().expect("a file lies in a folder");
        let links = prose.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        let links = links.filter(|link| !link.contains("://")).map(|link| (link, folder.join(link)));
        let names = prose.split('`').skip(1).step_by(2);
        let names = names.filter(|name| TOP.iter().any(|top| name.starts_with(top)) && !name.contains(' '));
        let names = names.map(|name| (name, root.join(name)));
        let lost = links.chain(names).filter(|(_, path)| !path.exists());
        wrong.extend(lost.map(|(name, _)| format!("{} names {name}", page.display())));
    }
    assert!(wrong.is_empty(), "no such file:\n{}", wrong.join("\n"));
}

/// The anchors that GitHub gives the headings of a page.
fn anchors(page: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(page).unwrap_or_default();
    let prose: String = text.split("```").step_by(2).collect();
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    let anchor = |heading: &str| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.chars().filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect()
    };
    headings.map(anchor).collect()
}

#[test]
fn links_to_sections_lead_to_headings() {
    let (mut checked, mut wrong) = (0, Vec::new());
    for page in pages(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")) {
        let text = std::fs::read_to_string(&page).expect("the page is readable");
        let prose: String = text.split("```").step_by(2).collect();
        let links = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next()?.split_once('#'));
        for (file, anchor) in links.filter(|(file, _)| !file.contains("://")) {
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            checked += 1;
            if !anchors(&target).iter().any(|known| known == anchor) {
                wrong.push(format!("{} links to {file}#{anchor}", page.display()));
            }
        }
    }
    assert!(checked > 100 && wrong.is_empty(), "of {checked} links:\n{}", wrong.join("\n"));
}
