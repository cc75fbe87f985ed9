//! Runs the short form of `annals-faults`, and checks the test names in docs/faults.md.

mod checker;

use std::path::Path;
use std::process::Command;

use annals_faults::{namespace, partial, scenario};
use annals_suite::harness::{annals, files, skip_test};

#[test]
fn clients_see_one_machine_while_a_cluster_fails_in_many_ways() {
    if let Some(reason) = namespace::refused() {
        return skip_test(&reason);
    }
    let mut faults = Command::new(env!("CARGO_BIN_EXE_annals-faults"));
    let status = faults.env("ANNALS", annals()).args(["--seed", "1", "short"]).status();
    assert!(status.expect("it is built").success(), "see above");
}

/// As in a container with a low limit of tasks.
#[test]
fn a_server_without_threads_says_so() {
    let group = Path::new("/sys/fs/cgroup/pids").join(format!("annals-start-{}", std::process::id()));
    if let Err(error) = std::fs::create_dir(&group) {
        return skip_test(&format!("needs root and cgroup v1; cannot create {}: {error}", group.display()));
    }
    std::fs::write(group.join("pids.max"), "6").expect("the group is ours");
    let started = Command::new("sh")
        .args(["-c", "echo $$ > \"$0\"/cgroup.procs && exec \"$1\" dev --listen 127.0.0.1:0"])
        .args([group.as_path(), annals()])
        .output();
    let _ = std::fs::remove_dir(&group);
    let started = started.expect("there is a shell");
    let said = String::from_utf8_lossy(&started.stderr);
    assert_eq!(started.status.code(), Some(12), "{said}");
    assert!(said.contains("this process can start only 4 threads") && said.contains("pids.max"), "{said}");
}

#[test]
fn the_tables_of_faults_name_tests_that_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let text = include_str!("../../README.md");
    let all = ["service/server", "tests/faults/tests", "tests/suite", "transactor"]
        .map(|folder| files(root.join(folder)));
    let sources =
        all.iter().flatten().filter(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let code: String =
        sources.map(|path| std::fs::read_to_string(path).expect("a readable source")).collect();
    let exists = |name: &str| {
        scenario::ALL.iter().any(|scenario| scenario.name == name) || code.contains(&format!("fn {name}()"))
    };
    let mut named = 0;
    for row in text.lines().filter(|line| line.starts_with("| ") && line.contains('`')) {
        let tests = row.trim_end_matches(" |").rsplit(" | ").next().expect("a last column");
        for name in tests.split('`').skip(1).step_by(2) {
            assert!(exists(name), "there is no test {name}");
            named += 1;
        }
    }
    assert!(named > 20, "the tables name {named} tests");
}

#[test]
fn every_partial_fault_is_documented() {
    let text = include_str!("../../README.md");
    for case in partial::table::cases(0, 0) {
        let (fault, _) = case.name.split_once('.').expect("a fault and a target");
        assert!(text.contains(&format!("`{fault}`")), "tests/faults/README.md does not describe {fault}");
    }
}
