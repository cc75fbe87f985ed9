//! Tests that unrelated files survive backups, prunes and garbage collection.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, SystemTime};

use annals_db::T;
use annals_edn::Code;

use crate::tests::{History, INCARNATION, own, store};

const FOREIGN: [&str; 17] = [
    "notes.txt",
    "draft-contract.txt",
    "draft-2024-12",
    "draft-plans/budget.txt",
    "photo",
    "photo.damaged",
    "lost",
    "spare",
    "busy/copy-of-notes.txt",
    "busy/prune-roses",
    "roots/notes.txt",
    "roots/2024/1",
    "databases/customers.sqlite",
    "tails/cats/1-2",
    "seg/readme",
    "seg/readme.damaged",
    "other/draft-1-1.annals-tmp",
];

fn write_old(file: &Path, bytes: &[u8]) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, bytes).unwrap();
    File::open(file).unwrap().set_modified(SystemTime::now() - Duration::from_secs(300_000)).unwrap();
}

fn is_intact(dir: &Path, name: &str) -> bool {
    fs::read(dir.join(name)).is_ok_and(|bytes| bytes == b"mine")
}

#[test]
fn a_backup_and_a_prune_leave_other_files_alone() {
    let ((_source, source), dir, history) = (store(), tempfile::tempdir().unwrap(), History::new(2, 1));
    FOREIGN.iter().for_each(|name| write_old(&dir.path().join(name), b"mine"));
    let (copy, _) = own(dir.path(), &source);
    let roots = [1, 2].map(|t| history.index(&source, t));
    for (t, root) in (1..).zip(roots) {
        copy.bring(root, || copy.name_copied_root(INCARNATION, "texts", t, &root, T(t))).unwrap();
    }
    let pruner = crate::Store::open(&crate::url_of(dir.path())).unwrap();
    assert!(pruner.prune(|| Ok(vec![roots[1]]), Duration::ZERO, false).unwrap().removed > 0);
    copy.mend_names().unwrap();
    assert_eq!(copy.list().unwrap().len(), 1);
    for name in FOREIGN {
        assert!(is_intact(dir.path(), name), "{name}");
        fs::remove_file(dir.path().join(name)).unwrap();
    }
    assert!(copy.verify_names().unwrap().is_empty(), "they were never part of the backup");
}

#[test]
fn garbage_collection_leaves_other_files_alone() {
    let (dir, store) = store();
    let names = || FOREIGN.into_iter().chain(["listing"]);
    names().for_each(|name| write_old(&dir.path().join(name), b"mine"));
    store.take_for_cluster().unwrap();
    let root = History::new(1, 1).index(&store, 1);
    let earlier_draft = dir.path().join("draft-7-7");
    write_old(&earlier_draft, &store.stored(&root).unwrap().unwrap());
    assert!(store.collect(&[], Duration::ZERO, false).unwrap().unwrap().removed > 0);
    names().for_each(|name| assert!(is_intact(dir.path(), name), "{name}"));
    assert!(!earlier_draft.exists(), "it may contain excised data");
}

#[test]
fn a_file_called_listing_is_not_overwritten() {
    for text in ["mine", "", "roots\ndatabases\n"] {
        let (dir, store) = store();
        fs::write(dir.path().join("listing"), text).unwrap();
        assert_eq!(store.put_listing().unwrap_err().code(), Code::Config);
        assert_eq!(fs::read_to_string(dir.path().join("listing")).unwrap(), text);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was written");
    }
}
