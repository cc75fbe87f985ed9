//! Support for tests that run real processes. A [`Folder`] starts servers, a [`Cli`] runs commands, and a [`Process`] is
//! either of them. [`eventually`] and [`wait_until`] poll, and [`skip_test`] reports that a test cannot run here.

mod cli;
mod folder;
mod process;
mod wait;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

pub use cli::{Arguments, Cli, assert_exit, errors, ok, one_line, printed};
pub use folder::Folder;
pub use process::{
    Lines, PATIENCE, Process, Signal, cpu_seconds, free_addresses, is_running, memory_mib, signal,
};
pub use wait::{accept, eventually, wait_until};

/// The `annals` binary under test: `$ANNALS` if that is set, and otherwise one that is built now, with the profile of
/// the running test. Cargo does not rebuild the binary of one package for the tests of another.
///
/// # Panics
/// If the build fails.
pub fn annals() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    // Commands run in other directories.
    let absolute = |path| std::path::absolute(path).expect("ANNALS is a path");
    BINARY.get_or_init(|| std::env::var_os("ANNALS").map_or_else(build_annals, absolute))
}

fn build_annals() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test executable");
    let output = test.ancestors().nth(5).expect("tests are in TARGET/PROFILE/build/PACKAGE/HASH/out");
    let directory = output.file_name().expect("the directory of a profile");
    let mut cargo = Command::new(env!("CARGO"));
    // Selecting a test of the workspace enables the same features as `cargo test --workspace`, so nothing else is rebuilt.
    cargo.args(["build", "--quiet", "--workspace", "--bin", "annals", "--test", "checks"]);
    cargo.arg("--profile").arg(if directory == "debug" { "dev".as_ref() } else { directory });
    cargo.arg("--target-dir").arg(output.parent().expect("the target directory"));
    // Cargo sets these for the test. Some build scripts would run again if they saw them.
    let set_by_cargo = |name: &str| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(set_by_cargo)) {
        cargo.env_remove(name);
    }
    assert!(cargo.status().expect("cargo runs").success(), "cannot build annals");
    output.join("annals")
}

/// The response to `GET path` at a plain HTTP port, with its head.
pub fn http_get(address: &str, path: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).expect("it listens"), String::new());
    let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the request is sent");
    stream.read_to_string(&mut response).expect("the response is text");
    response
}

/// The value of a sample, which is a name with its labels, in the text of `/metrics`.
pub fn metric(text: &str, sample: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(sample)?.strip_prefix(' ')?.parse().ok())
}

/// Every file below `directory`, which must exist. A subdirectory that is removed meanwhile is ignored.
#[track_caller]
pub fn files(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let (mut found, mut listings) = (Vec::new(), vec![std::fs::read_dir(directory).expect("a directory")]);
    while let Some(listing) = listings.pop() {
        for path in listing.flatten().map(|entry| entry.path()) {
            if path.is_dir() { listings.extend(std::fs::read_dir(path)) } else { found.push(path) }
        }
    }
    found.sort();
    found
}

/// Reports that the calling test cannot run here and is about to return. `tests/run` counts it as skipped, not as passed.
pub fn skip_test(reason: &str) {
    skip(&format!("test {}: {reason}", std::thread::current().name().unwrap_or("unnamed")));
}

/// Reports that a part of a test is skipped. Writes to the stream directly, because libtest captures `eprintln!`.
pub(crate) fn skip(what: &str) {
    let _ = std::io::stderr().write_all(format!("\nSKIPPED {what}\n").as_bytes());
}
