//! Errors name their cause, also when it is not in the process that reports them.

use std::io::Write;

use annals_client::Code;
use annals_suite::harness::{Folder, Process, annals, errors, free_addresses};

#[test]
fn adding_a_member_at_a_dead_address_names_that_address_while_it_waits() {
    let folder = Folder::serving(&["--nodes", "3"]);
    let [dead] = free_addresses();
    let adding = folder.launch(&["cluster", "add", "4", &dead]);
    let progress = adding.errors.line().expect("a line");
    assert!(
        progress.starts_with("waiting: the leader cannot reach node 4") && progress.contains(&dead),
        "{progress}"
    );
}

/// Starts a server whose files cannot exceed 1 MB, with the database `notes`.
fn serve_with_small_files(folder: &Folder) -> Process {
    // 2,000 blocks of 512 bytes. With SIGXFSZ ignored, a write past the limit fails with EFBIG.
    let script = "trap '' XFSZ; ulimit -f 2000; exec \"$0\" dev --listen 127.0.0.1:0 --data \"$1\"";
    let mut dev = folder.shell().command_of("sh", &["-c", script]);
    let dev =
        Process::spawn(dev.arg(annals()).arg(folder.path())).and_then(Process::ready).expect("it starts");
    folder.ok(&["db", "create", "notes"]);
    dev
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_log_rejects_only_the_transactions_that_did_not_reach_it() {
    let folder = Folder::empty();
    let _dev = serve_with_small_files(&folder);
    let mut random = fastrand::Rng::with_seed(1);
    let notes: String = (0..15).map(|_| note(&mut random)).collect();
    for (forms, code) in [(notes.as_str(), Code::UnknownOutcome), ("", Code::Storage)] {
        let error = folder.client().transact("notes", &format!("[{forms}]")).await.unwrap_err();
        assert_eq!(error.code(), code, "{error}");
        assert!(error.message().contains("File too large"), "{error}");
    }
}

/// An entity of 100 kB that does not compress.
fn note(random: &mut fastrand::Rng) -> String {
    format!("{{:db/doc \"{}\"}}", (0..100_000).map(|_| random.alphanumeric()).collect::<String>())
}

#[test]
fn a_log_that_cannot_grow_is_reported_with_the_error_of_the_system() {
    let folder = Folder::empty();
    let _dev = serve_with_small_files(&folder);
    let mut random = fastrand::Rng::with_seed(1);
    let notes: String = (0..40).map(|_| format!("[{}]", note(&mut random))).collect();
    let error = errors(&folder.run(&["transact", "notes"], &notes));
    assert!(error.contains("File too large"), "{error}");
}

#[test]
fn transact_reads_input_of_any_size_and_rejects_a_form_past_the_limit() {
    let folder = Folder::serving(&["--memory"]);
    folder.ok(&["db", "create", "notes"]);
    let path = folder.path().join("dump.edn");
    let mut file = std::fs::File::create(&path).expect("the directory is writable");
    let comment = format!(";{}\n", "x".repeat(4 << 20));
    for n in 1..=5 {
        write!(file, "[{{:db/doc \"{n}\"}}]\n{comment}").expect("written");
    }
    write!(file, "[{{:db/doc \"never closed").expect("written");
    // Sparse, and larger than any text that can be parsed at once.
    file.set_len(5 << 30).expect("a sparse file");
    let error = folder.fails("transact notes dump.edn", "(line 11, column 1)");
    assert!(error.starts_with("error TX_TOO_LARGE"), "{error}");
    assert_eq!(folder.ok(&["log", "notes"]).matches(":db/doc").count(), 5);
}

#[test]
fn a_member_that_exits_at_startup_is_reported_instead_of_those_that_wait_for_it() {
    let folder = Folder::empty();
    folder.write("node-3", "a file in place of its data directory");
    folder.shell().fails(&folder.dev_arguments(&["--nodes", "3"]), "node-3 exited before it was ready");
}
