//! What a copy of all databases records, and what `annals restore --all` does with it.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use annals_suite::harness::{Folder, annals, assert_exit, errors, files, ok, wait_until};

const MANIFEST: &str = "annals-manifest";

/// A server with the databases `closed` and `shop`, an access key and a revoked certificate.
pub(super) fn production() -> Folder {
    let folder = Folder::serving(&[]);
    for name in ["closed", "shop"] {
        folder.create(name, "[{:db/doc \"of production\"}]");
    }
    folder.ok("access key create app --role reader --database shop");
    folder.ok("access cert revoke abc123 --force");
    folder
}

/// Leaves a backup as an earlier release does when it has written to it.
fn drop_manifest_from_listing(backup: &Path) {
    let listing = fs::read_to_string(backup.join("listing")).expect("a listing");
    let names = listing.lines().skip(1).filter(|name| *name != MANIFEST);
    let names: String = names.map(|name| format!("{name}\n")).collect();
    let hash = annals_db::segment::Hash::of(names.as_bytes());
    fs::write(backup.join("listing"), format!("blake3 {hash}\n{names}")).expect("it is writable");
}

/// Leaves a backup as an earlier release creates it.
pub(super) fn remove_manifest(backup: &Path) {
    drop_manifest_from_listing(backup);
    fs::remove_file(backup.join(MANIFEST)).expect("a manifest");
}

#[test]
fn continuous_backups_keep_the_rules_and_the_deletions_current() {
    let (old, new) = (production(), Folder::serving(&[]));
    old.ok("clone cluster first");
    old.ok("clone first second");
    old.ok("clone first stale");
    let followers =
        ["follow cluster first --every 50ms", "follow first second --every 50ms"].map(|it| old.launch(it));
    old.ok("db delete closed");
    old.ok("access cert revoke def456 --force");
    wait_until("the copy has both changes", || old.read("second/annals-manifest").contains("def456"));
    wait_until("the deletion is listed", || old.ok("backup list second").contains("deleted"));
    drop(followers);
    // An older source changes neither.
    old.ok("clone stale second");

    let backup = old.file("second");
    assert_exit(&new.output(&["restore", "--all", &backup]), 0, "skipping closed: it was deleted");
    assert_eq!((new.ok("db list"), new.ok("access export")), ("shop\n".to_owned(), old.ok("access export")));
    new.ok(&["restore", &backup, "closed"]);

    old.store("second").ok("publish shop public");
    old.ok("backup shop single");
    assert!(
        !old.path().join("public").join(MANIFEST).exists()
            && !old.read("single/annals-manifest").contains("abc123")
    );
    old.fails("backup --all public/inner", "published copy");
}

#[test]
fn a_deleted_database_is_not_restored_in_place_of_its_successor() {
    let (old, new) = (production(), Folder::serving(&[]));
    let backup = old.file("backup");
    old.ok(&["backup", "--all", &backup]);
    old.ok("db delete closed");
    old.create("closed", "[{:db/doc \"of the next tenant\"}]");
    old.ok("access key create next --role reader --database closed");
    old.ok(&["backup", "shop", &backup]);
    assert!(new.fails(&["restore", "--all", &backup], "'closed' is missing").contains("BACKUP_INCOMPLETE"));
    assert_eq!(new.ok("db list"), "shop\n");

    old.ok(&["backup", "--all", &backup]);
    new.ok(&["restore", "--all", &backup]);
    assert_eq!(new.ok("log closed"), old.ok("log closed"));
}

#[test]
fn a_cluster_with_rules_keeps_them_and_gets_no_data_that_they_would_expose() {
    let (old, new) = (production(), Folder::serving(&[]));
    let backup = old.file("backup");
    old.ok(&["backup", "--all", &backup]);
    new.ok("access key create other --role admin");
    new.fails(&["restore", "--all", &backup], "ACCESS_WIDENED");
    assert_eq!(new.ok("db list"), "");
    new.ok("access cert revoke abc123 --force");
    let own = new.ok("access export");
    assert_exit(&new.output(&["restore", "--all", &backup]), 0, "does not get 2 entries");
    new.ok(&["restore", "--all", &backup, "--access", "none"]);
    assert_eq!((new.ok("db list"), new.ok("access export")), ("closed\nshop\n".to_owned(), own));

    // The original is not a restored database, and a key that was revoked since stays revoked.
    old.ok("access key revoke app");
    let own = old.ok("access export");
    old.fails(&["restore", "--all", &backup], "DB_EXISTS");
    assert_eq!(old.ok("access export"), own);
}

#[test]
fn rules_that_are_missing_or_older_than_the_data_must_be_chosen() {
    let (old, new) = (production(), Folder::serving(&[]));
    let backup = old.file("backup");
    old.ok(&["backup", "--all", &backup]);
    old.ok("clone backup older");
    remove_manifest(&old.path().join("older"));
    new.fails(&["restore", "--all", &old.file("older")], "--access none");
    drop_manifest_from_listing(Path::new(&backup));
    old.ok("clone backup outdated");
    for location in [&backup, &old.file("outdated")] {
        new.fails(&["restore", "--all", location], "--access backup");
    }
    assert_eq!(new.ok("db list"), "");

    // A backup of one database refreshes the rules that the location has.
    old.ok("access key revoke app");
    old.ok(&["backup", "shop", &backup]);
    new.ok(&["restore", "--all", &backup]);
    assert_eq!(new.ok("access export"), old.ok("access export"));
}

