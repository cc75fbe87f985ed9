//! `annals config` and `annals doctor` on the configuration of a running cluster.

use std::path::Path;
use std::process::Command;

use crate::plant::Cluster;
use crate::server::annals;

/// Exit code and everything that was written, with these variables in the environment.
fn run(folder: &Path, arguments: &str, variables: &[(&str, &str)]) -> (Option<i32>, String) {
    let mut command = Command::new(annals());
    command.current_dir(folder).args(arguments.split_whitespace()).envs(variables.iter().copied());
    let output = command.output().expect("annals runs");
    let written = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8(written).expect("text"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_doctor_finds_nothing_where_nothing_is_wrong_and_names_what_is() {
    let cluster = Cluster::start("doctor", 1).await;
    let folder = &cluster.folder.0;
    let (code, told) = run(folder, "doctor --config peer.toml", &[]);
    assert_eq!(code, Some(0), "{told}");
    for part in ["ok    certificate: ", "names node peer", "ok    reach: 127.0.0.1:", "ok    clock: "] {
        assert!(told.contains(part), "{part} is not in\n{told}");
    }
    for (arguments, part) in [
        ("doctor --config 1.toml --set tls.key=peer.key", "FAIL  certificate: "),
        ("doctor --config peer.toml --set id=other", "FAIL  identity: "),
        ("doctor --config peer.toml --set advertise=db.example:1", "FAIL  host name: "),
        ("doctor --config 1.toml --set data_dir=1.toml/data", "FAIL  data: "),
    ] {
        let (code, told) = run(folder, arguments, &[]);
        assert_eq!(code, Some(1), "{arguments}: {told}");
        assert!(told.contains(part), "{arguments}: {part} is not in\n{told}");
    }
    cluster.stop().await;
}

#[test]
fn a_configuration_is_shown_with_its_sources_and_checked() {
    let folder = std::env::temp_dir().join(format!("annals-config-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("the folder is writable");
    let (code, sample) = run(&folder, "config init transactor", &[]);
    assert_eq!(code, Some(0), "{sample}");
    std::fs::write(folder.join("t.toml"), &sample).expect("written");
    std::fs::write(folder.join("bad.toml"), sample.replace("\nlisten", "\nlisen")).expect("written");
    let variables = [("ANNALS_ADVERTISE", "a:1"), ("ANNALS_TLS_CERT", "x")];
    for (arguments, exit, parts) in [
        ("config check t.toml", 0, &["in order", "did you mean ANNALS_TLS__CERT?"][..]),
        (
            "config show t.toml --set raft.heartbeat_ms=100",
            0,
            &["ANNALS_ADVERTISE", "election_min_ms = 300", "--set"],
        ),
        ("config check bad.toml", 12, &["line ", "did you mean listen?"]),
        ("config check t.toml --set nodeid=1", 12, &["did you mean node_id?"]),
        ("config explain tls.cert", 0, &["ANNALS_TLS__CERT", "peer server"]),
        ("config explain tls.crt", 12, &["did you mean tls.cert?"]),
    ] {
        let (code, told) = run(&folder, arguments, &variables);
        assert_eq!(code, Some(exit), "{arguments}: {told}");
        assert!(
            parts.iter().all(|part| told.contains(part)),
            "{arguments}: {parts:?} are not all in\n{told}"
        );
    }
    std::fs::remove_dir_all(&folder).expect("it is ours");
}
