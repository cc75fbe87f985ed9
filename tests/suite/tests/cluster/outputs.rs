//! No server or command panics when standard output or standard error is closed, full or never read, and data
//! cannot send control characters through them. Reports use the singular for a count of one.

use std::fs::File;
use std::io::{PipeReader, PipeWriter, Write, pipe};
use std::process::Stdio;

use annals_suite::harness::{Folder, Process, assert_exit, errors, ok, skip_test, wait_until};

/// What a pipe holds on Linux.
const PIPE_BYTES: usize = 64 << 10;

/// A pipe that takes nothing more, and the end that nobody reads.
fn full_pipe() -> (PipeReader, PipeWriter) {
    let (reader, mut writer) = pipe().expect("a pipe");
    writer.write_all(&[b'\n'; PIPE_BYTES]).expect("it has room for that");
    (reader, writer)
}

fn closed_pipe() -> PipeWriter {
    pipe().expect("a pipe").1
}

fn full_disk() -> Option<File> {
    File::options().write(true).open("/dev/full").inspect_err(|_| skip_test("there is no /dev/full")).ok()
}

/// Starts a server with these streams, writes to it, and stops it.
fn serves(name: &str, output: impl Into<Stdio>, errors_to: impl Into<Stdio>) {
    let folder = Folder::empty();
    let mut dev = folder.shell().command(&folder.dev_arguments(&["--log-level", "debug"]));
    let server = Process::spawn(dev.stdout(output).stderr(errors_to)).expect("annals starts");
    // The command holds copies of the streams.
    drop(dev);
    wait_until(&format!("{name} is ready"), || folder.profile_file().exists());
    folder.create("notes", "[{:db/doc \"a\"}] [{:db/doc \"b\"}]");
    assert_eq!(server.terminate(), Some(0), "{name}");
}

#[test]
fn a_server_goes_on_whose_output_is_gone_full_or_never_read() {
    serves("closed", closed_pipe(), closed_pipe());
    let (one, other) = (full_pipe(), full_pipe());
    serves("unread", one.1, other.1);
    if let Some(disk) = full_disk() {
        serves("full", disk.try_clone().expect("a file"), disk);
    }
}

#[test]
fn a_reader_that_has_seen_enough_ends_a_command_well() {
    let folder = Folder::serving(&["--sample"]);
    let (query, pattern) = ("[:find ?e :where [?e :release/title]]", "[:release/title]");
    let commands: [&[&str]; 8] = [
        &["db", "list"],
        &["db", "stats", "sample"],
        &["status"],
        &["query", "sample", query],
        &["explain", "sample", query],
        &["pull", "sample", pattern, "[:release/code \"BK-117\"]"],
        &["entity", "sample", "[:release/code \"BK-117\"]"],
        &["log", "sample"],
    ];
    for command in commands {
        let closed = folder.command(command).stdout(closed_pipe()).output().expect("annals starts");
        assert_eq!((closed.status.code(), errors(&closed)), (Some(0), String::new()), "{command:?}");
        let silent = folder.command(command).stderr(closed_pipe()).output().expect("annals starts");
        assert_eq!(silent.status.code(), Some(0), "{command:?}");
    }
    for (command, disk) in commands.into_iter().zip(std::iter::from_fn(full_disk)) {
        let full = folder.command(command).stdout(disk).output().expect("annals starts");
        assert_exit(&full, 17, "standard output cannot be written");
    }
}

#[test]
fn control_characters_are_escaped_except_in_redirected_csv() {
    let folder = Folder::serving(&["--memory"]);
    folder.create("notes", r#"[{:db/ident :a :db/doc "a\u001bb\u009b"}]"#);
    let query = "[:find ?k :where [:a :db/doc ?s] [(keyword ?s) ?k]]";
    for format in ["edn", "json", "ndjson", "table"] {
        let text = folder.ok(&["query", "notes", query, "--format", format]);
        assert!(text.contains(r"a\u001bb\u009b"), "{format}: {text:?}");
    }
    assert!(folder.ok(&["pull", "notes", "[*]", ":a", "--format", "json"]).contains(r"a\u001bb\u009b"));
    assert_eq!(folder.ok(&["query", "notes", query, "--format", "csv"]), "?k\r\na\x1bb\u{9b}\r\n");
}

#[test]
fn what_was_sent_is_committed_though_nobody_reads_the_reports() {
    let folder = Folder::serving(&[]);
    folder.ok(&["db", "create", "notes"]);
    let many: String = (0..500).map(|n| format!("[{{:db/doc \"{n}\"}}]\n")).collect();
    let arguments = ["transact", "notes", &folder.write("notes.edn", many)];
    let committed = folder.command(&arguments).stdout(closed_pipe()).output().expect("annals starts");
    assert_eq!((committed.status.code(), errors(&committed)), (Some(0), String::new()));
    let stats = folder.output(&["db", "stats", "notes"]);
    assert!(String::from_utf8_lossy(&stats.stdout).contains(":t 500"), "{stats:?}");
}

#[test]
fn reports_use_the_singular_for_a_count_of_one() {
    let folder = Folder::empty();
    let store = folder.store("data");
    store.ok("db create shop");
    store.write("item.csv", "name\nlamp\n");
    let query = "[:find ?name :where [_ :item/name ?name]]";
    let cases: [(&[&str], &[&str]); 5] = [
        (&["import", "shop", "item.csv", "--dry-run"], &["1 record ", "1 line can be read"]),
        (&["import", "shop", "item.csv", "--yes"], &["1 line,", "1 entity created"]),
        (&["export", "shop", "export.csv"], &["exported 1 entity "]),
        (&["query", "shop", query, "--stats"], &["1 row,", "-> 1 row\n"]),
        (&["explain", "shop", query, "--analyze"], &["1 row in ", "1 row produced"]),
    ];
    for (arguments, parts) in cases {
        let output = store.output(arguments);
        let text = ok(&output) + &errors(&output);
        assert!(parts.iter().all(|part| text.contains(part)), "{parts:?} are not all in\n{text}");
        assert!(!text.contains(" 1 rows") && !text.contains("~1 rows"), "{text}");
    }
}