#[test]
fn a_database_that_was_restored_from_a_later_state_is_not_reported_as_restored() {
    let folder = Folder::empty();
    let (source, target) = (folder.store("source"), folder.store("target"));
    source.create("shop", "[{:db/doc \"Monday\"}]");
    source.ok("backup --all monday");
    source.transact("shop", "[{:db/doc \"Tuesday\"}]");
    source.ok("backup --all tuesday");
    target.ok("restore --all tuesday");
    assert!(target.ok("restore --all tuesday").contains("already restored"));
    target.fails("restore --all monday", "DB_EXISTS");
}

#[test]
fn a_standalone_store_is_not_identified_by_its_path_alone() {
    let folder = Folder::empty();
    let store = folder.store("data");
    store.create("shop", "[{:db/doc \"first\"}]");
    store.ok("backup shop backup");
    store.ok("db delete shop");
    store.create("shop", "[{:db/doc \"recreated\"}]");
    store.ok("backup shop backup");
    fs::rename(folder.file("data"), folder.file("moved")).expect("a move");
    store.create("shop", "[{:db/doc \"of another host\"}]");
    store.fails("backup shop backup", "another cluster or store");
    folder.store("moved").ok("backup shop backup");

    fs::remove_file(folder.path().join("backup").join(MANIFEST)).expect("a manifest");
    folder.store("moved").fails("backup shop backup", "DATA_LOSS");
}

#[test]
fn a_location_accepts_only_its_cluster_and_those_restored_from_it() {
    let (old, staging) = (production(), Folder::serving(&[]));
    let (backup, older) = (old.file("backup"), old.file("older"));
    old.ok(&["backup", "--all", &backup]);
    old.ok(&["clone", &backup, &older]);
    remove_manifest(Path::new(&older));
    staging.create("shop", "[{:db/doc \"of staging\"}]");
    for location in [&backup, &older] {
        for command in [["backup", "shop"], ["backup", "--all"], ["clone", "cluster"], ["follow", "cluster"]]
        {
            staging.fails(&[command[0], command[1], location], "another cluster");
        }
    }
    staging.ok("db delete shop");
    staging.fails(&["restore", &backup, "shop"], "ACCESS_WIDENED");
    staging.ok(&["restore", &backup, "shop", "--access", "none"]);
    staging.fails(&["backup", "--all", &backup], "missing its database 'closed'");
    staging.ok(&["restore", &backup, "closed", "--access", "none"]);
    staging.fails(&["backup", "--all", &backup], "missing some of its access rules");
    staging.ok("access cert revoke abc123 --force");
    for location in [&backup, &older] {
        staging.ok(&["backup", "--all", location]);
        staging.ok(&["backup", "prune", location, "--keep", "1"]);
        assert_eq!(files(Path::new(location).join("roots")).len(), 4, "production keeps its idle databases");
    }
    // The cluster is recognized without any of its former databases.
    old.ok("db delete closed");
    old.ok("db delete shop");
    old.create("new", "[{:db/doc \"of production\"}]");
    old.ok(&["backup", "--all", &backup]);
}

#[test]
fn an_unfinished_copy_is_reported_until_it_is_repeated() {
    let (old, new) = (production(), Folder::serving(&[]));
    old.ok("backup --all backup");
    // Without its segments, the copy ends after it has recorded what it is going to copy.
    fs::rename(old.file("backup/seg"), old.file("seg")).expect("a move");
    old.fails("clone backup copy", "error");
    fs::rename(old.file("seg"), old.file("backup/seg")).expect("a move");
    old.store("backup").ok("backup shop copy");
    let copy = old.file("copy");
    for command in [&["verify", &copy][..], &["restore", &copy, "closed"], &["restore", "--all", &copy]] {
        assert!(new.fails(command, "'closed' is missing").contains("BACKUP_INCOMPLETE"));
    }
    assert_eq!(new.ok("db list"), "shop\n");
    old.fails("clone copy second", "BACKUP_INCOMPLETE");
    old.fails("verify second", "BACKUP_INCOMPLETE");

    // A copy can also end before it has recorded anything.
    fs::create_dir(old.file("begun")).expect("a directory");
    old.write("begun/format", old.read("copy/format"));
    old.write("begun/listing", format!("blake3 {}\n", annals_db::segment::Hash::of(b"")));
    old.fails("verify begun", "BACKUP_INCOMPLETE");

    old.ok("clone backup copy");
    new.ok(&["verify", &copy]);
    assert!(ok(&new.output(&["restore", "--all", &copy])).contains("restored closed"));
}

#[test]
fn only_a_published_copy_follows_the_umask() {
    let folder = production();
    let binary = annals().to_str().expect("the path is UTF-8").to_owned();
    for (name, mode) in [("existing", 0o755), ("shared", 0o2770)] {
        fs::create_dir(folder.file(name)).expect("a directory");
        fs::set_permissions(folder.file(name), fs::Permissions::from_mode(mode)).expect("it is ours");
    }
    for (command, location, expected) in [
        ("--profile profile.toml backup --all new", "new", 0o600),
        ("--profile profile.toml backup --all existing", "existing", 0o600),
        ("--profile profile.toml backup --all shared/copy", "shared", 0o660),
        ("--store standalone restore new shop", "standalone", 0o600),
        ("--profile profile.toml publish shop public", "public", 0o666),
    ] {
        let script = format!("umask 0 && exec \"$0\" {command}");
        let output = folder.shell().command_of("sh", &["-c", &script, &binary]).output().expect("sh starts");
        assert!(output.status.success(), "{}", errors(&output));
        for file in files(folder.path().join(location)) {
            assert_eq!(mode(&file), expected, "{}", file.display());
        }
    }
    let directories = ["new", "existing/seg", "node-1", "node-1/raft", "store", "public", "public/seg"];
    assert_eq!(
        directories.map(|name| mode(&folder.path().join(name))),
        [0o700, 0o700, 0o700, 0o700, 0o700, 0o777, 0o777]
    );
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("it exists").permissions().mode() & 0o777
}
