//! Runs the examples in the manual. Each fenced `console` block runs in a shell against `annals dev --sample`,
//! and its output is compared with the page, where `…` matches anything. `ANNALS_REGENERATE=1` writes the output into
//! the pages.
//!
//! In a block, `$ ` starts a command, which continues while a single quote is open, after a backslash, and to the end
//! of a here-document. The following lines are its output, including errors. All pages share one directory and one
//! server, so that a reader can follow them in order.

use std::path::{Path, PathBuf};
use std::process::Command;

use annals_suite::harness::{Folder, annals, skip_test};

#[test]
fn the_guides_show_what_is_printed() {
    let mut wrong = String::new();
    let folder = Folder::serving(&["--memory", "--sample"]);
    std::os::unix::fs::symlink(docs().join("../examples"), folder.file("examples"))
        .expect("the directory is new");
    // The database of the example in the README.
    assert_eq!(output_of("annals db create notes", &folder), "");
    // In the order of the README. The tests of the HTTP API run its page.
    let guides = [
        "../README.md",
        "tutorial.md",
        "data-modelling.md",
        "from-sql.md",
        "query.md",
        "reports.md",
        "query-functions.md",
        "pitfalls.md",
        "history.md",
        "query-performance.md",
        "search.md",
        "transactions.md",
        "schema-changes.md",
        "functions.md",
        "live-queries.md",
        "import-export.md",
        "command-line.md",
    ];
    for guide in guides {
        let file = docs().join(guide);
        let text = std::fs::read_to_string(&file).expect("the guide exists");
        if text.contains("$ sqlite3") && Command::new("sqlite3").arg("--version").output().is_err() {
            skip_test("install sqlite3");
            continue;
        }
        let (printed, differences) = typed(&text, guide, &folder);
        if std::env::var_os("ANNALS_REGENERATE").is_some() {
            std::fs::write(&file, printed).expect("the guide is writable");
        } else {
            wrong.push_str(&differences);
        }
    }
    assert!(wrong.is_empty(), "run with ANNALS_REGENERATE=1, and read what changed:\n{wrong}");
}

fn docs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs")
}

/// The guide with what its commands print now, and how that differs from what it shows.
fn typed(guide: &str, name: &str, folder: &Folder) -> (String, String) {
    let (mut text, mut differences) = (String::new(), String::new());
    let mut lines = guide.lines().peekable();
    let mut inside = false;
    while let Some(line) = lines.next() {
        text.push_str(line);
        text.push('\n');
        inside = if inside { line != "```" } else { line == "```console" };
        let Some(first) = line.strip_prefix("$ ").filter(|_| inside) else { continue };
        let mut command = first.to_string();
        while is_open(&command) {
            let more = lines.next().expect("a command ends");
            text.push_str(more);
            text.push('\n');
            command.push('\n');
            command.push_str(more);
        }
        let mut shown = String::new();
        while let Some(line) = lines.next_if(|line| *line != "```" && !line.starts_with("$ ")) {
            shown.push_str(line);
            shown.push('\n');
        }
        let printed = output_of(&command, folder);
        if matches(&shown, &printed) {
            text.push_str(&shown);
        } else {
            text.push_str(&printed);
            differences.push_str(&format!("{name}: $ {command}\n-- shown\n{shown}-- printed\n{printed}\n"));
        }
    }
    (text, differences)
}

fn is_open(command: &str) -> bool {
    let first = command.lines().next().unwrap_or_default();
    let here = first.split_once("<<").and_then(|(_, rest)| rest.split_whitespace().next());
    match here {
        Some(end) => command.lines().last() != Some(end.trim_matches('\'')),
        None => command.matches('\'').count() % 2 == 1 || command.ends_with('\\'),
    }
}

/// What a command prints, without blanks at line ends.
fn output_of(command: &str, folder: &Folder) -> String {
    let beside = annals().parent().expect("a file lies in a folder");
    let path = format!("{}:{}", beside.display(), std::env::var("PATH").unwrap_or_default());
    let shell = folder.shell().with_env(&[("PATH", &path), ("ANNALS_PROFILE", &folder.file("profile.toml"))]);
    let output =
        shell.command_of("sh", &["-c", &format!("exec 2>&1\n{command}")]).output().expect("sh starts");
    let text = String::from_utf8_lossy(&output.stdout);
    let lines =
        text.lines().map(|line| if line.starts_with("  request id: ") { "  request id: …" } else { line });
    lines.map(|line| format!("{}\n", line.trim_end())).collect()
}

/// Whether `printed` is what is `shown`, in which `…` stands for anything.
fn matches(shown: &str, printed: &str) -> bool {
    let mut parts = shown.split('…');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = printed.strip_prefix(first) else { return false };
    let mut last = None;
    for part in parts {
        last = Some(part);
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    match last {
        None => rest.is_empty(),
        Some(part) => rest.is_empty() || printed.ends_with(part),
    }
}

#[test]
fn an_ellipsis_stands_for_anything() {
    assert!(matches("a … c\n", "a b c\n"));
    assert!(matches("a\n…\nc\n", "a\nb\nb\nc\nc\n"));
    assert!(!matches("a … c\n", "a b d\n"));
    assert!(!matches("a\n", "a\nb\n"));
    assert!(is_open("annals query x '[:find"));
    assert!(is_open("cat <<'END' | wc\n'"));
    assert!(!is_open("cat <<'END' | wc\n'\nEND"));
}
