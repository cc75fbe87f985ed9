//! A PostgreSQL URL selects the same database as in psql, with the same protection.

use std::os::unix::fs::PermissionsExt;

use annals_suite::harness::{Cli, Folder, wait_until};

use super::source::Postgres;

/// Runs commands with the directory as their home, and an empty environment for PostgreSQL.
fn user(folder: &Folder) -> Cli {
    folder
        .store(&folder.file("store"))
        .with_env(&[("HOME", &folder.file("")), ("PGSYSCONFDIR", &folder.file(""))])
}

fn plan(url: &str) -> [&str; 4] {
    ["import", "copy", url, "--dry-run"]
}

fn set_mode(path: &str, mode: u32) {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).expect("the file exists");
}

#[test]
fn variables_and_files_complete_a_url() {
    let Some(server) = Postgres::start() else { return };
    let (folder, port) = (Folder::empty(), &server.port);
    server.database("shop").execute("CREATE TABLE product (id int)");
    let (user, url) = (user(&folder), format!("postgres://bench@127.0.0.1:{port}"));
    let passwords = folder
        .write(".pgpass", format!("*:*:other:*:wrong\n127.0.0.1:{port}:shop:bench:{}\n", server.password));
    set_mode(&passwords, 0o644);
    user.fails(&plan(&format!("{url}/shop")), "chmod 600");
    set_mode(&passwords, 0o600);
    folder.write(
        ".pg_service.conf",
        format!("[other]\ndbname=other\n[shop]\nhost=127.0.0.1\nport={port}\nuser=bench\ndbname=shop\n"),
    );
    let escaped = |path: String| path.replace('/', "%2F");
    let cases = [
        (format!("{url}/shop?target_session_attrs=primary"), ("PGDATABASE", "other")),
        (url.clone(), ("PGDATABASE", "shop")),
        (format!("postgres://bench@{}/shop", escaped(server.socket_directory())), ("PGPORT", port)),
        (
            format!("postgres://{}:{port},127.0.0.1:{port}/shop", escaped(folder.file("none"))),
            ("PGUSER", "bench"),
        ),
        (format!("postgres://?port={port}"), ("PGSERVICE", "shop")),
    ];
    for (url, variable) in cases {
        assert!(user.with_env(&[variable]).ok(&plan(&url)).contains(":product/id"), "{url}");
    }
    user.fails(&plan(&format!("{url}/shop?target_session_attrs=standby")), "target_session_attrs");
    user.fails(&plan(&format!("{url}/shop?sslrootcert=system")), "TLS");
    user.fails(&plan(&format!("{url}/shop?sslrootcert=system&sslmode=require")), "needs sslmode=verify-full");
}

#[test]
fn each_sslmode_checks_what_it_does_in_psql() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::empty(), server.database("tls"));
    let Some(files) = server.enable_tls() else { return };
    source.execute("CREATE TABLE t (n int)");
    let user = user(&folder);
    let url = |parameters: &str| format!("{}?{}", source.location, parameters.replace('~', &files));
    let by_name = |parameters: &str| url(&format!("host=localhost&hostaddr=127.0.0.1&{parameters}"));
    wait_until("the server offers TLS", || user.output(&plan(&url("sslmode=require"))).status.success());
    user.ok(&plan(&url("sslmode=disable&sslrootcert=missing")));
    user.ok(&plan(&url("sslmode=verify-ca&sslrootcert=~/ca.crt")));
    user.ok(&plan(&by_name("sslmode=verify-full&sslrootcert=~/ca.crt")));
    for parameters in [
        "verify-full&sslrootcert=~/ca.crt",
        "verify-full&sslrootcert=~/server.crt",
        "require&sslrootcert=~/own.crt",
    ] {
        user.fails(&plan(&url(&format!("sslmode={parameters}"))), "invalid peer certificate");
    }

    let certified = "user=certified&sslmode=require";
    user.fails(&plan(&url(certified)), "client certificate");
    user.ok(&plan(&url(&format!("{certified}&sslcert=~/client.crt&sslkey=~/client.key"))));
    std::fs::create_dir(folder.file(".postgresql")).expect("the directory is writable");
    let install = |from: &str, to: &str| {
        std::fs::copy(format!("{files}/{from}"), folder.file(&format!(".postgresql/{to}"))).expect(from)
    };
    install("client.crt", "postgresql.crt");
    install("client.key", "postgresql.key");
    user.ok(&plan(&url(certified)));
    install("own.crt", "root.crt");
    user.fails(&plan(&url(certified)), "invalid peer certificate");

    source.execute("ALTER SYSTEM SET ssl_cert_file = 'own.crt'; ALTER SYSTEM SET ssl_key_file = 'own.key'; SELECT pg_reload_conf()");
    wait_until("the server has the listed certificate", || {
        user.output(&plan(&by_name("sslmode=verify-full"))).status.success()
    });
    set_mode(&folder.file(".postgresql/postgresql.key"), 0o644);
    user.fails(&plan(&url(certified)), "other users can access it");
}

#[test]
fn only_a_ca_issues_certificates_and_they_need_no_extensions() {
    let Some(server) = Postgres::start() else { return };
    let (folder, source) = (Folder::empty(), server.database("tls"));
    let Some(files) = server.enable_tls() else { return };
    source.execute("CREATE TABLE t (n int)");
    let user = user(&folder);
    let url = |root: &str, more: &str| {
        format!(
            "{}?host=localhost&hostaddr=127.0.0.1&sslmode=verify-full&sslrootcert={files}/{root}.crt{more}",
            source.location
        )
    };
    for issuer in ["ca", "pinned", "signer", "bare", "limited"] {
        let is_accepted = issuer == "ca";
        let name = &if is_accepted { "plain".to_owned() } else { format!("by-{issuer}") };
        source.execute(&format!(
            "ALTER SYSTEM SET ssl_cert_file = '{name}.crt'; ALTER SYSTEM SET ssl_key_file = '{name}.key'; SELECT pg_reload_conf()"
        ));
        wait_until("the server has the certificate", || user.output(&plan(&url(name, ""))).status.success());
        for version in ["", "&ssl_max_protocol_version=TLSv1.2"] {
            assert_eq!(
                user.output(&plan(&url(issuer, version))).status.success(),
                is_accepted,
                "{name}{version}"
            );
        }
        user.fails(&plan(&url("own", "")), "invalid peer certificate");
    }
}
