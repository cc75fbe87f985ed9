//! No server or command panics when standard output or standard error is closed, full or never read, and data
//! cannot send control characters through them.

use std::fs::File;
use std::io::{PipeReader, PipeWriter, Write, pipe};
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::server::{Folder, PATIENCE, Process, annals, errors};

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

fn full_disk() -> File {
    File::options().write(true).open("/dev/full").expect("Linux has it")
}

/// Starts a server with these streams, writes to it, and stops it.
fn serves(name: &str, output: impl Into<Stdio>, errors_to: impl Into<Stdio>) {
    let folder = Folder::new(name);
    let child = Command::new(annals())
        .args(["dev", "--log-level", "debug", "--listen", "127.0.0.1:0", "--data"])
        .arg(folder.path())
        .stdin(Stdio::null())
        .stdout(output)
        .stderr(errors_to)
        .spawn()
        .expect("annals starts");
    let server = Process::of(child);
    let deadline = Instant::now() + PATIENCE;
    while !folder.profile_file().exists() {
        assert!(Instant::now() < deadline, "{name}: not ready");
        std::thread::yield_now();
    }
    let created = folder.run(&["db", "create", "notes"], "");
    assert!(created.status.success(), "{name}: {}", errors(&created));
    let written = folder.run(&["transact", "notes"], "[{:db/doc \"a\"}] [{:db/doc \"b\"}]");
    assert!(written.status.success(), "{name}: {}", errors(&written));
    assert_eq!(server.terminate(), Some(0), "{name}");
}

#[test]
fn a_server_goes_on_whose_output_is_gone_full_or_never_read() {
    serves("closed", closed_pipe(), closed_pipe());
    serves("full", full_disk(), full_disk());
    let (one, other) = (full_pipe(), full_pipe());
    serves("unread", one.1, other.1);
}

#[test]
fn a_reader_that_has_seen_enough_ends_a_command_well() {
    let folder = Folder::new("enough");
    let _dev = folder.dev(&["--sample"]);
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
        let full = folder.command(command).stdout(full_disk()).output().expect("annals starts");
        assert_eq!(full.status.code(), Some(17), "{command:?}: {}", errors(&full));
        assert!(errors(&full).contains("standard output cannot be written"), "{}", errors(&full));
        let silent = folder.command(command).stderr(closed_pipe()).output().expect("annals starts");
        assert_eq!(silent.status.code(), Some(0), "{command:?}");
    }
}

#[test]
fn control_characters_are_escaped_except_in_redirected_csv() {
    let folder = Folder::new("controls");
    let _dev = folder.dev(&["--memory"]);
    assert!(folder.run(&["db", "create", "notes"], "").status.success());
    assert!(
        folder.run(&["transact", "notes"], r#"[{:db/ident :a :db/doc "a\u001bb\u009b"}]"#).status.success()
    );
    let query = "[:find ?k :where [:a :db/doc ?s] [(keyword ?s) ?k]]";
    let printed = |command: &[&str]| String::from_utf8(folder.run(command, "").stdout).expect("UTF-8");
    for format in ["edn", "json", "ndjson", "table"] {
        let text = printed(&["query", "notes", query, "--format", format]);
        assert!(text.contains(r"a\u001bb\u009b"), "{format}: {text:?}");
    }
    assert!(printed(&["pull", "notes", "[*]", ":a", "--format", "json"]).contains(r"a\u001bb\u009b"));
    assert_eq!(printed(&["query", "notes", query, "--format", "csv"]), "?k\r\na\x1bb\u{9b}\r\n");
}

#[test]
fn what_was_sent_is_committed_though_nobody_reads_the_reports() {
    let folder = Folder::new("reports");
    let _dev = folder.dev(&[]);
    assert!(folder.run(&["db", "create", "notes"], "").status.success());
    let file = folder.path().join("notes.edn");
    let many: String = (0..500).map(|n| format!("[{{:db/doc \"{n}\"}}]\n")).collect();
    std::fs::write(&file, many).expect("the folder is writable");
    let arguments = ["transact".as_ref(), "notes".as_ref(), file.as_os_str()];
    let committed = folder.command(&arguments).stdout(closed_pipe()).output().expect("annals starts");
    assert_eq!((committed.status.code(), errors(&committed)), (Some(0), String::new()));
    let stats = folder.run(&["db", "stats", "notes"], "");
    assert!(String::from_utf8_lossy(&stats.stdout).contains(":t 500"), "{stats:?}");
}
