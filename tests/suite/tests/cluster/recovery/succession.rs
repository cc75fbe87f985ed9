//! Which sources may change what a location records: stale members, restored clusters, and the first run after an upgrade.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use annals_suite::harness::Folder;

use super::restores::{production, remove_manifest};
use crate::compatibility;

const DATA: &str = "[{:db/doc \"data\"}]";

/// The databases that `restore --all` brings back from the location `backup` of `folder`.
fn restored(folder: &Folder, backup: &str) -> String {
    let target = Folder::empty();
    let store = target.store("data");
    store.ok(&["restore", "--all", &folder.file(backup)]);
    store.ok("db list")
}

#[test]
fn a_member_marks_only_the_databases_that_it_has_deleted() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("closed", DATA);
    folder.create("shop", DATA);
    folder.ok("backup --all backup");
    folder.ok("db delete closed");
    dev.terminate();
    let snapshot = folder.path().join("snapshot");
    compatibility::copy(&folder.path().join("node-1"), &snapshot).expect("a copy");
    folder.ok("clone snapshot backup");
    assert_eq!(restored(&folder, "backup"), "shop\n");

    let _dev = folder.dev(&[]);
    folder.create("newer", DATA);
    folder.ok("backup --all backup");
    folder.ok("clone backup older");
    remove_manifest(&folder.path().join("older"));
    // The files of the stale member are now the most recent ones.
    compatibility::copy(&snapshot, &folder.path().join("stale")).expect("a copy");
    folder.ok("clone stale backup");
    assert_eq!(restored(&folder, "backup"), "newer\nshop\n");
    folder.ok("clone stale older");
    assert!(restored(&folder, "older").contains("newer"));
}

#[test]
fn a_cluster_from_the_same_seed_is_not_a_successor() {
    let (seed, first, second) = (production(), Folder::serving(&[]), Folder::serving(&[]));
    let (seeds, own) = (seed.file("seeds"), first.file("own"));
    seed.ok(&["backup", "--all", &seeds]);
    for cluster in [&first, &second] {
        cluster.ok(&["restore", "--all", &seeds]);
    }
    for location in [&own, &seeds] {
        first.ok(&["backup", "--all", location]);
        second.fails(&["backup", "--all", location], "another cluster");
        second.fails(&["backup", "shop", location], "another cluster");
    }
}

#[test]
fn a_fully_restored_cluster_continues_the_backup_whatever_it_changes_first() {
    let (old, new, drill) = (production(), Folder::serving(&[]), Folder::serving(&[]));
    let backup = old.file("backup");
    let grant = |id: u32| {
        let policy = format!("(doc/visible? ?e {id})");
        let fixed =
            "access grant create bob --principal cert:bob --role reader --database shop --replace --lift bob";
        fixed.split(' ').map(str::to_owned).chain(["--read-policy".to_owned(), policy]).collect::<Vec<_>>()
    };
    old.transact("shop", "[{:db/ident :doc/visible? :db/fn {:params [?e ?id] :where [[(= ?e ?id)]]}}]");
    old.ok(&grant(1));
    old.ok(&["backup", "--all", &backup]);
    drill.ok(&["restore", "--all", &backup]);
    old.create("newer", DATA);
    old.ok(&["backup", "--all", &backup]);
    old.ok("clone backup offsite");
    drill.fails(&["backup", "--all", &backup], "missing its database 'newer'");

    new.ok(&["restore", "--all", &backup]);
    new.ok("db delete closed");
    new.ok("db delete newer");
    new.ok(&grant(2));
    new.ok(&["restore", &backup, "newer"]);
    new.ok("db delete newer");
    new.ok(&["backup", "--all", &backup]);
    old.ok("clone backup offsite");
    for location in ["backup", "offsite"] {
        assert_eq!(restored(&old, location), "shop\n");
    }
}

#[test]
fn a_cluster_that_was_restored_from_a_survivor_continues_the_regular_backup() {
    let (old, new) = (Folder::empty(), Folder::empty());
    let (old_dev, new_dev) = (old.dev(&[]), new.dev(&[]));
    old.create("closed", DATA);
    old.ok("backup --all backup");
    old_dev.terminate();
    old.ok("clone node-1 survivor");
    new.ok(&["restore", "--all", &old.file("survivor")]);
    new.ok("db delete closed");
    new.create("shop", DATA);
    new_dev.terminate();
    let _dev = new.dev(&[]);
    new.ok(&["backup", "--all", &old.file("backup")]);
    assert_eq!(restored(&old, "backup"), "shop\n");
}

#[test]
fn an_open_directory_of_an_earlier_release_gets_the_rules_in_a_private_file() {
    let folder = Folder::serving(&[]);
    folder.create("shop", DATA);
    folder.ok("backup --all backup");
    remove_manifest(Path::new(&folder.file("backup")));
    fs::set_permissions(folder.file("backup"), fs::Permissions::from_mode(0o755)).expect("it is ours");
    folder.ok("access cert revoke abc123 --force");
    folder.ok("backup --all backup");
    assert!(folder.read("backup/annals-manifest").contains("abc123"));
    let manifest = fs::metadata(folder.file("backup/annals-manifest")).expect("it has been read");
    assert_eq!(manifest.permissions().mode() & 0o007, 0);
}
