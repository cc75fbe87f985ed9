//! `annals config` and `annals doctor` on the configuration of a running cluster.

use annals_suite::harness::{Folder, errors, printed};

use crate::operations::plant::Cluster;

/// Exit code and everything that was written, with these variables in the environment.
fn run(folder: &Folder, arguments: &str, variables: &[(&str, &str)]) -> (Option<i32>, String) {
    let output = folder.shell().with_env(variables).output(arguments);
    (output.status.code(), printed(&output) + &errors(&output))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_doctor_finds_nothing_where_nothing_is_wrong_and_names_what_is() {
    let cluster = Cluster::start(1).await;
    let folder = &cluster.folder;
    let config = folder.read("peer.toml");
    let unnamed = Vec::from_iter(config.lines().filter(|line| !line.starts_with("id = ")));
    folder.write("unnamed.toml", unnamed.join("\n"));
    let (code, output) = run(folder, "doctor --config unnamed.toml", &[]);
    assert_eq!(code, Some(0), "{output}");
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_checks_the_profile_without_a_configuration_file() {
    let cluster = Cluster::start(1).await;
    cluster.profile().save(&cluster.folder.profile_file()).expect("the directory is writable");
    let named = [("ANNALS_PROFILE", "profile.toml")];
    for (arguments, variables, kind) in [
        ("doctor --profile profile.toml", &[][..], "profile of a client"),
        ("doctor", &named[..], "profile of a client"),
        ("doctor --profile profile.toml --config peer.toml", &[][..], "configuration of a peer server"),
    ] {
        let (code, output) = run(&cluster.folder, arguments, variables);
        assert_eq!(code, Some(0), "{arguments}: {output}");
        assert!(output.contains(kind) && output.contains("ok    reach: "), "{arguments}: {output}");
    }
    cluster.stop().await;
}

#[test]
fn the_hints_of_doctor_name_only_its_own_options() {
    let folder = Folder::empty();
    folder.write("empty.toml", "");
    for (arguments, hint) in [("doctor", "--profile FILE"), ("doctor --config empty.toml", "set cluster_id")]
    {
        let (code, output) = run(&folder, arguments, &[]);
        assert_eq!(code, Some(12), "{arguments}: {output}");
        assert!(output.contains(hint) && !output.contains("--for"), "{arguments}: {output}");
    }
}

#[test]
fn a_configuration_is_shown_with_its_sources_and_checked() {
    let folder = Folder::empty();
    let (code, sample) = run(&folder, "config init transactor", &[]);
    assert_eq!(code, Some(0), "{sample}");
    folder.write("t.toml", &sample);
    folder.write("bad.toml", sample.replace("\nlisten", "\nlisen"));
    let variables = [("ANNALS_ADVERTISE", "a:1"), ("ANNALS_TLS_CERT", "x")];
    for (arguments, exit, parts) in [
        ("config check t.toml", 0, &["is valid", "did you mean ANNALS_TLS__CERT?"][..]),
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
}

#[test]
fn pem_text_is_accepted_and_no_command_prints_a_key() {
    let folder = Folder::empty();
    let pki = folder.path().join("pki");
    let authority = annals_transport::Authority::create(&pki, "shop").expect("a new CA");
    let node = annals_transport::Identity::node("shop", "1").expect("a valid name");
    let files = authority.issue(&node, &[], &pki, "node").expect("a certificate");
    let [ca, cert, key] =
        [files.ca, files.cert, files.key].map(|file| std::fs::read_to_string(file).expect("PEM"));
    let server = [
        ("ANNALS_CLUSTER_ID", "shop"),
        ("ANNALS_NODE_ID", "1"),
        ("ANNALS_DATA_DIR", "data"),
        ("ANNALS_LISTEN", "127.0.0.1:0"),
        ("ANNALS_TLS__CA", &ca),
        ("ANNALS_TLS__CERT", &cert),
        ("ANNALS_TLS__KEY", &key),
    ];
    let (_, printed) = run(&folder, "doctor", &server);
    assert!(printed.contains("ok    certificate: matches the key and the CA"), "{printed}");

    let lines: Vec<&str> = key.lines().collect();
    let access_key = annals_transport::auth::keys::generate("a", "key:a", 0).0;
    let unarmored = lines[1..lines.len() - 1].concat();
    for (value, secret) in [(&key, lines[2]), (&unarmored, lines[2]), (&access_key, &access_key[24..])] {
        for name in ["KEY", "CA", "ENDPOINTS", "PROFILE", "ACCESS_KEY_FILE"] {
            let name = format!("ANNALS_{name}");
            let variables = [
                ("ANNALS_ENDPOINTS", "127.0.0.1:1"),
                ("ANNALS_CA", &ca),
                // The key never matches, so no command tries to connect.
                ("ANNALS_CERT", &ca),
                ("ANNALS_KEY", &key),
                (&name, value),
            ];
            for arguments in ["db list", "doctor", "config show", "--help"] {
                let (_, printed) = run(&folder, arguments, &variables);
                assert!(!printed.is_empty() && !printed.contains(secret), "{name}, {arguments}: {printed}");
            }
        }
        for arguments in
            [&[] as &[&str], &["db", "list", "--profile"], &["config", "check", "--for=profile", "--set"]]
        {
            let output = folder.shell().with(arguments).output(&[value]);
            let printed = String::from_utf8_lossy(&output.stderr);
            assert!(!output.status.success() && !printed.contains(secret), "{arguments:?}: {printed}");
        }
        let (code, printed) = run(&folder, &format!("dev --set={secret}="), &[]);
        assert!(code != Some(0) && printed.contains("has a key (not shown)"), "{printed}");
    }
}
