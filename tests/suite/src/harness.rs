//! Support for tests that run real processes: an up-to-date `annals` binary, and reporting a test as skipped.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The `annals` binary under test: `$ANNALS` if that is set, and otherwise one that is built now, with the profile of
/// the running test. Cargo does not rebuild the binary of one package for the tests of another.
///
/// # Panics
/// If the build fails.
pub fn annals() -> &'static Path {
    static BINARY: OnceLock<PathBuf> = OnceLock::new();
    BINARY.get_or_init(|| std::env::var_os("ANNALS").map_or_else(build_annals, PathBuf::from))
}

fn build_annals() -> PathBuf {
    let test = std::env::current_exe().expect("the path of the test executable");
    let output = test.parent().and_then(Path::parent).expect("tests are in TARGET/PROFILE/deps");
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

/// Reports that the calling test cannot run here and is about to return. `tests/run` counts it as skipped, not as passed.
pub fn skip_test(reason: &str) {
    skip(&format!("test {}: {reason}", std::thread::current().name().unwrap_or("unnamed")));
}

/// Reports that a part of a test is skipped. Writes to the stream directly, because libtest captures `eprintln!`.
pub(crate) fn skip(what: &str) {
    let _ = std::io::stderr().write_all(format!("\nSKIPPED {what}\n").as_bytes());
}
