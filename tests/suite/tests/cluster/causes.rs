//! Errors name their cause, also when it is not in the process that reports them.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use crate::backups::{done, refused};
use crate::server::{Folder, Process, annals, errors};

#[test]
fn adding_a_member_at_a_dead_address_names_that_address_while_it_waits() {
    let folder = Folder::new("dead-address");
    let _dev = folder.dev(&["--nodes", "3"]);
    let dead = TcpListener::bind("127.0.0.1:0").and_then(|free| free.local_addr()).expect("a free port");
    let mut adding =
        folder.command(&["cluster", "add", "4", &dead.to_string()]).spawn().expect("annals starts");
    let progress = BufReader::new(adding.stderr.take().expect("a pipe")).lines().next();
    let _adding = Process::of(adding);
    let progress = progress.expect("a line").expect("text");
    assert!(
        progress.starts_with("waiting: the leader cannot reach node 4")
            && progress.contains(&dead.to_string()),
        "{progress}"
    );
}

#[test]
fn a_log_that_cannot_grow_is_reported_with_the_error_of_the_system() {
    let folder = Folder::new("log-cannot-grow");
    // 2,000 blocks of 512 bytes. With SIGXFSZ ignored, a write past the limit fails with EFBIG.
    let script = "trap '' XFSZ; ulimit -f 2000; exec \"$0\" dev --listen 127.0.0.1:0 --data \"$1\"";
    let mut command = Command::new("sh");
    command
        .args(["-c", script])
        .arg(annals())
        .arg(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut dev = command.spawn().expect("sh starts");
    let mut output = BufReader::new(dev.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let _dev = Process::of(dev);
    assert!(output.any(|line| line.contains("ready")));
    done(&folder, &["db", "create", "notes"]);

    let mut random = fastrand::Rng::with_seed(1);
    let mut note =
        || format!("[{{:db/doc \"{}\"}}]", (0..100_000).map(|_| random.alphanumeric()).collect::<String>());
    let notes: String = (0..40).map(|_| note()).collect();
    let error = errors(&folder.run(&["transact", "notes"], &notes));
    assert!(error.contains("File too large"), "{error}");
}

#[test]
fn transact_reads_input_of_any_size_and_rejects_a_form_past_the_limit() {
    let folder = Folder::new("large-input");
    let _dev = folder.dev(&["--memory"]);
    done(&folder, &["db", "create", "notes"]);
    let path = folder.path().join("dump.edn");
    let mut file = std::fs::File::create(&path).expect("the directory is writable");
    let comment = format!(";{}\n", "x".repeat(4 << 20));
    for n in 1..=5 {
        write!(file, "[{{:db/doc \"{n}\"}}]\n{comment}").expect("written");
    }
    write!(file, "[{{:db/doc \"never closed").expect("written");
    // Sparse, and larger than any text that can be parsed at once.
    file.set_len(5 << 30).expect("a sparse file");
    let (_, error) = refused(&folder, &["transact", "notes", &path.to_string_lossy()]);
    assert!(error.starts_with("error TX_TOO_LARGE") && error.contains("(line 11, column 1)"), "{error}");
    assert_eq!(done(&folder, &["log", "notes"]).matches(":db/doc").count(), 5);
}
